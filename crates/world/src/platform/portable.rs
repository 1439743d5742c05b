//! The implementation of the platform layer for macOS and other Unix systems. It also runs on Linux, where it is tested.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::os::unix::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::LazyLock;
use std::time::{Duration, SystemTime};

use rustix::fs::fstatvfs;
use rustix::io::Errno;
use rustix::net::SendFlags;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use rustix::time::{ClockId, clock_gettime};

use super::{Advice, MachineInfo, OwnUsage, Platform, ProcessUsage, ThreadUsage, is_child_of, open_files_limit};

/// Soft limits on open files to try, in this order, if the hard limit is not accepted. On macOS the soft limit starts at 256 and the
/// hard limit is infinite, but the kernel enforces `kern.maxfilesperproc`, and some releases reject any higher limit. The first
/// value is a common default of that setting, and the second is `OPEN_MAX`, which setrlimit(2) recommends.
const OPEN_FILES_CANDIDATES: [u64; 2] = [24_576, 10_240];

/// How often a process checks whether its parent has exited.
const PARENT_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// POSIX cannot report when a process started, so the time of first use stands in for it. A server raises its limit on open files
/// at startup, which initialises this value.
static STARTED: LazyLock<SystemTime> = LazyLock::new(SystemTime::now);

/// Uses only interfaces that all supported Unix systems have.
#[derive(Clone, Copy, Debug)]
pub struct Portable;

impl Platform for Portable {
    fn is_linux(&self) -> bool {
        false
    }

    fn open_direct(&self, _: &File) -> Option<super::Direct> {
        None
    }

    /// Only sets the length, so a disk that fills up later fails the write instead. rustix emulates `fallocate` on macOS, but its
    /// emulation truncates a file that is longer than `len`.
    fn allocate(&self, file: &File, len: u64) -> io::Result<()> {
        let before = file.metadata()?.len();
        if len <= before {
            return Ok(());
        }
        if !has_room(file, len - before) {
            return Err(Errno::NOSPC.into());
        }
        file.set_len(len)
    }

    fn advise(&self, _: &File, _: Advice) {}

    fn reopen_path(&self, _: &File) -> Option<PathBuf> {
        None
    }

    fn mount_table(&self) -> io::Result<String> {
        Err(io::Error::new(io::ErrorKind::Unsupported, "file systems are identified only on Linux"))
    }

    fn send_more_flags(&self) -> SendFlags {
        SendFlags::empty()
    }

    fn inherits_keepalive(&self) -> bool {
        false
    }

    fn socket_address(&self, name: &OsStr) -> io::Result<SocketAddr> {
        SocketAddr::from_pathname(name)
    }

    fn raise_open_files_limit(&self) -> io::Result<Option<u64>> {
        LazyLock::force(&STARTED);
        raise_limit(getrlimit(Resource::Nofile), |limit| Ok(setrlimit(Resource::Nofile, limit)?))
    }

    /// Does nothing, because POSIX `nice` would slow down the whole process, including consensus.
    fn lower_thread_priority(&self, _: i32) {}

    fn own_executable(&self) -> io::Result<PathBuf> {
        std::env::current_exe()
    }

    fn exit_with_parent(&self, parent: u32) -> bool {
        let watch = move || {
            while is_child_of(parent) {
                std::thread::sleep(PARENT_POLL_INTERVAL);
            }
            std::process::exit(1);
        };
        is_child_of(parent) && std::thread::Builder::new().name("kontiki-parent".to_owned()).spawn(watch).is_ok()
    }

    /// Safe Rust cannot query a signal's disposition. But a child inherits an ignored signal, so a shell that sends itself SIGHUP
    /// survives exactly if this process ignores SIGHUP.
    fn ignores_hangup(&self) -> bool {
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", "kill -HUP $$"]).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        shell.status().ok().is_none_or(|status| status.success())
    }

    fn thread_queued(&self) -> Option<Duration> {
        None
    }

    fn own_usage(&self) -> OwnUsage {
        let cpu_time = Duration::try_from(clock_gettime(ClockId::ProcessCPUTime));
        OwnUsage {
            resident_bytes: None,
            virtual_bytes: None,
            cpu_seconds: cpu_time.ok().map(|time| time.as_secs_f64()),
            start_seconds: STARTED.duration_since(SystemTime::UNIX_EPOCH).ok().map(|time| time.as_secs_f64()),
            descriptors: fs::read_dir("/dev/fd").ok().map(|entries| entries.count() as u64),
            descriptors_max: open_files_limit(),
        }
    }

    fn threads(&self) -> Vec<ThreadUsage> {
        Vec::new()
    }

    fn process_usage(&self, _: u32) -> Option<ProcessUsage> {
        None
    }

    fn machine(&self) -> MachineInfo {
        MachineInfo::default()
    }

    fn diagnostic_files(&self) -> &'static [&'static str] {
        &[]
    }
}

/// Direct I/O is used only on Linux, so no value of this type exists.
#[cfg(not(target_os = "linux"))]
#[derive(Debug)]
pub enum Direct {}

#[cfg(not(target_os = "linux"))]
impl Direct {
    pub(crate) fn forget(&mut self) {
        match *self {}
    }

    pub(crate) fn append(&mut self, _: &File, _: &[u8], _: u64) -> io::Result<bool> {
        match *self {}
    }
}

/// True if the file system reports at least this much free space, or reports nothing.
fn has_room(file: &File, bytes: u64) -> bool {
    match fstatvfs(file) {
        Ok(space) if space.f_blocks > 0 => space.f_bavail.saturating_mul(space.f_frsize) >= bytes,
        _ => true,
    }
}

/// Sets the highest soft limit that `set` accepts, and returns it. Never lowers the limit, and never asks for an infinite one.
fn raise_limit(limit: Rlimit, mut set: impl FnMut(Rlimit) -> io::Result<()>) -> io::Result<Option<u64>> {
    let Some(current) = limit.current else { return Ok(None) };
    let is_allowed = |wanted: &u64| limit.maximum.is_none_or(|maximum| *wanted <= maximum);
    let mut refusal = None;
    for wanted in limit.maximum.into_iter().chain(OPEN_FILES_CANDIDATES).filter(is_allowed) {
        if wanted <= current {
            return Ok(Some(current));
        }
        match set(Rlimit { current: Some(wanted), ..limit }) {
            Ok(()) => return Ok(Some(wanted)),
            Err(error) => refusal = Some(error),
        }
    }
    refusal.map_or(Ok(Some(current)), Err)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Raises a limit on a system that, like macOS, rejects soft limits that are infinite or above `ceiling`.
    fn raise(current: u64, maximum: Option<u64>, ceiling: u64) -> Result<u64, io::ErrorKind> {
        let mut in_force = current;
        let set = |limit: Rlimit| {
            assert_eq!(limit.maximum, maximum, "the hard limit must not change");
            in_force = limit.current.filter(|soft| *soft <= ceiling).ok_or(Errno::INVAL)?;
            Ok(())
        };
        let reported = raise_limit(Rlimit { current: Some(current), maximum }, set).map_err(|error| error.kind())?;
        assert_eq!(reported, Some(in_force));
        Ok(in_force)
    }

    #[test]
    fn the_open_files_limit_rises_although_an_infinite_one_is_rejected() {
        assert_eq!(raise(256, None, 61_440), Ok(24_576));
        assert_eq!(raise(256, None, 10_240), Ok(10_240));
        assert_eq!(raise(256, Some(1 << 20), 61_440), Ok(24_576));
        assert_eq!(raise(256, Some(4_096), 61_440), Ok(4_096));
        assert_eq!(raise(256, None, 1_000), Err(io::ErrorKind::InvalidInput));
    }

    #[test]
    fn the_open_files_limit_is_never_lowered() {
        assert_eq!(raise(50_000, None, 61_440), Ok(50_000));
        assert_eq!(raise(12_000, None, 12_000), Ok(12_000));
    }
}

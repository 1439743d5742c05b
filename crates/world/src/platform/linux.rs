//! The Linux implementation of the platform layer.

mod cgroup;
mod direct;
mod procfs;

use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::num::NonZeroU64;
use std::os::fd::AsRawFd as _;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

pub use direct::Direct;
use rustix::fs::{self, FallocateFlags, fadvise, fallocate};
use rustix::io::{Errno, ReadWriteFlags, preadv2};
use rustix::net::SendFlags;
use rustix::process::{Resource, Rlimit, Signal, getrlimit, set_parent_process_death_signal, setrlimit};

use super::{Advice, MachineInfo, MemoryLimit, OwnUsage, Platform, Portable, ProcessUsage, ThreadUsage, is_child_of};

/// Uses direct I/O, `/proc` and other interfaces that only Linux has.
#[derive(Clone, Copy, Debug)]
pub struct Linux;

impl Platform for Linux {
    fn is_linux(&self) -> bool {
        true
    }

    fn open_direct(&self, file: &File) -> Option<Direct> {
        Direct::open(file)
    }

    fn allocate(&self, file: &File, len: u64) -> io::Result<()> {
        match fallocate(file, FallocateFlags::empty(), 0, len) {
            // Some file systems cannot reserve space.
            Err(Errno::OPNOTSUPP | Errno::NOSYS) => Portable.allocate(file, len),
            result => Ok(result?),
        }
    }

    fn read_cached_at(&self, file: &File, buffer: &mut [u8], offset: u64) -> bool {
        let wanted = buffer.len();
        // To the kernel, the highest offset means the file's current position.
        offset != u64::MAX
            && preadv2(file, &mut [io::IoSliceMut::new(buffer)], offset, ReadWriteFlags::NOWAIT) == Ok(wanted)
    }

    fn is_ext4(&self, file: &File) -> bool {
        const EXT4_SUPER_MAGIC: fs::FsWord = 0xef53;
        fs::fstatfs(file).is_ok_and(|found| found.f_type == EXT4_SUPER_MAGIC)
    }

    fn advise(&self, file: &File, advice: Advice) {
        // A hint that the kernel rejects costs only speed.
        let _ = match advice {
            Advice::Random => fadvise(file, 0, None, fs::Advice::Random),
            Advice::WillNeed { len: 0, .. } => Ok(()), // to the kernel, a length of zero means the rest of the file
            Advice::WillNeed { offset, len } => fadvise(file, offset, NonZeroU64::new(len), fs::Advice::WillNeed),
            Advice::DontNeed => fadvise(file, 0, None, fs::Advice::DontNeed),
        };
    }

    fn reopen_path(&self, file: &File) -> Option<PathBuf> {
        Some(format!("/dev/fd/{}", file.as_raw_fd()).into())
    }

    fn mount_table(&self) -> io::Result<String> {
        procfs::mount_table()
    }

    #[inline]
    fn send_more_flags(&self) -> SendFlags {
        SendFlags::MORE
    }

    #[inline]
    fn inherits_keepalive(&self) -> bool {
        true
    }

    fn socket_address(&self, name: &OsStr) -> io::Result<SocketAddr> {
        match name.as_encoded_bytes().strip_prefix(b"@") {
            Some(abstract_name) => SocketAddr::from_abstract_name(abstract_name),
            None => SocketAddr::from_pathname(name),
        }
    }

    fn raise_open_files_limit(&self) -> io::Result<Option<u64>> {
        let limit = getrlimit(Resource::Nofile);
        if limit.current != limit.maximum {
            setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit })?;
        }
        Ok(limit.maximum)
    }

    fn lower_thread_priority(&self, niceness: i32) {
        // Linux departs from POSIX here: the nice value belongs to the thread, not to the process.
        let _ = rustix::process::nice(niceness);
    }

    fn own_executable(&self) -> io::Result<PathBuf> {
        Ok("/proc/self/exe".into()) // the running program, even if its file has been replaced
    }

    fn exit_with_parent(&self, parent: u32) -> bool {
        // The parent may have exited before the request, and then no signal is sent.
        set_parent_process_death_signal(Some(Signal::KILL)).is_ok() && is_child_of(parent)
    }

    fn ignores_hangup(&self) -> bool {
        procfs::ignored_signals().is_none_or(|mask| mask & 1 != 0) // SIGHUP is signal 1, so it has the lowest bit
    }

    fn thread_queued(&self) -> Option<Duration> {
        procfs::thread_queued()
    }

    fn own_usage(&self) -> OwnUsage {
        procfs::own_usage()
    }

    fn threads(&self) -> Vec<ThreadUsage> {
        procfs::threads()
    }

    fn process_usage(&self, pid: u32) -> Option<ProcessUsage> {
        procfs::process_usage(pid)
    }

    fn machine(&self) -> MachineInfo {
        procfs::machine()
    }

    fn diagnostic_files(&self) -> &'static [&'static str] {
        &[
            "/proc/version",
            "/proc/loadavg",
            "/proc/meminfo",
            "/proc/self/limits",
            "/proc/pressure/cpu",
            "/proc/pressure/io",
            "/proc/pressure/memory",
            "/sys/fs/cgroup/cpu.max",
        ]
    }
}

/// Unlike [`Platform::machine`], this is cheap enough for every scrape of the metrics.
pub(super) fn memory_limit() -> Option<MemoryLimit> {
    let limits = [procfs::physical_memory().map(MemoryLimit::Machine), cgroup::memory_limit().map(MemoryLimit::Cgroup)];
    limits.into_iter().flatten().min_by_key(|limit| limit.bytes())
}

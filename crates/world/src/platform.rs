//! The platform layer: everything that Kontiki does differently on Linux and on other Unix systems.
//!
//! [`Platform`] has two implementations. `Linux` uses direct I/O, `/proc` and other Linux interfaces. [`Portable`] uses only what
//! macOS and the BSDs also have, and leaves out the optimisations and statistics that they lack. Both are compiled on Linux and
//! pass the same contract tests (`tests/platform.rs`).
//! No other module may use a Linux-only call or path (`crates/kontiki/tests/portability.rs`).
//!
//! # Durability
//!
//! On macOS, `fsync` does not flush the drive's write cache; only `fcntl(F_FULLFSYNC)` does. The standard library uses
//! `F_FULLFSYNC` for both [`File::sync_data`] and [`File::sync_all`] on Apple systems, whether the descriptor is a file or a
//! directory, whereas rustix's `fsync` is the plain system call. Every sync therefore goes through the standard library, and the
//! source check rejects the alternatives.
//!
//! # Testing the fallback on Linux
//!
//! In a build with debug assertions, `KONTIKI_TEST_PLATFORM=portable` selects [`Portable`]. Child processes inherit the variable, so
//! any test can run on the fallback without being rebuilt. Release builds never read the variable.

#[cfg(target_os = "linux")]
mod linux;
mod memory;
mod portable;
mod statistics;

use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::unix::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

#[cfg(target_os = "linux")]
pub use linux::{Direct, Linux};
#[doc(hidden)]
pub use memory::MemoryLimit;
#[cfg(not(target_os = "linux"))]
pub use portable::Direct;
pub use portable::Portable;
use rustix::net::SendFlags;
use rustix::process::{Resource, getppid, getrlimit};
pub use statistics::{MachineInfo, OwnUsage, ProcessUsage, ThreadUsage};

/// The implementation that this process uses. In a release build it is a constant, so calls are dispatched statically.
#[inline]
#[must_use]
pub fn current() -> &'static dyn Platform {
    #[cfg(target_os = "linux")]
    if !(cfg!(debug_assertions) && is_fallback_requested()) {
        return &Linux;
    }
    &Portable
}

#[cfg(target_os = "linux")]
fn is_fallback_requested() -> bool {
    static REQUESTED: std::sync::LazyLock<bool> =
        std::sync::LazyLock::new(|| std::env::var_os("KONTIKI_TEST_PLATFORM").is_some_and(|name| name == "portable"));
    *REQUESTED
}

/// A hint to the page cache about how a file will be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Advice {
    /// Reads are random, so read-ahead is wasted.
    Random,
    /// This range will be read soon.
    WillNeed {
        /// The first byte of the range.
        offset: u64,
        /// The length of the range in bytes.
        len: u64,
    },
    /// The cached pages of the file can be dropped.
    DontNeed,
}

/// The operating system services that differ between Linux and other Unix systems.
pub trait Platform: Sync + std::fmt::Debug {
    /// True for the Linux implementation, which is the only one that reports memory usage, threads and other processes.
    fn is_linux(&self) -> bool;

    // Files

    /// Prepares appends to `file` that bypass the page cache. Returns `None` if direct I/O is not available for it.
    fn open_direct(&self, file: &File) -> Option<Direct>;

    /// Extends `file` with zeros to at least `len` bytes, and reserves the space if possible. Never shrinks the file.
    ///
    /// # Errors
    /// `StorageFull` if the file system lacks the space; other errors of the operating system.
    fn allocate(&self, file: &File, len: u64) -> io::Result<()>;

    /// Fills `buffer` from the page cache, without waiting for the disk. Returns `false` if some bytes are not cached, or if
    /// the operating system or the file system has no such call.
    fn read_cached_at(&self, _file: &File, _buffer: &mut [u8], _offset: u64) -> bool {
        false
    }

    /// True if the file is on an ext4 file system.
    fn is_ext4(&self, _file: &File) -> bool {
        false
    }

    /// Passes a hint to the page cache. The content of the file is not affected.
    fn advise(&self, file: &File, advice: Advice);

    /// A path that opens this file again with an independent offset, even after the file has been unlinked. `None` if the system
    /// has no such path: on macOS, opening `/dev/fd/N` duplicates the descriptor, so both share one offset.
    fn reopen_path(&self, file: &File) -> Option<PathBuf>;

    /// The table of mounted file systems, in the format of `proc_pid_mountinfo(5)`.
    ///
    /// # Errors
    /// `Unsupported` on other systems than Linux.
    fn mount_table(&self) -> io::Result<String>;

    // Sockets

    /// The flags of a `sendmsg` call whose last packet may be held back until the next write. Empty if there is no such flag.
    fn send_more_flags(&self) -> SendFlags;

    /// True if TCP keepalive can be set once on a listening socket, and accepted connections inherit it. macOS does not pass the
    /// intervals on, and it closes a listening socket whose keepalive timer expires.
    fn inherits_keepalive(&self) -> bool;

    /// The address of a Unix socket that is named as in systemd's `NOTIFY_SOCKET`: a path, or on Linux `@` and an abstract name.
    ///
    /// # Errors
    /// `InvalidInput` if the name is too long.
    fn socket_address(&self, name: &OsStr) -> io::Result<SocketAddr>;

    // This process

    /// Raises the soft limit on open files as far as the system allows, and returns the new limit (`None` means unlimited).
    ///
    /// # Errors
    /// If the system refuses. The limit is then unchanged.
    fn raise_open_files_limit(&self) -> io::Result<Option<u64>>;

    /// Lowers the scheduling priority of the calling thread by `niceness`, if the system can do that for a single thread.
    fn lower_thread_priority(&self, niceness: i32);

    /// The path from which this program can be started again.
    ///
    /// # Errors
    /// If the system cannot locate the executable.
    fn own_executable(&self) -> io::Result<PathBuf>;

    /// Makes this process exit when its parent, whose process ID is `parent`, exits for any reason. Returns `false` if the parent is
    /// already gone or the request failed.
    fn exit_with_parent(&self, parent: u32) -> bool;

    /// True if this process ignores SIGHUP, as it does under `nohup`, or if that cannot be determined.
    fn ignores_hangup(&self) -> bool;

    // Statistics

    /// How long the calling thread has been runnable but waiting for a CPU.
    fn thread_queued(&self) -> Option<Duration>;

    /// The resources that this process uses.
    fn own_usage(&self) -> OwnUsage;

    /// The threads of this process. Empty if the system does not list them.
    fn threads(&self) -> Vec<ThreadUsage>;

    /// The resources that a process uses. `None` if it does not exist or cannot be inspected.
    fn process_usage(&self, pid: u32) -> Option<ProcessUsage>;

    /// The hardware and the load of this machine.
    fn machine(&self) -> MachineInfo;

    /// Kernel files that describe the machine for a support bundle. None of them contains a command line or a host name.
    fn diagnostic_files(&self) -> &'static [&'static str];
}

/// The soft limit on open files. `None` means unlimited.
#[must_use]
pub fn open_files_limit() -> Option<u64> {
    getrlimit(Resource::Nofile).current
}

/// The CPU time that the calling thread has used.
#[must_use]
pub fn thread_cpu_time() -> Duration {
    Duration::try_from(rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime)).unwrap_or_default()
}

/// True if `path` names an open descriptor of this process, as the shell's process substitution produces.
#[must_use]
pub fn is_descriptor_path(path: &Path) -> bool {
    path.starts_with("/dev/fd") || path.starts_with("/proc/self/fd")
}

/// Atomically swaps two directory entries, with `renameat2` on Linux and `renameatx_np` on macOS.
///
/// # Errors
/// `Unsupported` on systems without such a call, because two renames would not be atomic; other errors of the operating system.
pub fn exchange(one: &Path, other: &Path) -> io::Result<()> {
    #[cfg(any(target_os = "linux", target_vendor = "apple"))]
    {
        use rustix::fs::{CWD, RenameFlags, renameat_with};
        Ok(renameat_with(CWD, one, CWD, other, RenameFlags::EXCHANGE)?)
    }
    #[cfg(not(any(target_os = "linux", target_vendor = "apple")))]
    {
        let message = format!("this system cannot swap {} and {} atomically", one.display(), other.display());
        Err(io::Error::new(io::ErrorKind::Unsupported, message))
    }
}

/// The program that opens a URL in the desktop's browser, or `None` without a graphical session. `is_set` tells whether an
/// environment variable has a value.
pub fn browser_opener(is_set: impl Fn(&str) -> bool) -> Option<&'static str> {
    if cfg!(target_os = "macos") {
        return Some("open");
    }
    (is_set("DISPLAY") || is_set("WAYLAND_DISPLAY")).then_some("xdg-open")
}

fn is_child_of(parent: u32) -> bool {
    getppid().is_some_and(|found| found.as_raw_nonzero().get().cast_unsigned() == parent)
}

//! How much memory this process can use. Every check and default that depends on the amount of memory starts here.

use std::fmt;

const MIB: u64 = 1 << 20;

/// The machine's physical memory or the process's cgroup limit, whichever is lower.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemoryLimit {
    /// The physical memory, in bytes.
    Machine(u64),
    /// The limit of a container or a systemd unit, in bytes.
    Cgroup(u64),
}

impl MemoryLimit {
    /// The current limit of this process, or None if the system does not report it.
    #[must_use]
    pub fn current() -> Option<MemoryLimit> {
        #[cfg(target_os = "linux")]
        if super::current().is_linux() {
            return super::linux::memory_limit();
        }
        None
    }

    /// The limit in bytes.
    #[must_use]
    pub fn bytes(self) -> u64 {
        match self {
            MemoryLimit::Machine(bytes) | MemoryLimit::Cgroup(bytes) => bytes,
        }
    }

    /// The limit divided by `divisor`, in bytes, rounded down to whole MiB but at least 1 MiB.
    #[must_use]
    pub fn share(self, divisor: u64) -> u64 {
        (self.bytes() / divisor / MIB).max(1) * MIB
    }
}

/// A clause for a message that says why memory is short.
impl fmt::Display for MemoryLimit {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mebibytes = self.bytes() / MIB;
        match self {
            MemoryLimit::Machine(_) => write!(formatter, "this machine has only {mebibytes}MiB of memory"),
            MemoryLimit::Cgroup(_) => {
                write!(formatter, "the memory limit of this container or service (cgroup) is only {mebibytes}MiB")
            }
        }
    }
}

//! What the operating system reports about processes and the machine. A value that it does not report is `None`.

use std::time::Duration;

/// The resources that this process uses.
#[derive(Clone, Debug, Default)]
pub struct OwnUsage {
    /// Resident memory.
    pub resident_bytes: Option<u64>,
    /// Virtual memory.
    pub virtual_bytes: Option<u64>,
    /// User and system CPU time.
    pub cpu_seconds: Option<f64>,
    /// When the process started, in seconds since the Unix epoch.
    pub start_seconds: Option<f64>,
    /// The number of open file descriptors.
    pub descriptors: Option<u64>,
    /// The soft limit on open file descriptors.
    pub descriptors_max: Option<u64>,
}

/// The resources that any process on this machine uses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProcessUsage {
    /// The name of its executable.
    pub name: String,
    /// CPU time in user mode.
    pub user_time: Duration,
    /// CPU time in kernel mode.
    pub system_time: Duration,
    /// Resident memory.
    pub resident_bytes: u64,
}

/// A thread of this process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ThreadUsage {
    /// The name of the thread.
    pub name: String,
    /// The scheduler state as `ps` shows it, such as `R` for running and `S` for sleeping.
    pub state: String,
    /// User and system CPU time.
    pub cpu_time: Duration,
}

/// The hardware and the load of this machine.
#[derive(Clone, Debug, Default)]
pub struct MachineInfo {
    /// The kernel release.
    pub kernel: Option<String>,
    /// The model name of the CPU.
    pub cpu_model: Option<String>,
    /// Physical memory.
    pub memory_bytes: Option<u64>,
    /// The memory limit of this process's container, if it has one.
    pub memory_limit_bytes: Option<u64>,
    /// The number of runnable processes, averaged over the last minute.
    pub load_average: Option<f64>,
}

//! Describes the machine of a run: program, operating system, processor, memory, and load. Values that the system does
//! not provide are left out.

use kontiki_cli::version;
use kontiki_world::platform::{self, MachineInfo};
use serde::Serialize;

/// The machine that sends the load.
#[derive(Clone, Debug, Serialize)]
pub struct Environment {
    pub kontiki_version: &'static str,
    /// `release` or `debug`. A debug build sends several times fewer operations.
    pub build: &'static str,
    pub os: &'static str,
    pub arch: &'static str,
    pub kernel: Option<String>,
    pub cpu_model: Option<String>,
    pub cpus: usize,
    /// The physical memory, or the cgroup limit if that is lower.
    pub memory_bytes: Option<u64>,
    /// The load average: runnable processes, averaged over the minute before the run.
    pub load_average: Option<f64>,
    /// Seconds since 1970 at the start.
    pub unix_time: u64,
}

impl Environment {
    /// Describes this machine now.
    pub fn look() -> Environment {
        let MachineInfo { kernel, cpu_model, load_average, .. } = platform::current().machine();
        Environment {
            kontiki_version: version::NUMBER,
            build: if cfg!(debug_assertions) { "debug" } else { "release" },
            os: std::env::consts::OS,
            arch: std::env::consts::ARCH,
            kernel,
            cpu_model,
            cpus: std::thread::available_parallelism().map_or(1, usize::from),
            memory_bytes: platform::MemoryLimit::current().map(platform::MemoryLimit::bytes),
            load_average,
            unix_time: std::time::SystemTime::UNIX_EPOCH.elapsed().map_or(0, |age| age.as_secs()),
        }
    }
}

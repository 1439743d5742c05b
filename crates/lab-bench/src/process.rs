//! Measures the processor time and memory of server processes on this machine. Only Linux reports them.

use std::time::Duration;

use kontiki_world::platform;
/// The state of a process at one moment.
pub use kontiki_world::platform::ProcessUsage as Sample;
use serde::Serialize;

use super::plan::BadInput;

/// The resources that a process used during the measurement.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Usage {
    pub pid: u32,
    pub name: String,
    pub user_seconds: f64,
    pub system_seconds: f64,
    pub resident_bytes_before: u64,
    pub resident_bytes_after: u64,
    /// True if the process had ended by the end of the run. The figures are then those of the beginning.
    pub ended: bool,
}

/// Reads the state of all processes. It is an error if one does not exist.
pub fn look_at(pids: &[u32]) -> Result<Vec<Sample>, BadInput> {
    let unknown = |pid| if platform::current().is_linux() { BadInput::NoProcess(pid) } else { BadInput::PidsNeedLinux };
    pids.iter().map(|pid| look(*pid).ok_or_else(|| unknown(*pid))).collect()
}

/// What each process has used since its state was read.
pub fn usage(pids: &[u32], before: &[Sample]) -> Vec<Usage> {
    pids.iter().zip(before).map(|(pid, before)| since(*pid, before, look(*pid))).collect()
}

fn since(pid: u32, before: &Sample, after: Option<Sample>) -> Usage {
    let ended = after.is_none();
    let seconds = |after: Duration, before: Duration| after.saturating_sub(before).as_secs_f64();
    let after = after.unwrap_or_else(|| before.clone());
    Usage {
        pid,
        name: before.name.clone(),
        user_seconds: seconds(after.user_time, before.user_time),
        system_seconds: seconds(after.system_time, before.system_time),
        resident_bytes_before: before.resident_bytes,
        resident_bytes_after: after.resident_bytes,
        ended,
    }
}

fn look(pid: u32) -> Option<Sample> {
    platform::current().process_usage(pid)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn sample(user_ms: u64, system_ms: u64) -> Sample {
        Sample {
            name: "kontiki".to_owned(),
            user_time: Duration::from_millis(user_ms),
            system_time: Duration::from_millis(system_ms),
            resident_bytes: 2 << 20,
        }
    }

    #[test]
    fn usage_is_the_difference() {
        let used = since(7, &sample(1_000, 100), Some(sample(3_000, 350)));
        assert_eq!((used.user_seconds, used.system_seconds, used.ended), (2.0, 0.25, false));
        let gone = since(7, &sample(100, 10), None);
        assert_eq!((gone.user_seconds, gone.ended), (0.0, true));
    }

    #[test]
    fn this_process_is_there_and_another_is_not() {
        let own = look_at(&[std::process::id()]);
        if platform::current().is_linux() {
            assert!(own.unwrap()[0].resident_bytes > 0);
            assert_eq!(look_at(&[u32::MAX]), Err(BadInput::NoProcess(u32::MAX)));
        } else {
            assert_eq!(own, Err(BadInput::PidsNeedLinux));
        }
    }
}

//! Checks that a member or a store has enough memory.

use kontiki_world::platform::MemoryLimit;

use super::Process;
use super::finding::Finding;

/// With less memory, the caches and write buffers of either store do not fit.
const MEBIBYTES_MIN: u64 = 320;
/// The share of the limit from which resident memory is reported.
const NEARLY_USED: f64 = 0.9;

fn finding(what: String, Process { noun, .. }: Process) -> Finding {
    let advice = format!(
        "give the {noun} more memory, or the kernel may kill it under load: raise the container's memory limit or \
         MemoryMax= in the systemd unit, or use a larger machine"
    );
    Finding::new("memory-low", what, advice)
}

/// Checks the limit that a process would inherit if it were started from here.
pub fn before_start(limit: MemoryLimit, process: Process) -> Option<Finding> {
    let what = format!("a {} needs at least {MEBIBYTES_MIN}MiB of memory, but {limit}", process.noun);
    (limit.bytes() < MEBIBYTES_MIN << 20).then(|| finding(what, process))
}

/// Checks the metrics of a running process. A limit of 0 means that the limit is unknown.
pub fn running(name: &str, resident_bytes: f64, limit_bytes: f64, process: Process) -> Option<Finding> {
    let mebibyte = f64::from(1 << 20);
    let what = format!(
        "{name} is using {:.0}MiB of the {:.0}MiB of memory available to it",
        resident_bytes / mebibyte,
        limit_bytes / mebibyte
    );
    (limit_bytes > 0.0 && resident_bytes >= NEARLY_USED * limit_bytes).then(|| finding(what, process))
}

#[cfg(test)]
mod tests {
    use super::*;

    const STORE: Process = Process { noun: "store", faster_disk: "", more_room: "", renew: "" };

    #[test]
    fn a_low_limit_is_reported_with_its_source() {
        assert!(before_start(MemoryLimit::Cgroup(200 << 20), STORE).unwrap().what.ends_with("(cgroup) is only 200MiB"));
        assert!(before_start(MemoryLimit::Cgroup(512 << 20), STORE).is_none());
    }

    #[test]
    fn a_process_is_reported_only_near_a_known_limit() {
        assert!(running("a", 9.5e8, 1e9, STORE).is_some());
        assert!(running("a", 8e8, 1e9, STORE).is_none());
        assert!(running("a", 0.0, 0.0, STORE).is_none());
    }
}

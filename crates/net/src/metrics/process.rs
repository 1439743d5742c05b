//! What the operating system reports about this process.

use std::fs;

/// Clock ticks per second in `/proc`. It is the same on all relevant Linux systems.
const TICKS_PER_SECOND: f64 = 100.0;

/// The figures of this process. One that cannot be read is none.
#[derive(Debug)]
pub struct Process {
    /// Resident memory.
    pub resident_bytes: Option<u64>,
    /// Virtual memory.
    pub virtual_bytes: Option<u64>,
    /// Processor time.
    pub cpu_seconds: Option<f64>,
    /// The time of the start, since 1970.
    pub start_seconds: Option<f64>,
    /// Number of open files.
    pub descriptors: Option<u64>,
    /// Limit of open files.
    pub descriptors_max: Option<u64>,
}

impl Process {
    /// Reads the current figures.
    pub fn read() -> Process {
        let stat = fs::read_to_string("/proc/self/stat").unwrap_or_default();
        let start = field(&stat, 22).zip(boot_seconds());
        Process {
            resident_bytes: resident_bytes(),
            virtual_bytes: field(&stat, 23),
            cpu_seconds: cpu_seconds(&stat),
            start_seconds: start.map(|(ticks, boot)| boot as f64 + ticks as f64 / TICKS_PER_SECOND),
            descriptors: fs::read_dir("/proc/self/fd").ok().map(|entries| entries.count() as u64),
            descriptors_max: descriptors_max(),
        }
    }
}

fn resident_bytes() -> Option<u64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    let kilobytes: u64 = line.split_whitespace().next()?.parse().ok()?;
    Some(kilobytes * 1024)
}

/// A field of `/proc/self/stat`, counted from 1 as in its manual page. The second field, the name, may contain any
/// character.
fn field(stat: &str, number: usize) -> Option<u64> {
    let behind_name = stat.rsplit_once(") ")?.1;
    behind_name.split(' ').nth(number.checked_sub(3)?)?.trim().parse().ok()
}

/// Processor time of a process or thread, from its `stat` file.
pub fn cpu_seconds(stat: &str) -> Option<f64> {
    Some((field(stat, 14)? + field(stat, 15)?) as f64 / TICKS_PER_SECOND)
}

fn boot_seconds() -> Option<u64> {
    let stat = fs::read_to_string("/proc/stat").ok()?;
    stat.lines().find_map(|line| line.strip_prefix("btime "))?.trim().parse().ok()
}

fn descriptors_max() -> Option<u64> {
    let limits = fs::read_to_string("/proc/self/limits").ok()?;
    let line = limits.lines().find_map(|line| line.strip_prefix("Max open files"))?;
    line.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_counted_behind_the_name() {
        let stat = "7 (a) b) S 1 2 3 4 5 6 7 8 9 10 250 50 13 14 15 16 17 18 99 4096 0";
        assert_eq!((field(stat, 4), field(stat, 14), field(stat, 15)), (Some(1), Some(250), Some(50)));
        assert_eq!((cpu_seconds(stat), field(stat, 22), field(stat, 23)), (Some(3.0), Some(99), Some(4096)));
        assert_eq!(field("", 4), None);
    }
}

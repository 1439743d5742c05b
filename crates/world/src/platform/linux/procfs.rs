//! Reads the files of `/proc`. A file that is missing or malformed yields no value, because containers may hide any of them.

use std::fs;
use std::io;
use std::time::Duration;

use crate::platform::{MachineInfo, OwnUsage, ProcessUsage, ThreadUsage, open_files_limit};

/// The unit of times in `stat` files (`USER_HZ`), which is the same on all architectures that we support.
const MILLISECONDS_PER_TICK: u64 = 10;

/// The fields that we use of a process's or thread's `stat` file.
#[derive(Debug, PartialEq, Eq)]
struct Stat<'text> {
    name: &'text str,
    state: &'text str,
    user_time: Duration,
    system_time: Duration,
    started_after_boot: Duration,
    virtual_bytes: u64,
}

impl Stat<'_> {
    fn parse(text: &str) -> Option<Stat<'_>> {
        // The name is in parentheses and may contain any character, including parentheses and spaces.
        let (name, rest) = text.split_once('(')?.1.rsplit_once(") ")?;
        // proc_pid_stat(5) numbers the fields from 1, and the name is field 2.
        let field = |number: usize| rest.split_ascii_whitespace().nth(number - 3);
        let integer = |number| field(number)?.parse::<u64>().ok();
        let time = |number| Some(Duration::from_millis(integer(number)?.saturating_mul(MILLISECONDS_PER_TICK)));
        Some(Stat {
            name,
            state: field(3)?,
            user_time: time(14)?,
            system_time: time(15)?,
            started_after_boot: time(22)?,
            virtual_bytes: integer(23)?,
        })
    }

    fn cpu_time(&self) -> Duration {
        self.user_time + self.system_time
    }
}

fn read(path: &str) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

/// The value in a line of the form `name: value`.
fn value<'text>(text: &'text str, name: &str) -> Option<&'text str> {
    text.lines().find_map(|line| line.strip_prefix(name)?.trim_start().strip_prefix(':')).map(str::trim)
}

/// The size in a line of the form `name: 123 kB`.
fn bytes(text: &str, name: &str) -> Option<u64> {
    let kibibytes: u64 = value(text, name)?.strip_suffix(" kB")?.parse().ok()?;
    kibibytes.checked_mul(1024)
}

pub(super) fn own_usage() -> OwnUsage {
    let text = read("/proc/self/stat");
    let stat = Stat::parse(&text);
    let stat = stat.as_ref();
    OwnUsage {
        resident_bytes: bytes(&read("/proc/self/status"), "VmRSS"),
        virtual_bytes: stat.map(|stat| stat.virtual_bytes),
        cpu_seconds: stat.map(|stat| stat.cpu_time().as_secs_f64()),
        start_seconds: stat.zip(boot_time()).map(|(stat, boot)| (boot + stat.started_after_boot).as_secs_f64()),
        descriptors: fs::read_dir("/proc/self/fd").ok().map(|entries| entries.count() as u64),
        descriptors_max: open_files_limit(),
    }
}

/// When the machine booted, since the Unix epoch.
fn boot_time() -> Option<Duration> {
    let text = read("/proc/stat");
    let seconds = text.lines().find_map(|line| line.strip_prefix("btime "))?;
    seconds.trim().parse().ok().map(Duration::from_secs)
}

pub(super) fn threads() -> Vec<ThreadUsage> {
    let mut threads = Vec::new();
    for entry in fs::read_dir("/proc/self/task").into_iter().flatten().flatten() {
        // A thread may exit after the directory has been listed.
        let text = fs::read_to_string(entry.path().join("stat")).unwrap_or_default();
        if let Some(stat) = Stat::parse(&text) {
            let cpu_time = stat.cpu_time();
            threads.push(ThreadUsage { name: stat.name.to_owned(), state: stat.state.to_owned(), cpu_time });
        }
    }
    threads
}

pub(super) fn process_usage(pid: u32) -> Option<ProcessUsage> {
    let text = read(&format!("/proc/{pid}/stat"));
    let stat = Stat::parse(&text)?;
    Some(ProcessUsage {
        name: stat.name.to_owned(),
        user_time: stat.user_time,
        system_time: stat.system_time,
        resident_bytes: bytes(&read(&format!("/proc/{pid}/status")), "VmRSS")?, // absent for a zombie
    })
}

/// The second field of `schedstat` is the time on the run queue in nanoseconds.
pub(super) fn thread_queued() -> Option<Duration> {
    read("/proc/thread-self/schedstat").split(' ').nth(1)?.parse().ok().map(Duration::from_nanos)
}

/// The signals that this process ignores. Signal `n` has bit `n - 1`.
pub(super) fn ignored_signals() -> Option<u64> {
    u64::from_str_radix(value(&read("/proc/self/status"), "SigIgn")?, 16).ok()
}

pub(super) fn machine() -> MachineInfo {
    let kernel = read("/proc/sys/kernel/osrelease").trim().to_owned();
    let cpuinfo = read("/proc/cpuinfo");
    MachineInfo {
        kernel: (!kernel.is_empty()).then_some(kernel),
        cpu_model: value(&cpuinfo, "model name").or_else(|| value(&cpuinfo, "Model")).map(str::to_owned),
        memory_bytes: physical_memory(),
        memory_limit_bytes: super::cgroup::memory_limit(),
        load_average: read("/proc/loadavg").split(' ').next().and_then(|load| load.parse().ok()),
    }
}

pub(super) fn physical_memory() -> Option<u64> {
    bytes(&read("/proc/meminfo"), "MemTotal")
}

pub(super) fn mount_table() -> io::Result<String> {
    const PATH: &str = "/proc/self/mountinfo";
    let table = fs::read(PATH).map_err(|error| io::Error::new(error.kind(), format!("{PATH}: {error}")))?;
    Ok(String::from_utf8_lossy(&table).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stat_fields_are_found_after_any_name() {
        let expected = Stat {
            name: "a (b) c",
            state: "S",
            user_time: Duration::from_millis(2_500),
            system_time: Duration::from_millis(500),
            started_after_boot: Duration::from_millis(990),
            virtual_bytes: 4_096,
        };
        let text = "7 (a (b) c) S 1 2 3 4 5 6 7 8 9 10 250 50 13 14 15 16 17 18 99 4096 0\n";
        assert_eq!(Stat::parse(text), Some(expected));
        assert_eq!(Stat::parse("7 (a) S 1"), None);
        assert_eq!(Stat::parse(""), None);
    }

    #[test]
    fn values_are_found_by_their_whole_name() {
        let cpuinfo = "model\t\t: 85\nmodel name\t: Some CPU @ 2 GHz\n";
        assert_eq!(value(cpuinfo, "model name"), Some("Some CPU @ 2 GHz"));
        assert_eq!(value(cpuinfo, "Model"), None);
        assert_eq!(bytes("MemTotalX: 1 kB\nMemTotal:       16000 kB\n", "MemTotal"), Some(16_384_000));
        assert_eq!(bytes("", "MemTotal"), None);
    }
}

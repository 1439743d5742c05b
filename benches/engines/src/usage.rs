//! What this process has used, in all of its threads, as Linux reports it.

use std::path::Path;
use std::time::Duration;
use std::{fs, thread};

use rustix::time::{ClockId, clock_gettime};

use crate::Result;

pub fn processor_seconds() -> f64 {
    seconds(ClockId::ProcessCPUTime)
}

/// The processor time of the calling thread alone.
pub fn own_thread_seconds() -> f64 {
    seconds(ClockId::ThreadCPUTime)
}

fn seconds(clock: ClockId) -> f64 {
    let time = clock_gettime(clock);
    time.tv_sec as f64 + time.tv_nsec as f64 / 1e9
}

/// The bytes that were passed to write calls.
pub fn written_bytes() -> Result<f64> {
    field("/proc/self/io", "wchar:")
}

pub fn resident_mib() -> Result<f64> {
    Ok(field("/proc/self/status", "VmRSS:")? / 1024.0)
}

pub fn peak_resident_mib() -> Result<f64> {
    Ok(field("/proc/self/status", "VmHWM:")? / 1024.0)
}

pub fn threads() -> Result<f64> {
    field("/proc/self/status", "Threads:")
}

/// The space that the files in a directory take on the disk.
pub fn disk_mib(directory: &Path) -> Result<f64> {
    use std::os::unix::fs::MetadataExt;
    let mut total = 0.0;
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let about = entry.metadata()?;
        total += if about.is_dir() { disk_mib(&entry.path())? } else { about.blocks() as f64 / 2048.0 };
    }
    Ok(total)
}

/// Waits until an engine's own threads have nothing left to do, so that their work counts for the writes that caused it.
pub fn wait_until_idle() {
    loop {
        let before = processor_seconds();
        thread::sleep(Duration::from_millis(500));
        if processor_seconds() - before < 0.002 {
            return;
        }
    }
}

fn field(file: &str, name: &str) -> Result<f64> {
    let text = fs::read_to_string(file)?;
    let number = text.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next());
    Ok(number.ok_or_else(|| format!("{file} has no line {name}"))?.parse()?)
}

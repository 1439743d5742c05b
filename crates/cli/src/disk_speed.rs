//! Measures how long a disk needs to append and sync, without any server. A put can be compared with this.

use std::io::Write;
use std::path::Path;
use std::time::{Duration, Instant};

use serde::Serialize;

/// Limits for the number of appends, and for their total time.
const APPENDS_MAX: usize = 1000;
const TIME_MAX: Duration = Duration::from_secs(2);
/// Largest append in bytes.
const BYTES_MAX: usize = 4096;

/// The results for one disk.
#[derive(Clone, Debug, Serialize)]
pub struct Disk {
    pub directory: String,
    pub append_bytes: usize,
    pub appends: u64,
    pub per_second: f64,
    pub p50_ms: f64,
    pub p99_ms: f64,
    pub max_ms: f64,
}

/// Repeatedly appends to a file in the directory and syncs it. The file is removed at the end.
pub fn measure(directory: &Path, bytes: usize) -> std::io::Result<Disk> {
    let bytes = bytes.clamp(1, BYTES_MAX);
    let start = Instant::now();
    let mut latencies = append(directory, &vec![b'k'; bytes])?;
    let took = start.elapsed().as_secs_f64();
    latencies.sort_unstable();
    let milliseconds = |percent: usize| latencies[(latencies.len() * percent).div_ceil(100) - 1].as_secs_f64() * 1e3;
    Ok(Disk {
        directory: directory.display().to_string(),
        append_bytes: bytes,
        appends: latencies.len() as u64,
        per_second: latencies.len() as f64 / took.max(1e-9),
        p50_ms: milliseconds(50),
        p99_ms: milliseconds(99),
        max_ms: milliseconds(100),
    })
}

/// The time of each append. There is at least one.
fn append(directory: &Path, bytes: &[u8]) -> std::io::Result<Vec<Duration>> {
    let mut file = tempfile::Builder::new().prefix("kontiki-bench-").tempfile_in(directory)?;
    let (mut latencies, start) = (Vec::new(), Instant::now());
    while latencies.is_empty() || (latencies.len() < APPENDS_MAX && start.elapsed() < TIME_MAX) {
        let began = Instant::now();
        file.write_all(bytes)?;
        file.as_file().sync_data()?;
        latencies.push(began.elapsed());
    }
    Ok(latencies)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn the_file_is_removed_and_a_wrong_place_is_an_error() {
        let directory = tempfile::tempdir().unwrap();
        let disk = measure(directory.path(), 100_000).unwrap();
        assert!(disk.appends > 0 && disk.append_bytes == BYTES_MAX && disk.p99_ms >= disk.p50_ms);
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0);
        let problem = measure(&directory.path().join("gone"), 100).unwrap_err();
        assert_eq!(problem.kind(), std::io::ErrorKind::NotFound);
    }
}

//! Sizes in findings, as the commands print them.

/// A size in powers of 1000 with at most two digits of precision below ten: `25 kB`, `2.1 MB`.
#[must_use]
pub fn size(bytes: u64) -> String {
    const NAMES: [&str; 7] = ["B", "kB", "MB", "GB", "TB", "PB", "EB"];
    if bytes < 10 {
        return format!("{bytes} B");
    }
    let exponent = (bytes.ilog10() / 3) as usize;
    // One decimal is precise enough for a reader, and f64 can represent it.
    let value = (bytes as f64 / 1000f64.powi(exponent as i32) * 10.0 + 0.5).floor() / 10.0;
    let digits = if value < 10.0 { 1 } else { 0 };
    format!("{value:.digits$} {}", NAMES[exponent])
}

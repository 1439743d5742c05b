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

/// The units in which operators enter limits, largest first.
const UNITS: [(&str, u64); 8] = [
    ("TiB", 1 << 40),
    ("TB", 1_000_000_000_000),
    ("GiB", 1 << 30),
    ("GB", 1_000_000_000),
    ("MiB", 1 << 20),
    ("MB", 1_000_000),
    ("KiB", 1 << 10),
    ("kB", 1_000),
];

/// A configured limit, such as a quota, without rounding: `100 GiB`, `1.5 GiB`, `20 GB`.
///
/// Only the number of bytes is stored, so this picks the unit that gives the shortest exact number, which is normally
/// the unit that the operator entered. Use [`size`] for measured sizes.
#[must_use]
pub fn exact_size(bytes: u64) -> String {
    let candidates = UNITS.iter().filter_map(|&(name, unit)| Some((exact_number(bytes, unit)?, name)));
    match candidates.min_by_key(|(number, _)| number.len()) {
        Some((number, name)) => format!("{number} {name}"),
        None => format!("{bytes} B"),
    }
}

/// The size as a multiple of `unit`, if that is at least 1 and needs at most two decimals.
fn exact_number(bytes: u64, unit: u64) -> Option<String> {
    let bytes = u128::from(bytes);
    let unit = u128::from(unit);
    let hundredths = (bytes * 100).div_ceil(unit);
    // The division drops a fraction of a byte, as the parser of flags does for a value such as 1.1GiB.
    if bytes < unit || hundredths * unit / 100 != bytes {
        return None;
    }
    let number = format!("{}.{:02}", hundredths / 100, hundredths % 100);
    Some(number.trim_end_matches('0').trim_end_matches('.').to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_is_shown_in_the_unit_in_which_it_is_exact() {
        for (bytes, text) in [
            (100 << 30, "100 GiB"),
            (1_000 << 30, "1000 GiB"),
            (1 << 40, "1 TiB"),
            (3 << 29, "1.5 GiB"),
            (1_181_116_006, "1.1 GiB"),
            (64 << 10, "64 KiB"),
            (100_000_000_000, "100 GB"),
            (2_500_000, "2.5 MB"),
            (1_300, "1.3 kB"),
            ((1 << 30) + 1, "1073741825 B"),
            (999, "999 B"),
            (0, "0 B"),
        ] {
            assert_eq!(exact_size(bytes), text);
        }
    }
}

//! Sizes such as `64MiB` and times such as `5m`, within limits.

use std::time::Duration;

use crate::goflags;

/// The units of sizes. Single letters count in powers of two, as in most tools for disks and memory.
const UNITS: [(&[&str], u64); 9] = [
    (&["TiB", "Ti", "T"], 1 << 40),
    (&["GiB", "Gi", "G"], 1 << 30),
    (&["MiB", "Mi", "M"], 1 << 20),
    (&["KiB", "Ki", "K"], 1 << 10),
    (&["B", ""], 1),
    (&["KB"], 1_000),
    (&["MB"], 1_000_000),
    (&["GB"], 1_000_000_000),
    (&["TB"], 1_000_000_000_000),
];

/// Reads a number of bytes that must be between `LEAST` and `MOST`.
pub fn size<const LEAST: u64, const MOST: u64>(text: &str) -> Result<u64, String> {
    let text = text.trim();
    let (number, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len()));
    let unit = UNITS.iter().find(|(names, _)| names.iter().any(|name| name.eq_ignore_ascii_case(unit.trim_start())));
    let Some(bytes) = unit.and_then(|(_, unit)| multiply(number, *unit)) else {
        return Err(
            "expected a number of bytes or a number with a unit, for example 512KiB, 64MiB or 1.5GiB".to_owned()
        );
    };
    if !(LEAST..=MOST).contains(&bytes) {
        return Err(format!("must be between {} and {}", shown(LEAST), shown(MOST)));
    }
    Ok(bytes)
}

/// Multiplies a decimal number by a unit, exactly. Drops a fraction of a byte, and saturates at `u64::MAX`. `None` if
/// the text is not a decimal number.
fn multiply(number: &str, unit: u64) -> Option<u64> {
    let (integer, fraction) = number.split_once('.').unwrap_or((number, ""));
    if integer.is_empty() && fraction.is_empty() {
        return None;
    }
    let mut count: u64 = 0;
    for digit in integer.chars() {
        count = count.saturating_mul(10).saturating_add(u64::from(digit.to_digit(10)?));
    }
    // Long multiplication from the last digit: the carry stays below `unit`, however many digits there are.
    let mut carry: u64 = 0;
    for digit in fraction.chars().rev() {
        carry = (u64::from(digit.to_digit(10)?) * unit + carry) / 10;
    }
    Some(count.saturating_mul(unit).saturating_add(carry))
}

/// A size in the largest unit in which it is a whole number.
pub fn shown(bytes: u64) -> String {
    let (names, unit) = UNITS
        .iter()
        .filter(|(_, unit)| bytes.is_multiple_of(*unit))
        .max_by_key(|(_, unit)| *unit)
        .filter(|_| bytes > 0)
        .unwrap_or(&UNITS[4]);
    format!("{}{}", bytes / unit, names[0])
}

/// Reads a time of at least so many milliseconds.
pub fn time<const LEAST_MS: u64>(text: &str) -> Result<Duration, String> {
    const YEAR: Duration = Duration::from_secs(8_760 * 3_600);
    let (time, least) = (goflags::duration(text)?, Duration::from_millis(LEAST_MS));
    if !(least..=YEAR).contains(&time) {
        return Err(format!("must be between {least:?} and 8760h"));
    }
    Ok(time)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_units_and_limits() {
        let read = size::<1024, { 1 << 40 }>;
        for (text, bytes) in [("4096", 4096), ("64MiB", 64 << 20), ("1.5 gib", 3 << 29), ("2k", 2048), ("2KB", 2000)] {
            assert_eq!(read(text), Ok(bytes), "{text}");
            assert_eq!(read(&shown(bytes)), Ok(bytes), "{text}");
        }
        for text in ["", ".", "MiB", "-1MiB", "1.2.3M", "64 apples", "1e9", "NaN"] {
            assert!(read(text).unwrap_err().contains("for example"), "{text}");
        }
        for text in ["0", "64", "2TiB", "99999999999999999999999999TiB"] {
            assert_eq!(read(text), Err("must be between 1KiB and 1TiB".to_owned()), "{text}");
        }
    }

    #[test]
    fn sizes_are_exact() {
        for (text, bytes) in [
            ("4.1GB", 4_100_000_000),
            ("8.2MB", 8_200_000),
            (".5KiB", 512),
            ("2.KiB", 2048),
            ("1.1GiB", 1_181_116_006),
            ("0.999999999999999999999999999999TB", 999_999_999_999),
            ("9007199254740993", 9_007_199_254_740_993),
        ] {
            assert_eq!(size::<0, { u64::MAX }>(text), Ok(bytes), "{text}");
        }
    }

    #[test]
    fn times_have_units_and_limits() {
        assert_eq!(time::<1000>("5m"), Ok(Duration::from_secs(300)));
        assert!(time::<1000>("5").unwrap_err().contains("unit"));
        for text in ["10ms", "9000h"] {
            assert_eq!(time::<1000>(text), Err("must be between 1s and 8760h".to_owned()));
        }
    }
}

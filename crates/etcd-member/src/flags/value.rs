//! Reads the values of flags.

use std::time::Duration;

use kontiki_cli::goflags::duration_of;
use kontiki_cli::units::size;

use super::{Flag, Kind};

/// The value of a flag.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    /// A string.
    Text(String),
    /// A switch.
    Bool(bool),
    /// A length of time.
    Duration(Duration),
    /// A whole number.
    Number(i64),
    /// Strings that were separated by commas.
    List(Vec<String>),
}

impl Value {
    /// Reads a value of this type. An error says what was expected.
    pub fn read(kind: Kind, text: &str) -> Result<Value, String> {
        match kind {
            Kind::Text | Kind::Anything => Ok(Value::Text(text.to_owned())),
            Kind::Bool => bool_of(text).map(Value::Bool),
            Kind::Duration => duration_of(text).map(Value::Duration),
            Kind::Unsigned => match integer_of(text).filter(|number| *number >= 0) {
                Some(number) => Ok(Value::Number(number)),
                None => Err("expected a non-negative integer".to_owned()),
            },
            Kind::Signed => integer_of(text).map(Value::Number).ok_or_else(|| "expected an integer".to_owned()),
            Kind::List => Ok(Value::List(
                text.split(',').map(str::trim).filter(|part| !part.is_empty()).map(str::to_owned).collect(),
            )),
        }
    }
}

/// Reads the value of a flag. Where etcd takes a plain number for a size or a time, the number may also have a unit.
pub fn read_value(flag: &Flag, text: &str) -> Result<Value, String> {
    let plain = Value::read(flag.kind, text);
    if plain.is_ok() || !matches!(flag.kind, Kind::Unsigned | Kind::Signed) {
        return plain;
    }
    match flag.name {
        name if name.ends_with("-bytes") => {
            size::<0, { i64::MAX as u64 }>(text).map(|bytes| Value::Number(bytes.cast_signed()))
        }
        "heartbeat-interval" | "election-timeout" => multiple_of(text, Duration::from_millis(1), "milliseconds"),
        "auth-token-ttl" => multiple_of(text, Duration::from_secs(1), "seconds"),
        _ => plain,
    }
}

fn multiple_of(text: &str, unit: Duration, unit_name: &str) -> Result<Value, String> {
    let nanoseconds = duration_of(text).ok().map(|duration| duration.as_nanos());
    let count = nanoseconds.filter(|it| it.is_multiple_of(unit.as_nanos())).map(|it| it / unit.as_nanos());
    let number = count.and_then(|count| i64::try_from(count).ok());
    number.map(Value::Number).ok_or_else(|| format!("expected a whole number of {unit_name}, or a duration such as 5s"))
}

/// Accepts the spellings of true and false in Go's flag package and in YAML.
pub fn bool_of(text: &str) -> Result<bool, String> {
    match text.trim().to_ascii_lowercase().as_str() {
        "1" | "t" | "true" | "y" | "yes" | "on" => Ok(true),
        "0" | "f" | "false" | "n" | "no" | "off" => Ok(false),
        _ => Err("expected true or false".to_owned()),
    }
}

/// Reads a number as Go's flag package does, with a prefix for its base and underscores between digits. It can also
/// have an exponent, because templates write large numbers as `8.589934592e+09`.
pub fn integer_of(text: &str) -> Option<i64> {
    whole_of(text).or_else(|| {
        let is_decimal = text.trim().starts_with(|first: char| first.is_ascii_digit() || ['-', '+'].contains(&first))
            && text.contains(['e', 'E', '.'])
            && !text.contains(['x', 'X']);
        let number: f64 = text.trim().parse().ok().filter(|_| is_decimal)?;
        // Up to this limit, a floating-point number can represent every integer exactly.
        (number.fract() == 0.0 && number.abs() <= 9_007_199_254_740_992.0).then_some(number as i64)
    })
}

fn whole_of(text: &str) -> Option<i64> {
    let text = text.trim();
    let (negative, digits) = match text.strip_prefix('-') {
        Some(rest) => (true, rest),
        None => (false, text.strip_prefix('+').unwrap_or(text)),
    };
    let lower = digits.to_ascii_lowercase();
    let (base, digits) = match lower.as_bytes() {
        [b'0', b'x', ..] => (16, &lower[2..]),
        [b'0', b'b', ..] => (2, &lower[2..]),
        [b'0', b'o', ..] => (8, &lower[2..]),
        [b'0', _, ..] => (8, &lower[1..]),
        _ => (10, lower.as_str()),
    };
    let digits = digits.replace('_', "");
    if !digits.starts_with(|digit: char| digit.is_digit(base)) {
        return None; // a second sign
    }
    let number = i128::from_str_radix(&digits, base).ok()?;
    i64::try_from(if negative { -number } else { number }).ok()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn sizes_and_times_may_have_units() {
        let read = |name, text| read_value(super::super::find(name).unwrap(), text);
        for (name, text, number) in [
            ("quota-backend-bytes", "8GiB", 8 << 30),
            ("quota-backend-bytes", "-1", -1),
            ("max-request-bytes", "1.5MiB", 3 << 19),
            ("election-timeout", "1000", 1000),
            ("election-timeout", "1.1s", 1100),
            ("auth-token-ttl", "5m", 300),
        ] {
            assert_eq!(read(name, text), Ok(Value::Number(number)), "{name} {text}");
        }
        for (name, text) in [("auth-token-ttl", "500ms"), ("election-timeout", "1GiB"), ("max-txn-ops", "1K")] {
            assert!(read(name, text).is_err(), "{name} {text}");
        }
    }

    #[test]
    fn kinds_refuse_what_they_are_not() {
        assert!(Value::read(Kind::Bool, "perhaps").is_err());
        assert!(Value::read(Kind::Unsigned, "-1").is_err());
        for (text, number) in [
            ("-1", -1),
            ("0x10", 16),
            ("1_000", 1000),
            ("010", 8),
            ("0", 0),
            ("+5", 5),
            ("8.589934592e+09", 8_589_934_592),
            ("2.0", 2),
        ] {
            assert_eq!(Value::read(Kind::Signed, text), Ok(Value::Number(number)), "{text}");
        }
        for text in ["", "-", "--1", "0x", "9223372036854775808", "1e-3", "1.5", "1e300", "inf", "0x-1"] {
            assert!(Value::read(Kind::Signed, text).is_err(), "{text}");
        }
        assert_eq!(Value::read(Kind::List, "a, b,,c").unwrap(), Value::List(vec!["a".into(), "b".into(), "c".into()]));
    }
}

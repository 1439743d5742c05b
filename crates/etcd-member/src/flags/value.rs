//! Reads the values of flags.

use std::time::Duration;

use kontiki_cli::goflags::duration_of;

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

/// Adds the unit to an error of [`Value::read`], if the flag takes a size.
pub fn with_unit(flag: &Flag, expected: String) -> String {
    if flag.name.ends_with("-bytes") {
        format!("{expected} (a number of bytes, without a unit: 1 GiB is 1073741824)")
    } else {
        expected
    }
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

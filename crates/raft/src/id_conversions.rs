//! Converts IDs, terms and indexes to and from numbers, and parses them from text.

use std::error::Error;
use std::fmt;
use std::str::FromStr;

use crate::types::{GroupId, Incarnation, Index, NodeId, ReadId, Term, Ticket};

/// The error returned when text cannot be parsed as an ID, a term or an index.
///
/// ```
/// use kontiki_raft::NodeId;
///
/// assert_eq!("n7".parse(), Ok(NodeId(7)));
/// assert!("seven".parse::<NodeId>().is_err());
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ParseIdError {
    kind: &'static str,
    text: String,
}

impl fmt::Display for ParseIdError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "invalid {} {:?}: expected an unsigned 64-bit number, such as 7 or 0x1f", self.kind, self.text)
    }
}

impl Error for ParseIdError {}

/// Parses digits without a sign, which `from_str_radix` alone would accept.
fn digits(text: &str, radix: u32) -> Option<u64> {
    u64::from_str_radix(text, radix).ok().filter(|_| !text.starts_with('+'))
}

fn decimal(text: &str, optional_prefix: char) -> Option<u64> {
    digits(text.strip_prefix(optional_prefix).unwrap_or(text), 10)
}

macro_rules! conversions {
    ($($(#[$doc:meta])* $name:ident, $kind:literal, $parse:expr;)*) => {$(
        impl From<u64> for $name {
            fn from(number: u64) -> $name {
                $name(number)
            }
        }

        impl From<$name> for u64 {
            fn from(id: $name) -> u64 {
                id.0
            }
        }

        impl fmt::LowerHex for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::LowerHex::fmt(&self.0, f)
            }
        }

        $(#[$doc])*
        ///
        /// A number that starts with `0x` is always hexadecimal.
        impl FromStr for $name {
            type Err = ParseIdError;

            fn from_str(text: &str) -> Result<$name, ParseIdError> {
                let parse: fn(&str) -> Option<u64> = $parse;
                let number = text.strip_prefix("0x").map_or_else(|| parse(text), |hex| digits(hex, 16));
                number.map($name).ok_or_else(|| ParseIdError { kind: $kind, text: text.to_owned() })
            }
        }
    )*};
}

conversions! {
    /// Parses a decimal number.
    Term, "term", |text| digits(text, 10);
    /// Parses a decimal number.
    Index, "log index", |text| digits(text, 10);
    /// Parses a decimal number, such as `7` or `g7`.
    GroupId, "group ID", |text| decimal(text, 'g');
    /// Parses a decimal number, such as `7` or `r7`.
    ReadId, "read ID", |text| decimal(text, 'r');
    /// Parses a decimal number, such as `7` or `t7`.
    Ticket, "ticket", |text| decimal(text, 't');
    /// Parses a hexadecimal number, as `Display` prints it: `10` is sixteen.
    Incarnation, "incarnation", |text| digits(text, 16);
    /// Parses a decimal number, such as `7` or `n7`, or a hexadecimal ID, such as `8e9e05c52164694d`.
    ///
    /// Text without letters is always decimal. `Display` prints IDs of 1000 and above in hexadecimal, so its output
    /// does not always round-trip: `NodeId(1024)` prints as `400`. To store an ID as text, format it with `{:#x}`.
    NodeId, "node ID", |text| decimal(text, 'n').or_else(|| digits(text, 16));
}

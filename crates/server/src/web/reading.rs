//! Reads JSON requests in the forms that clients really send. The message types themselves accept numbers as strings,
//! both styles of field names, enums by name or number, and unknown fields. This module adds the other forms: options
//! that are null (Python and JavaScript write unset values like that), and whole numbers written as fractions (Lua does
//! this for large ones). Such requests are rare, so they are parsed a second time, without these forms.

use serde::de::DeserializeOwned;
use serde_json::{Deserializer, Error, Value};

/// The first value in a text, and the position after it. None if there is only whitespace. If `is_eof` is true for the
/// error, the value may continue in text that has not arrived yet.
pub(crate) fn first_value<T: DeserializeOwned>(text: &[u8]) -> Option<Result<(T, usize), Error>> {
    let mut values = Deserializer::from_slice(text).into_iter::<T>();
    match values.next()? {
        Ok(value) => Some(Ok((value, values.byte_offset()))),
        Err(error) if error.is_eof() => Some(Err(error)),
        Err(error) => Some(simplified(text, error).and_then(|(text, end)| Ok((serde_json::from_slice(&text)?, end)))),
    }
}

/// Rewrites a value that the message type does not accept directly, and returns it with its end in `text`. Reading it from a
/// [`Value`] instead would compile a second deserializer for every message.
fn simplified(text: &[u8], refusal: Error) -> Result<(Vec<u8>, usize), Error> {
    let mut values = Deserializer::from_slice(text).into_iter::<Value>();
    let mut value = match values.next() {
        Some(Ok(value)) => value,
        Some(Err(error)) if error.is_eof() => return Err(error),
        Some(Err(_)) | None => return Err(refusal),
    };
    if !simplify(&mut value) {
        return Err(refusal);
    }
    Ok((serde_json::to_vec(&value)?, values.byte_offset()))
}

/// Removes null fields and converts whole numbers, at every depth (which the parser limits). Returns true if anything
/// was changed.
fn simplify(value: &mut Value) -> bool {
    match value {
        Value::Object(fields) => {
            let before = fields.len();
            fields.retain(|_, field| !field.is_null());
            let deeper = fields.values_mut().filter_map(|field| simplify(field).then_some(())).count();
            fields.len() < before || deeper > 0
        }
        // `any` would stop at the first change.
        Value::Array(values) => values.iter_mut().filter_map(|value| simplify(value).then_some(())).count() > 0,
        Value::Number(number) if number.is_f64() => match number.as_f64().and_then(whole) {
            Some(whole) => {
                *number = whole.into();
                true
            }
            None => false,
        },
        _ => false,
    }
}

/// The number as an integer, if it has no fraction. Beyond 2⁵³ a floating-point number does not identify one integer.
fn whole(number: f64) -> Option<i64> {
    const EXACT: f64 = 9_007_199_254_740_992.0;
    (number.fract() == 0.0 && number.abs() <= EXACT).then_some(number as i64)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use kontiki_api::rpc::{RangeRequest, TxnRequest, WatchRequest};

    fn read<T: DeserializeOwned>(text: &str) -> Result<T, Error> {
        first_value(text.as_bytes()).unwrap().map(|(value, _)| value)
    }

    #[test]
    fn options_that_are_null_are_as_if_left_out() {
        let plain: WatchRequest = read(r#"{"create_request":{"key":"Zm9v"}}"#).unwrap();
        let nulls =
            r#"{"create_request":{"key":"Zm9v","range_end":null,"filters":null,"comment":null},"unknown":null}"#;
        assert_eq!(read::<WatchRequest>(nulls).unwrap(), plain);
        let txn: TxnRequest =
            read(r#"{"compare":null,"success":[{"request_put":{"key":"YQ==","lease":null}}],"failure":null}"#).unwrap();
        assert_eq!((txn.compare.len(), txn.success.len()), (0, 1));
        assert!(read::<TxnRequest>(r#"{"success":[null]}"#).is_err(), "an operation that is null is none");
    }

    #[test]
    fn whole_numbers_may_be_written_as_fractions() {
        for (written, limit) in [("5.0", 5), ("1e2", 100), ("1e+14", 100_000_000_000_000), ("\"7\"", 7), ("-0.0", 0)] {
            assert_eq!(read::<RangeRequest>(&format!("{{\"limit\":{written}}}")).unwrap().limit, limit, "{written}");
        }
        for wrong in ["5.5", "1e300", "true", "\"many\"", "[5]"] {
            assert!(read::<RangeRequest>(&format!("{{\"limit\":{wrong}}}")).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_value_ends_where_it_ends() {
        let (request, end) = first_value::<RangeRequest>(br#" {"limit":null} {"limit":6}"#).unwrap().unwrap();
        assert_eq!((request.limit, end), (0, 15));
        assert!(first_value::<RangeRequest>(b" \n").is_none());
        // Both the message and the value are incomplete. Only the message type knows that null is invalid here.
        let cut = first_value::<RangeRequest>(br#"{"limit":null,"key"#).unwrap().unwrap_err();
        assert!(cut.is_eof());
    }
}

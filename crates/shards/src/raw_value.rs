//! How a raw value is stored: a byte that says whether it expires, the second in which it does, and the value.

use bytes::Bytes;
use kontiki_txn::Fault;

const LASTING: u8 = 0;
const EXPIRING: u8 = 1;
/// A value that expires in this second has expired on every clock. A compare-and-swap deletes a key by writing one.
pub const DELETED: u64 = 0;

/// A raw value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RawValue {
    pub value: Bytes,
    /// Seconds since 1970 from which on there is no value.
    pub expires: Option<u64>,
}

impl RawValue {
    pub fn encode(&self) -> Bytes {
        match self.expires {
            None => [&[LASTING], &self.value[..]].concat().into(),
            Some(second) => [&[EXPIRING], &second.to_le_bytes()[..], &self.value].concat().into(),
        }
    }

    pub fn decode(row: &Bytes) -> Result<RawValue, Fault> {
        match (row.first(), expiry(row)) {
            (Some(&LASTING), _) => Ok(RawValue { value: row.slice(1..), expires: None }),
            (_, Some(second)) => Ok(RawValue { value: row.slice(9..), expires: Some(second) }),
            (_, None) => Err(Fault("a raw value has an invalid encoding".to_owned())),
        }
    }

    /// The value of a row, unless it has expired at the second `now`.
    pub fn live(row: Option<Bytes>, now: u64) -> Result<Option<RawValue>, Fault> {
        let value = row.as_ref().map(RawValue::decode).transpose()?;
        Ok(value.filter(|value| value.expires.is_none_or(|second| now < second)))
    }
}

/// The second in which the value of a row expires.
pub fn expiry(row: &[u8]) -> Option<u64> {
    Some(u64::from_le_bytes(*row.strip_prefix(&[EXPIRING])?.first_chunk()?))
}

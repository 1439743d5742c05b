//! The services that hold the safe point of garbage collection back.
//!
//! The entry of a service is a setting of placement. Its value is the safe point of the service and the second at which
//! the entry expires, in decimal and with a space between them.

use bytes::Bytes;
use kontiki_shards::{Setting, Span};
use kontiki_txn::Timestamp;

const PREFIX: &str = "/kontiki/service-safe-points/";
/// The key after all that begin with the prefix.
const PREFIX_END: &str = "/kontiki/service-safe-points0";
/// The service that raises the safe point. Its entry is an announcement, and holds nothing back.
pub(crate) const COLLECTOR: &[u8] = b"gc_worker";

/// The entry of a service.
pub(crate) struct Hold {
    pub(crate) service: Bytes,
    pub(crate) safe_point: Timestamp,
    pub(crate) expires: i64,
}

impl Hold {
    pub(crate) fn read(setting: &Setting) -> Option<Hold> {
        let (safe_point, expires) = str::from_utf8(&setting.value).ok()?.split_once(' ')?;
        let service = Bytes::copy_from_slice(setting.key.strip_prefix(PREFIX.as_bytes())?);
        Some(Hold { service, safe_point: Timestamp(safe_point.parse().ok()?), expires: expires.parse().ok()? })
    }

    pub(crate) fn is_live(&self, now: Timestamp) -> bool {
        self.expires >= seconds(now)
    }
}

pub(crate) fn key(service: &[u8]) -> Bytes {
    [PREFIX.as_bytes(), service].concat().into()
}

pub(crate) fn seconds(timestamp: Timestamp) -> i64 {
    (timestamp.physical() / 1000) as i64
}

/// The keys of all entries.
#[must_use]
pub fn span() -> Span {
    Span::new(PREFIX, PREFIX_END)
}

/// The highest safe point up to `wanted` that these entries allow at the timestamp `now`.
#[must_use]
pub fn allowed(entries: &[Setting], wanted: Timestamp, now: Timestamp) -> Timestamp {
    let holds = entries.iter().filter_map(Hold::read).filter(|hold| hold.is_live(now) && hold.service != COLLECTOR);
    holds.map(|hold| hold.safe_point).fold(wanted, Timestamp::min)
}

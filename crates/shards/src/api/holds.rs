//! What holds garbage collection back, and how far it may come.
//!
//! The entry of a service is a setting of placement. Its value is the safe point of the service and the second at which
//! the entry expires, in decimal and with a space between them.

use bytes::Bytes;
use kontiki_txn::Timestamp;

use crate::api::response::Setting;
use crate::api::scope::Scope;
use crate::api::span::Span;

const PREFIX: &str = "/kontiki/service-safe-points/";
/// The key after all that begin with the prefix.
const PREFIX_END: &str = "/kontiki/service-safe-points0";

/// The entries that hold only one keyspace have its number and a slash after this.
const SCOPED_PREFIX: &str = "/kontiki/scoped-holds/";

/// The entry of a service that still needs old versions, such as a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hold {
    /// The name of the service.
    pub service: Bytes,
    /// The safe point does not pass this timestamp.
    pub safe_point: Timestamp,
    /// The last second in which that holds, counted as in timestamps.
    pub expires: i64,
}

/// The state of garbage collection.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SafePoints {
    /// The timestamp at which the entries were judged.
    pub now: Timestamp,
    /// Versions that were replaced before this timestamp may be gone.
    pub collected: Timestamp,
    /// A collection may go this far, so no service can hold anything before it. PD calls it the transaction safe point.
    pub announced: Timestamp,
    /// How far a collection may go for every one of these keys. It is earlier than `announced` if a keyspace among them is ahead.
    pub announced_for_all: Timestamp,
    /// The entries that have not expired.
    pub holds: Vec<Hold>,
}

impl Hold {
    /// The service that raises the safe point. Its entry keeps new services from asking for less, and holds nothing back.
    pub const COLLECTOR: &[u8] = b"gc_worker";

    /// The keys of all entries.
    #[must_use]
    pub fn span() -> Span {
        Span::new(PREFIX, PREFIX_END)
    }

    /// The keys of the entries that hold only some keys.
    #[must_use]
    pub fn scoped_span() -> Span {
        Span::with_prefix(SCOPED_PREFIX.as_bytes())
    }

    /// The entry in a setting, if it is one.
    #[must_use]
    pub fn read(setting: &Setting) -> Option<Hold> {
        Hold::read_scoped(setting).filter(|(scope, _)| *scope == Scope::All).map(|(_, hold)| hold)
    }

    /// The same, also for an entry that holds only some keys.
    #[must_use]
    pub fn read_scoped(setting: &Setting) -> Option<(Scope, Hold)> {
        let (scope, service) = match setting.key.strip_prefix(SCOPED_PREFIX.as_bytes()) {
            Some(rest) => {
                let (scope, service) = rest.split_at(rest.iter().position(|byte| *byte == b'/')?);
                (Scope::read(str::from_utf8(scope).ok()?)?, &service[1..])
            }
            None => (Scope::All, setting.key.strip_prefix(PREFIX.as_bytes())?),
        };
        let (safe_point, expires) = str::from_utf8(&setting.value).ok()?.split_once(' ')?;
        let (safe_point, expires) = (Timestamp(safe_point.parse().ok()?), expires.parse().ok()?);
        Some((scope, Hold { service: Bytes::copy_from_slice(service), safe_point, expires }))
    }

    /// The seconds that it still holds. Negative if it has expired.
    #[must_use]
    pub fn seconds_left(&self, now: Timestamp) -> i64 {
        self.expires.saturating_sub(seconds(now))
    }

    /// True if it keeps the safe point from reaching `wanted`.
    #[must_use]
    pub fn blocks(&self, wanted: Timestamp, now: Timestamp) -> bool {
        self.safe_point < wanted && self.seconds_left(now) >= 0 && self.service != Hold::COLLECTOR
    }

    pub(crate) fn new(service: Bytes, safe_point: Timestamp, ttl: i64, now: Timestamp) -> Hold {
        Hold { service, safe_point, expires: seconds(now).saturating_add(ttl) }
    }

    pub(crate) fn key(scope: Scope, service: &[u8]) -> Bytes {
        let prefix = if scope == Scope::All { PREFIX.to_owned() } else { format!("{SCOPED_PREFIX}{scope}/") };
        [prefix.as_bytes(), service].concat().into()
    }

    pub(crate) fn value(&self) -> Bytes {
        format!("{} {}", self.safe_point, self.expires).into()
    }
}

impl SafePoints {
    /// The lowest entry that keeps the safe point from reaching `wanted`.
    #[must_use]
    pub fn blocker(&self, wanted: Timestamp) -> Option<&Hold> {
        self.holds.iter().filter(|hold| hold.blocks(wanted, self.now)).min_by_key(|hold| hold.safe_point)
    }

    /// The highest safe point up to `wanted` that the services allow.
    #[must_use]
    pub fn allowed(&self, wanted: Timestamp) -> Timestamp {
        self.blocker(wanted).map_or(wanted, |hold| hold.safe_point)
    }

    /// The lowest entry, and so the least that a service can ask for. The collector always has one, and none is before
    /// what was announced.
    #[must_use]
    pub fn lowest(&self) -> Hold {
        let own = self.holds.iter().find(|hold| hold.service == Hold::COLLECTOR);
        let safe_point = own.map_or(self.announced, |own| own.safe_point);
        let collector = Hold { service: Hold::COLLECTOR.into(), safe_point, expires: i64::MAX };
        let lowest = self.blocker(safe_point).cloned().unwrap_or(collector);
        Hold { safe_point: lowest.safe_point.max(self.announced), ..lowest }
    }
}

fn seconds(timestamp: Timestamp) -> i64 {
    (timestamp.physical() / 1000).cast_signed()
}

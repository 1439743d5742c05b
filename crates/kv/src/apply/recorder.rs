//! What applying a command produces apart from the new state: events for watchers, and a response for the client. Both
//! are limited in size, however much the command changes.

use bytes::Bytes;

use crate::memory::range_tombstone::RangeTombstone;
use crate::read::budget::Budget;
use crate::request::{Event, EventKind, KeyValue};

/// The memory that the response to a transaction may take, or the values that a deletion returns. A larger response is
/// replaced by the error `AnswerTooLarge`. The writes are done all the same, as in etcd when a response is too large to
/// be sent.
pub const ANSWER_BYTES_MAX: usize = if cfg!(test) { 1 << 20 } else { 64 << 20 };

/// The events of a command have the previous values until these take this much memory. Later events come without them,
/// and whoever needs them reads history.
pub const PREVIOUS_BYTES_MAX: usize = if cfg!(test) { 1 << 16 } else { 64 << 20 };

/// What the digest needs of the version that an event replaces. All zeros if there is none.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Replaced {
    create_revision: i64,
    mod_revision: i64,
    version: i64,
    lease: i64,
}

impl Replaced {
    fn of(&KeyValue { create_revision, mod_revision, version, lease, .. }: &KeyValue) -> Replaced {
        Replaced { create_revision, mod_revision, version, lease }
    }

    /// The version without its value.
    pub(crate) fn key_value(self, key: &Bytes) -> Option<KeyValue> {
        let Replaced { create_revision, mod_revision, version, lease } = self;
        (version > 0).then(|| KeyValue {
            key: key.clone(),
            create_revision,
            mod_revision,
            version,
            lease,
            value: Bytes::new(),
        })
    }
}

/// The events and the response of a command that is being applied.
#[derive(Debug)]
pub(crate) struct Recorder {
    /// The first events, up to `events_max`.
    pub events: Vec<Event>,
    events_max: usize,
    /// The number of events, from the first one on, that show previous values.
    pub shown: usize,
    /// One for each version that is written after these, whether it has an event or not.
    pub replaced: Vec<Replaced>,
    /// The deletions that have written no versions. Neither they nor later changes have events.
    pub range_tombstones: Vec<RangeTombstone>,
    /// The positions of shown events whose previous value was not read.
    pub left_out: Vec<usize>,
    previous_bytes: usize,
    pub response: Budget,
}

impl Recorder {
    /// Starts empty. If no client awaits the response, there is no room for its large parts.
    pub(crate) fn new(awaited: bool) -> Recorder {
        Recorder {
            events: Vec::new(),
            events_max: usize::MAX,
            shown: 0,
            replaced: Vec::new(),
            range_tombstones: Vec::new(),
            left_out: Vec::new(),
            previous_bytes: 0,
            response: Budget::of(if awaited { ANSWER_BYTES_MAX } else { 0 }),
        }
    }

    /// The same recorder, which keeps no more than this many events.
    pub(crate) fn limited(self, events_max: usize) -> Recorder {
        Recorder { events_max, ..self }
    }

    /// True if the next event shows its previous value. Once this is false, it stays so.
    pub(crate) fn shows_next(&self) -> bool {
        self.previous_bytes <= PREVIOUS_BYTES_MAX && self.events.len() < self.events_max
    }

    /// Adds the deletions of a range tombstone.
    pub(crate) fn range_tombstone(&mut self, tombstone: RangeTombstone) {
        self.events_max = self.events.len();
        self.range_tombstones.push(tombstone);
    }

    /// The number of changes, with or without events.
    pub(crate) fn changes(&self) -> u64 {
        let in_ranges: u64 = self.range_tombstones.iter().map(|tombstone| u64::from(tombstone.count)).sum();
        (self.shown + self.replaced.len()) as u64 + in_ranges
    }

    /// Adds an event, with the previous value as long as there is room for it.
    pub(crate) fn event(&mut self, kind: EventKind, kv: KeyValue, previous: Option<KeyValue>) {
        if self.shows_next() {
            self.previous_bytes += previous.as_ref().map_or(0, |previous| previous.value.len());
            self.shown += 1;
            return self.events.push(Event { kind, kv, prev_kv: previous });
        }
        self.replaced.push(previous.as_ref().map(Replaced::of).unwrap_or_default());
        if self.events.len() < self.events_max {
            self.events.push(Event { kind, kv, prev_kv: None });
        }
    }
}

//! What a store asks the leader of a group, without an entry in the log.

use kontiki_txn::{Timestamp, Wait};
use serde::{Deserialize, Serialize};

use crate::api::{RangeId, Span, StoreId, StoreLoad};
use crate::clocks::{Reading, Report};
use crate::incarnations::Mark;

/// A question for the leader.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Question {
    /// For a range: a follower wants to read these keys at a timestamp.
    Read(Timestamp, Vec<Span>),
    /// For placement: so many timestamps.
    Timestamps(u32),
    /// For placement: a store is alive.
    Heartbeat(StoreId, StoreLoad),
    /// For placement: a transaction wants to wait, up to so many milliseconds.
    Wait(Wait, u64),
    /// For placement: it waits no more.
    WaitEnded(Wait),
    /// For placement: the clock and the mark of a store. A leader of an earlier release gives no answer.
    Compare(StoreId, Reading, Mark),
    /// For placement: the state of a store's disk. A leader of an earlier release gives no answer.
    Health(StoreId, Health),
    /// For a range: the rows of a store after the entry with this index have this digest.
    Digest { store: StoreId, index: u64, digest: u64 },
}

/// The answer of the leader.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Answer {
    /// There is nothing to say.
    Done,
    /// The read may go on if `clear` is true. Otherwise a commit that it must see is under way.
    Read { term: u64, version: u64, clear: bool },
    /// The last of the timestamps, unless the limit is too low. The asker should raise the limit if one is named.
    Timestamps { term: u64, last: Option<Timestamp>, limit: Option<Timestamp> },
    /// The last reports of all stores.
    Heard(Vec<Heard>),
    /// Waiting would close this circle.
    Deadlock(Vec<Wait>),
    /// The clocks and the newest marks of all stores.
    Compared(Vec<Report>, Vec<(StoreId, Mark)>),
    /// The last such reports of all stores.
    Healths(Vec<(StoreId, Health)>),
    /// The digests that were reported for that entry so far.
    Digests(Vec<(StoreId, u64)>),
}

/// The state of a store's disk.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Health {
    /// The available bytes and the capacity, if they are known.
    pub space: Option<(u64, u64)>,
    pub is_full: bool,
    /// How far compaction is behind, from 0 to 100.
    pub pressure: u8,
    /// The ranges with damaged rows.
    pub damaged: Ranges,
    /// The ranges of which the store has no state, or is about to give it up.
    pub empty: Ranges,
}

/// Some ranges. If they are too many for a report, they count as all.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Ranges {
    Some(Vec<RangeId>),
    All,
}

impl Default for Ranges {
    fn default() -> Ranges {
        Ranges::Some(Vec::new())
    }
}

impl Ranges {
    const LISTED_MAX: usize = 1_000;

    pub fn of(ranges: impl Iterator<Item = RangeId>) -> Ranges {
        let listed: Vec<RangeId> = ranges.take(Ranges::LISTED_MAX + 1).collect();
        if listed.len() > Ranges::LISTED_MAX { Ranges::All } else { Ranges::Some(listed) }
    }

    pub fn contains(&self, range: RangeId) -> bool {
        match self {
            Ranges::Some(listed) => listed.contains(&range),
            Ranges::All => true,
        }
    }
}

/// The last report of a store.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Heard {
    pub store: StoreId,
    pub silent_ms: u64,
    pub load: StoreLoad,
}

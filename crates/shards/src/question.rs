//! What a store asks the leader of a group, without an entry in the log.

use kontiki_txn::{Timestamp, Wait};
use serde::{Deserialize, Serialize};

use crate::api::{Span, StoreId, StoreLoad};
use crate::clocks::{Reading, Report};
use crate::lives::Mark;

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
}

/// The last report of a store.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Heard {
    pub store: StoreId,
    pub silent_ms: u64,
    pub load: StoreLoad,
}

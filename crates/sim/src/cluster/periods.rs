//! The periods in which groups were not able to work.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use kontiki_raft::GroupId;

/// The times at which groups were not able to work.
#[derive(Debug, Default)]
pub(super) struct Service {
    pub looked: Duration,
    pub out_of_service: Periods,
    pub leader_behind: Periods,
}

/// The periods in which something was true of a group.
#[derive(Debug, Default)]
pub(super) struct Periods {
    /// For each group of which it is true now, since when.
    pub since: BTreeMap<GroupId, Duration>,
    pub over: BTreeMap<GroupId, Vec<Range<Duration>>>,
}

impl Periods {
    /// Takes note whether it is true now. A period begins with the check before.
    pub fn note(&mut self, group: GroupId, is_true: bool, before: Duration, now: Duration) {
        if is_true {
            self.since.entry(group).or_insert(before);
        } else if let Some(since) = self.since.remove(&group) {
            self.over.entry(group).or_default().push(since..now);
        }
    }

    /// All periods so far, in order.
    pub fn of(&self, group: GroupId) -> Vec<Range<Duration>> {
        let now = self.since.get(&group).map(|since| *since..Duration::MAX);
        self.over.get(&group).into_iter().flatten().cloned().chain(now).collect()
    }
}

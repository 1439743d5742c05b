//! The clocks from which leaders stamp entries, and the deadlines at which they must append one.
//!
//! A node has one timer for all its groups, so a group with a distant deadline can quiesce.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kontiki_raft::GroupId;
use kontiki_world::{Clock, before};
use tokio::sync::Notify;

use crate::time::Timestamp;
use crate::waiting::lock;

/// A group's time that is ahead of the wall clock runs slower by one part in this many, until the two agree again.
const SLEW: u32 = 100;
/// A distant deadline is looked at again after this time, because the wall clock may have been set.
const SLEEP_MAX: Duration = Duration::from_secs(60);

pub struct Timers {
    clock: Arc<dyn Clock>,
    table: Mutex<Table>,
    /// Wakes the timer's task.
    pub changed: Notify,
}

/// How this node watches the deadline of a group.
pub enum Role {
    Leader {
        retry_after: Duration,
    },
    /// A leader whose state machine hangs does not know the deadline, so a follower steps in after this time.
    Follower {
        patience: Duration,
    },
}

#[derive(Default)]
struct Table {
    groups: BTreeMap<GroupId, Timer>,
    /// The alarm of each group that has one.
    alarms: BTreeSet<(Duration, GroupId)>,
}

#[derive(Default)]
struct Timer {
    /// The group's time when the monotonic clock showed `anchored_at`.
    anchor: Timestamp,
    anchored_at: Duration,
    deadline: Option<Timestamp>,
    /// When to look at the deadline, by the monotonic clock.
    alarm: Option<Duration>,
}

impl Timer {
    /// The group's time, which is at least `known`. It keeps running if the wall clock is behind. If it stood still,
    /// no lease would expire for as long as an earlier leader's clock had been ahead.
    fn advance(&mut self, known: Timestamp, now: Duration) -> Timestamp {
        let elapsed = now.saturating_sub(self.anchored_at);
        let projected = self.anchor + (elapsed - elapsed / SLEW);
        if known > projected {
            self.anchor = known;
            self.anchored_at = now;
        }
        known.max(projected)
    }
}

impl Table {
    fn set_alarm(&mut self, group: GroupId, alarm: Option<Duration>) {
        let Some(timer) = self.groups.get_mut(&group) else { return };
        if let Some(former) = std::mem::replace(&mut timer.alarm, alarm) {
            self.alarms.remove(&(former, group));
        }
        self.alarms.extend(alarm.map(|at| (at, group)));
    }
}

impl Timers {
    pub fn new(clock: Arc<dyn Clock>) -> Timers {
        Timers { clock, table: Mutex::default(), changed: Notify::new() }
    }

    fn wall_clock(&self) -> Timestamp {
        Timestamp::from_millis(self.clock.time_of_day_ms())
    }

    /// The time for an entry that this leader appends now.
    pub fn stamp(&self, group: GroupId) -> Timestamp {
        lock(&self.table).groups.entry(group).or_default().advance(self.wall_clock(), self.clock.now())
    }

    /// A group's state has reached `time`, and its state machine wants to be called at `deadline`.
    pub fn observe(&self, group: GroupId, time: Timestamp, deadline: Option<Timestamp>) {
        let now = self.clock.now();
        let mut table = lock(&self.table);
        let timer = table.groups.entry(group).or_default();
        let time = timer.advance(time, now);
        if timer.deadline == deadline && timer.alarm.is_some() == deadline.is_some() {
            return;
        }
        timer.deadline = deadline;
        let alarm = deadline.map(|deadline| now + deadline.duration_since(time.max(self.wall_clock())).min(SLEEP_MAX));
        let is_first = alarm.is_some_and(|at| table.alarms.first().is_none_or(|(first, _)| at < *first));
        table.set_alarm(group, alarm);
        if is_first {
            self.changed.notify_one();
        }
    }

    pub fn remove(&self, group: GroupId) {
        let mut table = lock(&self.table);
        table.set_alarm(group, None);
        table.groups.remove(&group);
    }

    /// Waits until the first alarm is due or has changed.
    pub async fn wait(&self) {
        let first = lock(&self.table).alarms.first().map(|(at, _)| *at);
        match first {
            Some(at) => _ = before(&*self.clock, at, self.changed.notified()).await,
            None => self.changed.notified().await,
        }
    }

    /// Returns a group that needs a tick, and does so again later unless its deadline changes. A group without a role
    /// is ignored until its next [observation](Timers::observe).
    pub fn next_due(&self, role_in: impl Fn(GroupId) -> Option<Role>) -> Option<GroupId> {
        let now = self.clock.now();
        let mut table = lock(&self.table);
        while let Some(&(_, group)) = table.alarms.first().filter(|(at, _)| *at <= now) {
            let Some(role) = role_in(group) else {
                table.set_alarm(group, None);
                continue;
            };
            let timer = table.groups.get_mut(&group).expect("an alarm belongs to a timer");
            let deadline = timer.deadline.expect("an alarm has a deadline");
            let time = match role {
                Role::Leader { .. } => timer.advance(self.wall_clock(), now),
                // Its own wall clock may be ahead of the leader's.
                Role::Follower { patience } => timer.advance(Timestamp::default(), now) - patience,
            };
            let (Role::Leader { retry_after: retry } | Role::Follower { patience: retry }) = role;
            let remaining = deadline.duration_since(time);
            if remaining.is_zero() {
                table.set_alarm(group, Some(now + retry));
                return Some(group);
            }
            table.set_alarm(group, Some(now + remaining.min(SLEEP_MAX)));
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_keeps_running_behind_a_fast_leader_and_returns_to_the_wall_clock() {
        let at = |seconds: u64| Timestamp::from_millis(seconds * 1_000);
        let mut timer = Timer::default();
        timer.advance(at(5_060), Duration::ZERO);
        assert_eq!(timer.advance(at(5_100), Duration::from_secs(100)), at(5_159));
        assert_eq!(timer.advance(at(12_000), Duration::from_secs(7_000)), at(12_000));
    }
}

//! The clocks from which leaders stamp entries, and the deadlines at which they must append one.
//!
//! A node has one timer for all its groups, so a group with a distant deadline can quiesce.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kontiki_engine::level::Levels;
use kontiki_raft::GroupId;
use kontiki_sync::Mutex;
use kontiki_world::{Clock, before};
use tokio::sync::Notify;

use crate::checked_clock::CheckedClock;
use crate::time::Timestamp;

/// A group's time that is ahead of the wall clock runs slower by one part in this many, until the two agree again.
const SLEW: u32 = 100;
/// A distant deadline is looked at again after this time, because the wall clock may have been set.
const SLEEP_MAX: Duration = Duration::from_secs(60);
/// When thousands of deadlines pass together, more ticks than this would crowd out heartbeats and commands.
const TICKS_IN_FLIGHT_MAX: usize = 256;
/// The wait for an unanswered tick doubles at most this often.
const DOUBLINGS_MAX: u32 = 4;
/// The pause before the next tick if an entry was applied, but the state machine has kept its deadline.
const TICK_AGAIN: Duration = Duration::from_millis(100);

pub struct Timers {
    clock: Arc<dyn Clock>,
    pub wall: CheckedClock,
    table: Mutex<Table>,
    /// Wakes the timer's task.
    pub changed: Notify,
}

/// How this node watches the deadline of a group.
pub enum Role {
    Leader,
    /// A leader whose state machine hangs does not know the deadline, so a follower steps in when it is overdue.
    Follower,
}

#[derive(Default)]
struct Table {
    groups: BTreeMap<GroupId, Timer>,
    /// The alarm of each group that has one.
    alarms: BTreeSet<(Duration, GroupId)>,
    /// The groups that wait for a tick, with the time at which it counts as lost.
    in_flight: BTreeMap<GroupId, Duration>,
}

#[derive(Default)]
struct Timer {
    /// The group's time when the monotonic clock showed `anchored_at`.
    anchor: Timestamp,
    anchored_at: Duration,
    deadline: Option<Timestamp>,
    /// When to look at the deadline, by the monotonic clock.
    alarm: Option<Duration>,
    /// The number of ticks since the state last changed.
    unanswered: u32,
}

impl Timer {
    /// The group's time according to its applied entries. It keeps running if the wall clock is behind. If it stood
    /// still, no lease would expire for as long as an earlier leader's clock had been ahead.
    fn projected(&self, now: Duration) -> Timestamp {
        let elapsed = now.saturating_sub(self.anchored_at);
        self.anchor + (elapsed - elapsed / SLEW)
    }

    /// Only applied entries move the anchor. A wrong wall clock whose entries were never committed leaves no trace.
    fn advance(&mut self, applied: Timestamp, now: Duration) {
        if applied > self.projected(now) {
            self.anchor = applied;
            self.anchored_at = now;
        }
    }
}

impl Table {
    fn is_saturated(&self) -> bool {
        self.in_flight.len() >= TICKS_IN_FLIGHT_MAX
    }

    fn next_look(&self) -> Option<Duration> {
        if self.is_saturated() {
            self.in_flight.values().min().copied()
        } else {
            self.alarms.first().map(|(at, _)| *at)
        }
    }

    fn set_alarm(&mut self, group: GroupId, alarm: Option<Duration>) {
        let Some(timer) = self.groups.get_mut(&group) else { return };
        if let Some(former) = std::mem::replace(&mut timer.alarm, alarm) {
            self.alarms.remove(&(former, group));
        }
        self.alarms.extend(alarm.map(|at| (at, group)));
    }
}

impl Timers {
    pub fn new(clock: Arc<dyn Clock>, levels: Levels) -> Timers {
        Timers {
            wall: CheckedClock::new(Arc::clone(&clock), levels),
            clock,
            table: Mutex::default(),
            changed: Notify::new(),
        }
    }

    fn wall_clock(&self) -> Timestamp {
        Timestamp::from_millis(self.wall.time_of_day_ms())
    }

    /// The time for an entry that this leader appends now.
    pub fn stamp(&self, group: GroupId) -> Timestamp {
        let projected = self.table.lock().groups.get(&group).map(|timer| timer.projected(self.clock.now()));
        self.wall_clock().max(projected.unwrap_or_default())
    }

    /// A group's state has reached `time`, and its state machine wants to be called at `deadline`.
    pub fn observe(&self, group: GroupId, time: Timestamp, deadline: Option<Timestamp>) {
        let needs_timer = deadline.is_some() || time > self.wall_clock();
        let mut table = self.table.lock();
        // Most groups have no deadline and follow the wall clock. They stay out of the table, which keeps it fast.
        if !needs_timer && !table.groups.contains_key(&group) {
            return;
        }
        let now = self.clock.now();
        if table.in_flight.remove(&group).is_some() {
            self.changed.notify_one();
        }
        let timer = table.groups.entry(group).or_default();
        timer.advance(time, now);
        let was_ticked = std::mem::take(&mut timer.unanswered) > 0;
        let is_same = timer.deadline == deadline;
        if is_same && !was_ticked && timer.alarm.is_some() == deadline.is_some() {
            return;
        }
        timer.deadline = deadline;
        let time = timer.projected(now).max(self.wall_clock());
        let least = if is_same && was_ticked { TICK_AGAIN } else { Duration::ZERO };
        let alarm = deadline.map(|deadline| now + deadline.duration_since(time).clamp(least, SLEEP_MAX));
        let is_first = alarm.is_some_and(|at| table.alarms.first().is_none_or(|(first, _)| at < *first));
        table.set_alarm(group, alarm);
        if is_first {
            self.changed.notify_one();
        }
    }

    pub fn remove(&self, group: GroupId) {
        let mut table = self.table.lock();
        table.set_alarm(group, None);
        table.groups.remove(&group);
    }

    /// Waits until the first alarm is due or has changed.
    pub async fn wait(&self) {
        let first = self.table.lock().next_look();
        match first {
            Some(at) => _ = before(&*self.clock, at, self.changed.notified()).await,
            None => self.changed.notified().await,
        }
    }

    /// Returns a group that needs a tick, and does so again later unless its deadline changes. A group without a role
    /// is ignored until its next [observation](Timers::observe). A tick counts as lost after `timeout`.
    pub fn next_due(&self, timeout: Duration, role_in: impl Fn(GroupId) -> Option<Role>) -> Option<GroupId> {
        let now = self.clock.now();
        let mut table = self.table.lock();
        if table.is_saturated() {
            table.in_flight.retain(|_, lost_at| *lost_at > now);
        }
        if table.is_saturated() {
            return None;
        }
        while let Some(&(_, group)) = table.alarms.first().filter(|(at, _)| *at <= now) {
            let Some(role) = role_in(group) else {
                table.set_alarm(group, None);
                continue;
            };
            let timer = table.groups.get_mut(&group).expect("an alarm belongs to a timer");
            let deadline = timer.deadline.expect("an alarm has a deadline");
            let time = match role {
                Role::Leader => timer.projected(now).max(self.wall_clock()),
                // Its own wall clock may be ahead of the leader's.
                Role::Follower => timer.projected(now) - 2 * timeout,
            };
            let remaining = deadline.duration_since(time);
            if remaining.is_zero() {
                let retry = timeout * (1 << timer.unanswered);
                timer.unanswered = (timer.unanswered + 1).min(DOUBLINGS_MAX);
                table.set_alarm(group, Some(now + retry));
                table.in_flight.insert(group, now + timeout);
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
        assert_eq!(timer.projected(Duration::from_secs(100)), at(5_159));
        assert!(timer.projected(Duration::from_secs(7_000)) < at(12_000));
    }

    #[test]
    fn a_flood_of_deadlines_gets_its_ticks_in_turn() {
        let timers =
            Timers::new(Arc::new(kontiki_world::RealClock::default()), crate::versions::Versions::for_test().levels);
        let past = Timestamp::from_millis(1);
        for group in (0..1_000).map(GroupId) {
            timers.observe(group, past, Some(past));
        }
        let due = || std::iter::from_fn(|| timers.next_due(SLEEP_MAX, |_| Some(Role::Leader))).count();
        assert_eq!(due(), TICKS_IN_FLIGHT_MAX);
        timers.observe(GroupId(0), past, None);
        assert_eq!(due(), 1);
    }
}

//! Follow-up events: a restart or a power cut shortly after a fault has actually hit.
//!
//! Code that mishandles an error often leaves a state that is wrong only on the disk, and the next checkpoint overwrites it.
//! Two independent faults of a script almost never fall into that window. So the cluster notices when a disk operation fails or
//! a process is killed, and draws a second event for that member. Each member has its own stream of random numbers for this.

use std::time::Duration;

use super::sequences::{self, Cause, FollowUp, FollowUps, Watched};
use super::{Cluster, Scheduled};
use crate::observation::Violation;
use crate::random::{purpose, stream};
use crate::script::Target;
use crate::subject::Subject;
use crate::swarm::Dice;

/// The share of seeds that have follow-up events. In the others a process lives on with the effects of a fault.
const SEEDS_PERCENT: u64 = 80;
/// The share of faults that get a follow-up event in these seeds.
const FAULTS_PERCENT: u64 = 70;
/// After a sequence of events, a member has none for this long, so that a lasting fault does not keep it down.
const RESPITE: Duration = Duration::from_millis(500);

impl<S: Subject> Cluster<S> {
    /// From now on, a disk fault that hits and a killed process may be followed shortly by a second event: a restart, a power
    /// cut, or both. The seed decides, and some seeds have none. [`Cluster::stop_script`] ends this.
    pub fn enable_follow_ups(&mut self) {
        let seed = self.plan.seed;
        if !Dice(&mut stream(seed, purpose::FOLLOW_UPS, 0)).percent(SEEDS_PERCENT) {
            return;
        }
        let watched = self.members.iter().map(|member| Watched {
            random: stream(seed, purpose::FOLLOW_UPS, member.id.0),
            busy_until: Duration::ZERO,
            syncs_failed: member.disk.syncs_failed(),
        });
        self.follow_ups = Some(FollowUps(watched.collect()));
    }

    fn watched(&mut self, place: usize) -> Option<&mut Watched> {
        self.follow_ups.as_mut().map(|FollowUps(members)| &mut members[place])
    }

    /// Draws what follows if a fault has hit the disk of a member since the last call.
    pub(super) fn follow_disk_fault(&mut self, place: usize) {
        let Some(FollowUps(members)) = &mut self.follow_ups else { return };
        let member = &self.members[place];
        let syncs_failed = member.disk.syncs_failed();
        let has_failed_sync = std::mem::replace(&mut members[place].syncs_failed, syncs_failed) < syncs_failed;
        let cause = member.faulty.take_hit().map(Cause::of).or(has_failed_sync.then_some(Cause::WriteError));
        if let Some(cause) = cause {
            self.maybe_follow(place, cause);
        }
    }

    /// Kills a process, and draws what follows.
    pub(super) fn kill_and_follow(&mut self, place: usize) -> Result<(), Violation> {
        if self.members[place].process.is_some() {
            self.maybe_follow(place, Cause::Kill);
        }
        self.kill(place)
    }

    /// A power cut that was set to occur between two changes of a disk sometimes kills only the process there. The next process
    /// sees the unfinished work in the page cache, and the power fails later. True if that has happened.
    pub(super) fn kill_instead_of_power_cut(&mut self, place: usize) -> Result<bool, Violation> {
        let member = &self.members[place];
        let is_in_work = member.process.is_some() && member.disk.has_lost_power() && !member.struck;
        if !is_in_work || !self.watched(place).is_some_and(|watched| watched.random.one_in(3)) {
            return Ok(false);
        }
        // The disk refuses changes until the process is gone, so that its destructors cannot tidy up.
        self.kill(place)?;
        self.members[place].disk.keep_power();
        self.marks.lock().reach("follow-up: killed between two changes");
        self.follow(place, Cause::Kill);
        Ok(true)
    }

    /// Decides whether a disk that has become full stays so when its member deletes files or gives up a reserve.
    pub(super) fn choose_fate_of_freed_space(&mut self, place: usize) {
        let stays_full = self.watched(place).is_some_and(|watched| !watched.random.one_in(3));
        self.members[place].faulty.withhold_freed_space(stays_full);
    }

    fn maybe_follow(&mut self, place: usize, cause: Cause) {
        let now = self.now;
        let Some(watched) = self.watched(place).filter(|watched| now >= watched.busy_until) else { return };
        if Dice(&mut watched.random).percent(FAULTS_PERCENT) {
            self.follow(place, cause);
        } else {
            watched.busy_until = now + RESPITE;
        }
    }

    fn follow(&mut self, place: usize, cause: Cause) {
        let member = Target::Member(self.members[place].id.0);
        let now = self.now;
        let Some(watched) = self.watched(place) else { return };
        let events = sequences::draw(cause, member, &mut watched.random, now);
        watched.busy_until = events.last().map_or(now, |(at, _)| *at) + RESPITE;
        for (at, event) in events {
            self.schedule(at, Scheduled::FollowUp(Box::new(event)));
        }
    }

    /// Carries out an event that is due, unless the faults have ended.
    pub(super) fn follow_up(&mut self, event: &FollowUp) -> Result<(), Violation> {
        if self.follow_ups.is_none() {
            return Ok(());
        }
        self.trace.say(self.now, None, "follow-up", &event.action.to_string());
        if let Some(mark) = event.mark {
            self.marks.lock().reach(mark);
        }
        self.carry_out(&event.action)
    }
}

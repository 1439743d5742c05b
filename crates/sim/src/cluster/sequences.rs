//! Draws the sequence of restarts and power cuts that follows a fault. `follow_ups.rs` decides when, and carries it out.

use std::time::Duration;

use kontiki_world::{Damage, Hit, Operation, Random};

use crate::script::{Action, DiskFault, Target};
use crate::swarm::Dice;

/// The first of the two events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    ReadError,
    WriteError,
    DirectoryError,
    FullDisk,
    Kill,
}

impl Cause {
    pub(super) fn of(hit: Hit) -> Cause {
        match hit.operation {
            _ if hit.damage == Damage::Full => Cause::FullDisk,
            Operation::Open | Operation::Read => Cause::ReadError,
            Operation::Write | Operation::Sync | Operation::Resize => Cause::WriteError,
            Operation::Rename | Operation::Remove | Operation::SyncDir => Cause::DirectoryError,
        }
    }

    fn mark_of_restart(self) -> Option<&'static str> {
        match self {
            Cause::ReadError => Some("follow-up: restart after read error"),
            Cause::WriteError => Some("follow-up: restart after write error"),
            Cause::DirectoryError => Some("follow-up: restart after directory error"),
            Cause::FullDisk | Cause::Kill => None,
        }
    }

    fn mark_of_power_cut(self) -> Option<&'static str> {
        match self {
            Cause::ReadError => None,
            Cause::WriteError => Some("follow-up: power cut after write error"),
            Cause::DirectoryError => Some("follow-up: power cut after directory error"),
            Cause::FullDisk => Some("follow-up: power cut after full disk"),
            Cause::Kill => Some("follow-up: power cut after kill"),
        }
    }
}

/// An event that is scheduled.
pub(super) struct FollowUp {
    pub(super) action: Action,
    /// The mark that is reached when it takes place.
    pub(super) mark: Option<&'static str>,
}

/// The state of all members, by their places.
pub(super) struct FollowUps(pub(super) Vec<Watched>);

pub(super) struct Watched {
    pub(super) random: Random,
    /// No further sequence begins before this time.
    pub(super) busy_until: Duration,
    /// The number of failed syncs of its disk that have been noticed.
    pub(super) syncs_failed: u64,
}

/// The events that follow one fault.
struct Sequence<'a> {
    cause: Cause,
    member: Target,
    dice: Dice<'a>,
    /// The time of the last event.
    at: Duration,
    events: Vec<(Duration, FollowUp)>,
}

/// Draws the events that follow a fault at `now`, each with its time, in order. There is at least one.
pub(super) fn draw(cause: Cause, member: Target, random: &mut Random, now: Duration) -> Vec<(Duration, FollowUp)> {
    let mut sequence = Sequence { cause, member, dice: Dice(random), at: now, events: Vec::new() };
    sequence.draw();
    sequence.events
}

impl Sequence<'_> {
    fn draw(&mut self) {
        if self.cause == Cause::FullDisk && self.dice.percent(25) {
            self.add(1_000, Action::Disk(self.member, DiskFault::Free), None);
        }
        // After a kill, the interesting state is that of a process which has read unsynced data from the page cache.
        let first = if self.cause == Cause::Kill { 2 } else { 0 };
        match self.dice.between(first, 4) {
            0 => self.cut_power(),
            1 => self.restart(),
            2 | 3 => {
                self.restart();
                self.cut_power();
            }
            _ => {
                self.add(2_000, Action::Kill(self.member), None);
                let changes = self.dice.any_size(1, 60) - 1;
                self.add(1, Action::CrashInWork(self.member, changes), None);
                self.add(300, Action::Start(self.member), self.cause.mark_of_restart());
            }
        }
    }

    /// The page cache survives this.
    fn restart(&mut self) {
        if self.cause != Cause::Kill {
            self.add(2_000, Action::Kill(self.member), None);
        }
        self.add(300, Action::Start(self.member), self.cause.mark_of_restart());
    }

    /// Sometimes all members lose power, so that the others cannot make up for what this one has lost.
    fn cut_power(&mut self) {
        if self.dice.percent(20) {
            self.add(2_000, Action::CrashAll, self.cause.mark_of_power_cut());
            self.add(300, Action::StartAll, None);
        } else {
            self.add(2_000, Action::Crash(self.member), self.cause.mark_of_power_cut());
            self.add(300, Action::Start(self.member), None);
        }
    }

    fn add(&mut self, within_ms: u64, action: Action, mark: Option<&'static str>) {
        self.at += self.dice.millis(1, within_ms);
        self.events.push((self.at, FollowUp { action, mark }));
    }
}

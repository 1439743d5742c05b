//! A member's part in the comparison of states. It records its own marks, and as the leader it collects those of the
//! others.

use std::time::Duration;

use kontiki_kv::{Alarm, Command, Kv};

use super::comparison::{Comparison, EVERY};
use super::marks::{GRID, Mark, Marks};

/// The marks and reports that the state machine keeps.
#[derive(Debug, Default)]
pub struct CorruptionCheck {
    marks: Marks,
    comparison: Comparison,
    reported: Duration,
}

impl CorruptionCheck {
    /// True if a mark is made directly after this entry, even in the middle of a batch.
    #[must_use]
    pub fn marks_behind(index: u64) -> bool {
        index.is_multiple_of(GRID)
    }

    /// Records the digest of the current state, unless the digest has to wait for a checkpoint.
    pub fn mark(&mut self, kv: &Kv) {
        if let Some(digest) = kv.known_digest() {
            self.mark_digest(digest);
        }
    }

    /// Records a result of [`Kv::digest`].
    pub fn mark_digest(&mut self, (index, digest): (u64, u64)) {
        self.marks.note(Mark { index, digest });
    }

    /// Begins again after the state was replaced.
    pub fn replaced(&mut self, kv: &Kv) {
        self.marks.clear();
        self.mark(kv);
    }

    /// Forgets the reports of others, because the leadership has changed.
    pub fn leadership_changed(&mut self) {
        self.comparison.clear();
    }

    /// The marks to send to the leader, if it is time for that.
    pub fn report(&mut self, now: Duration) -> Option<Vec<Mark>> {
        if now.saturating_sub(self.reported) < EVERY {
            return None;
        }
        self.reported = now;
        Some(self.marks.report()).filter(|marks| !marks.is_empty())
    }

    /// Stores the marks of another member.
    pub fn reported(&mut self, member: u64, marks: Vec<Mark>) {
        self.comparison.report(member, marks);
    }

    /// Compares the states if it is time for that, and returns the alarms that this leader must propose.
    pub fn compare(&mut self, now: Duration, leader: u64, members: &[u64], kv: &Kv) -> Vec<Command> {
        let Some(difference) = self.comparison.compare(now, leader, &self.marks, members) else { return Vec::new() };
        let raised = kv.reader().alarms().unwrap_or_else(|error| {
            tracing::error!(%error, "cannot read the list of active alarms");
            Vec::new()
        });
        let suspects =
            difference.suspects.iter().copied().filter(|member| !raised.contains(&(*member, Alarm::Corrupt)));
        let alarms: Vec<Command> =
            suspects.map(|member| Command::Alarm { raise: true, member, alarm: Alarm::Corrupt }).collect();
        if !alarms.is_empty() {
            tracing::error!(%difference, "raising the CORRUPT alarm");
        }
        alarms
    }
}

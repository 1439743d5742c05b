//! A disk that is slow or hangs: how long the present write of the log has taken, and what the member does about it.
//!
//! A write *hangs* if it has taken an election timeout, and several times as long as the last ones. Until it ends, the
//! member does not stand for election, and the state machine proposes nothing, because its knowledge may be very old when
//! the disk works again (bug G05).
//!
//! A leader needs its own disk neither to send entries nor to commit them. But it can accept only a limited amount of
//! them, and the group stops if another member fails too. So the member hands over all groups that it leads, which needs no
//! disk, and half an election timeout later steps down in those that it still leads. It does so only if others can do better:
//! if they have committed what it could not write. If all disks are slow, an election would only add to the wait.

use std::time::Duration;

use kontiki_raft::Input;
use kontiki_raft::planted::planted;

use crate::bug;

/// A write hangs if it takes so many times as long as the last ones.
const SLOWER: u32 = 3;
/// After so many election timeouts a write hangs, and the member gives up, whatever it knows of its own disk and of others.
const TIMEOUTS_MAX: u32 = 10;

/// The present write of the log.
#[derive(Clone, Debug, Default)]
pub(crate) struct Stall {
    since: Option<Duration>,
    /// Since when a quorum of others has an entry of this leader that it has not written itself.
    overtaken: Option<Duration>,
    /// How long the last two writes have taken, the newest first.
    took: [Duration; 2],
    stage: Stage,
}

/// What the member has done about a long write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    /// No write takes long.
    #[default]
    Fine,
    /// It still leads, because nothing shows that another member would be faster.
    Hangs,
    /// It has handed over its groups at this time.
    HandedOver(Duration),
    /// It has stepped down in the groups that it still led.
    GaveUp,
}

impl Stall {
    /// A write begins.
    pub fn begin(&mut self, now: Duration) {
        self.since = Some(now);
    }

    /// The write ended.
    pub fn end(&mut self, now: Duration) {
        let took = self.since.take().map_or(Duration::ZERO, |since| now.saturating_sub(since));
        (self.took, self.overtaken) = ([took, self.took[0]], None);
        if std::mem::take(&mut self.stage) != Stage::Fine {
            tracing::info!(
                ?took,
                "the write-ahead log disk has recovered from a stall; this node is acknowledging entries again"
            );
        }
    }

    /// A group that this member leads has committed an entry that is not durable here.
    pub fn note_overtaken(&mut self, now: Duration) {
        self.overtaken = self.overtaken.or(self.since.and(Some(now)));
    }

    /// Takes over what a worker has noted in its copy.
    pub fn merge(&mut self, copy: &Stall) {
        self.overtaken = self.overtaken.or(copy.overtaken);
    }

    /// The input for all groups that this member leads, if it is time for one. Each input is returned once per write.
    pub fn pass_time(&mut self, now: Duration, election_timeout: Duration) -> Option<Input> {
        let (under_way, half) = (now.saturating_sub(self.since?), election_timeout / 2);
        let longest = election_timeout * TIMEOUTS_MAX;
        let limit = (self.took[0].max(self.took[1]) * SLOWER).clamp(election_timeout, longest);
        if self.stage == Stage::Fine && under_way >= limit {
            tracing::warn!(
                ?under_way,
                "the write-ahead log disk has stalled: this node cannot acknowledge new entries until the disk \
                 recovers"
            );
            self.stage = Stage::Hangs;
        }
        // Equal disks finish at nearly the same time, so a short lead of the others shows nothing.
        let others_are_faster = self.overtaken.is_some_and(|since| now >= since + half);
        let (stage, input) = match self.stage {
            Stage::Hangs if others_are_faster || under_way >= longest => {
                (Stage::HandedOver(now), Input::TransferLeadership(None))
            }
            Stage::HandedOver(at) if now >= at + half => (Stage::GaveUp, Input::Paused),
            Stage::Fine | Stage::Hangs | Stage::HandedOver(_) | Stage::GaveUp => return None,
        };
        self.stage = stage;
        (!planted(bug::STALLED_LEADER_STAYS)).then_some(input)
    }

    /// True if the present write hangs.
    #[must_use]
    pub fn hangs(&self) -> bool {
        self.stage != Stage::Fine
    }

    /// True if the others should not rely on this member any more.
    #[must_use]
    pub fn has_given_up(&self) -> bool {
        matches!(self.stage, Stage::HandedOver(_) | Stage::GaveUp)
    }

    /// How many ticks count as one during an election. It needs the sync of the candidate, and then those of the voters, each
    /// perhaps after another write. With the usual timeout, slow disks would let every election end before its votes arrive.
    #[must_use]
    pub fn election_stretch(&self, election_timeout: Duration) -> u32 {
        let timeouts = (self.took[0] * SLOWER).div_duration_f32(election_timeout) as u32;
        1 + timeouts.min(TIMEOUTS_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// A write of so many tenths of a second, and the tenths at which the member does something about it.
    fn write(stall: &mut Stall, tenths: u32, overtaken_at: Option<u32>) -> Vec<(u32, Input)> {
        stall.begin(Duration::ZERO);
        let pass = |tenth: u32| {
            if overtaken_at.is_some_and(|at| tenth >= at) {
                stall.note_overtaken(SECOND * tenth / 10);
            }
            Some((tenth, stall.pass_time(SECOND * tenth / 10, SECOND)?))
        };
        let inputs = (0..tenths).filter_map(pass).collect();
        stall.end(SECOND * tenths / 10);
        assert!(!stall.hangs());
        inputs
    }

    fn gives_up(at: u32) -> [(u32, Input); 2] {
        [(at, Input::TransferLeadership(None)), (at + 5, Input::Paused)]
    }

    #[test]
    fn a_leader_gives_up_only_if_others_are_faster_or_after_very_long() {
        assert_eq!(write(&mut Stall::default(), 40, Some(0)), gives_up(10));
        assert_eq!(write(&mut Stall::default(), 40, Some(20)), gives_up(25));
        assert_eq!(write(&mut Stall::default(), 14, Some(12)), []);
        assert_eq!(write(&mut Stall::default(), 200, None), gives_up(100));
    }

    #[test]
    fn a_disk_that_is_always_slow_does_not_hang_and_stretches_elections() {
        let mut stall = Stall::default();
        assert_eq!((write(&mut stall, 12, None), stall.election_stretch(SECOND)), (Vec::new(), 4));
        assert_eq!(write(&mut stall, 12, Some(0)), []);
        assert_eq!(write(&mut stall, 50, Some(0)), gives_up(36));
        assert_eq!((write(&mut stall, 1, None), stall.election_stretch(SECOND)), (Vec::new(), 1));
    }
}

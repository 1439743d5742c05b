//! A group's checkpoints, and the removal of log entries after them.

use std::time::Duration;

use kontiki_raft::planted::planted;
use kontiki_raft::{Index, Input, LogPosition};

use crate::bug;
use crate::error::EngineError;
use crate::group::Group;
use crate::group::entries::NO_PAYLOADS;
use crate::machine::{CheckpointJob, StateMachine};
use crate::settings::Settings;
use crate::shared::TurnContext;

/// Times of the first and the last applied entry that no checkpoint has begun to save.
#[derive(Clone, Copy)]
pub(super) struct Unsaved {
    since: Duration,
    last: Duration,
}

impl Unsaved {
    /// Takes note that entries were applied.
    pub fn note(unsaved: &mut Option<Unsaved>, now: Duration) {
        unsaved.get_or_insert(Unsaved { since: now, last: now }).last = now;
    }

    fn is_due(self, now: Duration, settings: &Settings) -> bool {
        now.saturating_sub(self.last) >= settings.checkpoint_quiet
            || now.saturating_sub(self.since) >= settings.checkpoint_age
    }
}

/// How a group frees the old segments that it keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Release {
    /// It no longer needs them.
    Done,
    /// It needs them until its next checkpoint is durable.
    ByCheckpoint,
}

impl<S: StateMachine> Group<S> {
    pub fn is_checkpoint_due(&self, shared: &TurnContext) -> bool {
        let TurnContext { now, settings, .. } = shared;
        let asked_for = self.replica.machine.wants_checkpoint()
            || self.replica.machine.unsaved_bytes() >= settings.checkpoint_bytes;
        let due = self.checkpoint_now
            || self.replica.replay_bytes >= settings.checkpoint_bytes
            || self.unsaved.is_some_and(|unsaved| unsaved.is_due(*now, settings));
        let before = || self.replica.machine.checkpointed().position.index;
        asked_for || due && self.replica.applied.index > before()
    }

    /// Begins a checkpoint that is due, unless it has to wait.
    pub fn begin_checkpoint(&mut self, shared: &mut TurnContext) -> Option<CheckpointJob<S::CheckpointDone>> {
        let TurnContext { log, configurations, .. } = shared;
        if !self.replica.can_checkpoint() {
            return None;
        }
        let configuration = self.node.configuration_at(self.replica.applied.index);
        if configuration.voters.is_empty() {
            // This member was added, but has not reached the entry that says so. It could not start from such a checkpoint.
            return None;
        }
        let configuration = &configurations.share(configuration); // the state machine may keep it
        let job = self
            .replica
            .machine
            .begin_checkpoint(self.replica.applied, configuration, &|index| log.place(self.replica.id, index))?;
        self.replica.checkpointing = Some(self.replica.applied);
        self.replica.replay_bytes = 0;
        self.unsaved = None;
        Some(job)
    }

    /// True if so much data waits to be saved that nothing more is applied until the present checkpoint has ended. The
    /// entries stay in the log, so a slow disk cannot fill the memory.
    pub(super) fn is_saturated(&self, settings: &Settings) -> bool {
        self.replica.checkpointing.is_some() && self.replica.machine.unsaved_bytes() >= settings.unsaved_bytes_max
    }

    /// A checkpoint is durable, so the log can remove the entries that it contains.
    pub fn finish_checkpoint(&mut self, shared: &mut TurnContext, done: S::CheckpointDone) -> Result<(), EngineError> {
        let Some(mut finished) = self.replica.finish_checkpoint(done)? else { return Ok(()) };
        if planted(bug::LOG_CUT_AT_APPLIED) {
            finished = self.replica.applied;
        }
        let keep_nothing = std::mem::take(&mut self.checkpoint_now) || planted(bug::LOG_CUT_AT_APPLIED);
        let trailing = if keep_nothing { 0 } else { shared.settings.trailing_entries };
        self.cut_behind(shared, finished, trailing)?;
        self.send_wanted(shared)
    }

    /// Gives up the entries that are kept for a follower that is down, if the disk is full. This cannot wait for the next
    /// checkpoint, which may need their space.
    pub(super) fn make_room(&mut self, shared: &mut TurnContext) -> Result<(), EngineError> {
        let machine = &self.replica.machine;
        // A worker cannot change the log.
        if shared.is_worker()
            || !self.is_low_on_space(shared)
            || machine.catch_up_bytes_max() <= shared.settings.trailing_bytes
        {
            return Ok(());
        }
        self.cut_behind(shared, machine.checkpointed().position, shared.settings.trailing_entries)
    }

    /// Removes entries that the checkpoint at `saved` contains.
    fn cut_behind(
        &mut self,
        shared: &mut TurnContext,
        saved: LogPosition,
        trailing_entries: u64,
    ) -> Result<(), EngineError> {
        let cut = self.cut(saved.index, trailing_entries, shared);
        if cut > self.node.compacted().index
            && let Some(term) = self.node.term_at(cut)
        {
            shared.log.compact(self.replica.id, LogPosition { term, index: cut });
            self.step(shared, Input::Compacted(cut), NO_PAYLOADS)?;
        }
        Ok(())
    }

    /// The last entry to remove after a checkpoint of everything up to `saved`.
    ///
    /// Entries that a follower still needs are kept up to a limit. While a snapshot is sent, and until its receiver has
    /// caught up, the limit also grows by the bytes that were sent. So the receiver needs no second snapshot, unless
    /// clients write faster than members can send.
    ///
    /// If the state is large, the entries that any follower lacks stay for as long as they are cheaper to send than a snapshot. A
    /// member of a large cluster can then be rebooted without receiving the whole state.
    fn cut(&mut self, saved: Index, trailing_entries: u64, shared: &TurnContext) -> Index {
        let TurnContext { settings, log, .. } = shared;
        let before = |bytes| log.first_within(self.replica.id, saved, bytes).previous();
        let keep = Index(saved.0.saturating_sub(trailing_entries));
        let keep = if trailing_entries == 0 { keep } else { keep.max(before(settings.trailing_bytes)) };
        let has_room = trailing_entries > 0 && !self.is_low_on_space(shared);
        let catch_up_bytes = if has_room { self.replica.machine.catch_up_bytes_max() } else { 0 };
        let is_cheaper_than_snapshot = |held: Index| {
            catch_up_bytes > settings.trailing_bytes && held >= before(catch_up_bytes).max(self.node.compacted().index)
        };
        let mut cut = keep;
        for peer in self.node.peers() {
            let (held, sent_bytes) = self.sending.reached(peer.id, peer.match_index);
            if held >= keep {
                self.sending.caught_up(peer.id);
            } else if is_cheaper_than_snapshot(held) {
                cut = cut.min(held);
            } else if peer.active && !shared.away.contains(&peer.id) || self.sending.contains(peer.id) {
                cut = cut.min(held.max(before(settings.follower_bytes_max + sent_bytes)));
            }
        }
        cut
    }

    /// Frees old segments that this group's entries keep. The group removes all entries that a checkpoint contains, and
    /// first makes a new checkpoint if necessary.
    pub fn release_segments(&mut self, shared: &mut TurnContext) -> Result<Release, EngineError> {
        if shared.log.renew(self.replica.id) {
            return Ok(Release::Done);
        }
        if self.replica.checkpointing.is_none()
            && self.replica.applied.index == self.replica.machine.checkpointed().position.index
        {
            self.cut_behind(shared, self.replica.applied, 0)?;
            return Ok(Release::Done);
        }
        self.checkpoint_now = true;
        Ok(Release::ByCheckpoint)
    }
}

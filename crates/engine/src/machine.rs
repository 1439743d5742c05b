//! The interface between the engine and the state machine that it replicates.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kontiki_log::BatchPlace;
use kontiki_raft::{
    ChangeRefusal, Configuration, Exclusion, Index, Leadership, LogPosition, NodeId, ReadId, SnapshotMeta, Status, Term,
};

use crate::error::{EngineError, MachineError};
use crate::not_taken::NotTaken;
use crate::orders::{NewGroup, NotCreated};
use crate::split_brain::{HistoryConflict, HistoryGuard};

/// The feature level from which all members can serve reads while [followers commit](StateMachine::lets_followers_commit).
pub const FOLLOWER_COMMIT_LEVEL: u32 = 1;

/// A committed entry for the state machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    /// Position in the log.
    pub index: Index,
    /// Term of the leader that created it.
    pub term: Term,
    /// The command. `None` for entries of Raft itself: blank ones and configurations.
    pub command: Option<Bytes>,
    /// The new membership, if the entry contains one. It has been in use since the entry was appended, and is now
    /// final.
    pub configuration: Option<Arc<Configuration>>,
}

/// The result of a change of membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeOutcome {
    /// The new membership is committed, and no joint configuration remains.
    Done,
    /// Nothing has changed.
    Refused(ChangeRefusal),
    /// This replica lost its leadership or was found corrupt before the change ended. Only the membership shows whether
    /// the change takes effect.
    Unknown,
}

/// What was done to repair a corrupt replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[doc(alias = "repair")]
pub struct Mend {
    /// Number of lost entries that other members supplied.
    pub entries: u64,
    /// Bytes of their payloads.
    pub bytes: u64,
    /// Number of entries that were replaced, because the other members had committed different ones.
    pub replaced: u64,
    /// Last entry of another member's state, if that was installed.
    pub snapshot: Option<LogPosition>,
    /// How long the replica did not take part in its group.
    pub took: Duration,
}

impl std::fmt::Display for Mend {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Mend { entries, bytes, replaced, snapshot, took } = self;
        write!(f, "entries fetched: {entries} ({bytes} bytes), uncommitted entries replaced: {replaced}, ")?;
        match snapshot {
            Some(position) => write!(f, "installed a snapshot at {position}")?,
            None => write!(f, "needed no snapshot")?,
        }
        write!(f, ", took {took:?}")
    }
}

/// Position on disk of a durable entry. A state machine can refer to it instead of copying the entry.
pub type InLog<'l> = &'l dyn Fn(Index) -> Option<BatchPlace>;

/// Writes a checkpoint. Runs on another thread.
pub type CheckpointJob<Done> = Box<dyn FnOnce() -> Result<Done, MachineError> + Send>;

/// Writes a part of a received snapshot. Runs on another thread, one part after the other. Returns false to give up the
/// transfer.
pub type ReceiveJob = Box<dyn FnOnce() -> Result<bool, MachineError> + Send>;
/// Reads a part of the durable state, and checks it for corruption. Runs on another thread. The next job continues
/// where this one ends.
pub type ScrubStateJob = Box<dyn FnOnce() -> Result<ScrubbedState, MachineError> + Send>;

/// The result of a [`ScrubStateJob`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ScrubbedState {
    /// Bytes that this job has read.
    pub bytes: u64,
    /// Approximate size of the whole state.
    pub total: u64,
}

/// A replicated state machine. The engine calls its methods one at a time and in order.
///
/// [`StateMachine::apply`] must be deterministic: its results may depend only on the entries.
///
/// # What a checkpoint must detect by itself
///
/// The engine does not know the contents of a checkpoint. Once a checkpoint is durable, the engine removes the log
/// entries that it contains, so nothing else on this member can check or rebuild it. Therefore the state machine must:
///
/// - keep either the old or the new checkpoint complete, whenever a crash happens;
/// - protect position and configuration in the same way as the data. At a start the engine empties a log that does not
///   reach this position, or has another term there;
/// - detect every changed byte, and also a block that is older than the others because a write was lost. It must never
///   use such data, and report it: with [`StateMachine::state_lost`] at a start, later with an error whose
///   [`damaged`](MachineError::damaged) is true;
/// - check every part of a received snapshot, and that none is missing, before [`StateMachine::receive_end`] returns
///   true.
///
/// The engine itself detects a checkpoint that is too old: if the log begins after it, the replica is repaired from
/// other members.
pub trait StateMachine: Send + 'static {
    /// The result of a finished checkpoint.
    type CheckpointDone: Send + 'static;

    /// Position and configuration of the last durable checkpoint. For a new group [`LogPosition::START`] and the first
    /// configuration.
    fn checkpointed(&self) -> SnapshotMeta;

    /// Applies committed entries. They come in order and without gaps.
    ///
    /// # Errors
    /// If the state machine cannot continue.
    fn apply(&mut self, entries: Vec<Committed>) -> Result<(), MachineError>;

    /// False while the state machine wants no more entries, for example because it executes them on another thread and is behind.
    /// They stay in the log, and the replica goes on voting and leading. When this changes, post any event for the group, such as
    /// [`Event::Read`](crate::Event::Read).
    fn takes_entries(&self) -> bool {
        true
    }

    /// The first entry that [`StateMachine::apply`] has accepted but that is still being executed on another thread.
    /// Reads and calls that must see this entry wait. When this changes, post any event for the group.
    fn first_unfinished(&self) -> Option<Index> {
        None
    }

    /// Bytes in memory that the last checkpoint does not contain.
    fn unsaved_bytes(&self) -> u64;

    /// The most bytes of entries that a leader keeps for a follower, even one that is down, because they are cheaper to send
    /// than a snapshot. It counts only if it exceeds [`Settings::trailing_bytes`](crate::Settings::trailing_bytes), and within the
    /// log's [segment limit](crate::Engine::keep_segments).
    fn catch_up_bytes_max(&self) -> u64 {
        0
    }

    /// True if a caller is waiting for a checkpoint, so that the next one should begin as soon as possible.
    fn wants_checkpoint(&self) -> bool {
        false
    }

    /// True if the checkpoints of many such state machines cost hardly more than one, because they are small and share
    /// their syncs. When idle groups keep old segments of the log, the engine then begins theirs together.
    fn shares_checkpoints(&self) -> bool {
        false
    }

    /// Freezes the present state, and returns a job that saves it together with `at` and `configuration`. `None` if
    /// nothing has changed.
    ///
    /// `log` returns the positions of entries in the log's files. The log keeps the entries since the last checkpoint
    /// until this one has finished. A state machine that wants to refer to them for longer must give the files a second
    /// name.
    fn begin_checkpoint(
        &mut self,
        at: LogPosition,
        configuration: &Arc<Configuration>,
        log: InLog<'_>,
    ) -> Option<CheckpointJob<Self::CheckpointDone>>;

    /// Starts to use a checkpoint that is now durable. If [`StateMachine::checkpointed`] does not reach it afterwards, for
    /// example because the disk was full, the log keeps its entries.
    ///
    /// # Errors
    /// If the state machine cannot continue.
    fn finish_checkpoint(&mut self, done: Self::CheckpointDone) -> Result<(), MachineError>;

    /// Opens the last durable checkpoint, to send it to another member.
    ///
    /// # Errors
    /// If it cannot be read.
    fn snapshot(&mut self) -> Result<(SnapshotMeta, Box<dyn SnapshotSource>), MachineError>;

    /// True if the state could not be read at the start, so that the state machine is now empty.
    fn state_lost(&self) -> bool;

    /// True if readers may still use a state that was given up as corrupt. The engine then ignores their reports of
    /// corruption.
    fn awaits_state(&self) -> bool {
        self.state_lost()
    }

    /// Permanently removes a corrupt state. The state machine is then empty, at [`LogPosition::START`] and without a
    /// checkpoint. A checkpoint or snapshot that is just being written becomes invalid.
    ///
    /// # Errors
    /// If the state machine cannot continue.
    fn lose_state(&mut self) -> Result<(), MachineError>;

    /// Returns a job that reads the next part of the durable state. `None` if there is nothing to read.
    fn scrub_job(&mut self) -> Option<ScrubStateJob> {
        None
    }

    /// The replica was corrupt, and takes part in its group again.
    #[doc(alias("repaired", "repair"))]
    fn mended(&mut self, mend: Mend);

    /// No member has the data that this replica has lost, and the others are too few to decide without it. The replica
    /// does not take part in its group; other groups continue. It still asks from time to time. If a copy turns up,
    /// [`StateMachine::mended`] is called.
    fn stopped(&mut self, reason: &EngineError);

    /// Prepares to receive a snapshot, which does not change the present state. An earlier one that was not installed
    /// is dropped. `Ok(false)` if the disk is full; the transfer is then given up.
    ///
    /// # Errors
    /// If it cannot be written.
    fn receive_begin(&mut self, meta: &SnapshotMeta) -> Result<bool, MachineError>;

    /// Receives a part of the snapshot. `Ok(false)` if the part is corrupt or the disk is full; the transfer is then
    /// given up.
    ///
    /// # Errors
    /// If it cannot be written.
    fn receive_rows(&mut self, rows: &Bytes) -> Result<bool, MachineError>;

    /// Completes the snapshot and makes it durable, without changing the present state. `Ok(false)` if a part is
    /// missing or corrupt, or the disk is full.
    ///
    /// # Errors
    /// If it cannot be written.
    fn receive_end(&mut self) -> Result<bool, MachineError>;

    /// Returns a job that does the work of [`StateMachine::receive_rows`], or after the last part the work of
    /// [`StateMachine::receive_end`]. `None` if the state machine does it in these methods.
    fn receive_job(&mut self, _rows: &Bytes, _last: bool) -> Option<ReceiveJob> {
        None
    }

    /// Replaces the state with the received snapshot, atomically and durably.
    ///
    /// # Errors
    /// If the state machine cannot continue.
    fn install(&mut self, meta: &SnapshotMeta) -> Result<(), MachineError>;

    /// The role, term or leader has changed.
    ///
    /// # Errors
    /// If the state machine cannot continue.
    fn leadership(&mut self, now: Duration, leadership: Leadership) -> Result<(), MachineError>;

    /// Assigns all reads that wait now to the batch `id`. False if there are none.
    fn reads_begin(&mut self, id: ReadId) -> bool;

    /// The reads of this batch may be answered: everything that they must see is applied.
    fn reads_ready(&mut self, id: ReadId);

    /// The reads of this batch could not be confirmed, and must join the next batch.
    fn reads_again(&mut self, id: ReadId);

    /// A proposal was refused, here or by the leader, and is in no log. If the leader refused it, `payload` is only its
    /// first bytes.
    fn refused(&mut self, payload: Bytes, why: NotTaken);

    /// True if every member can apply this command. Called for commands that another member forwards.
    fn accepts(&self, command: &Bytes) -> bool;

    /// This leader is about to append these proposals, and may complete them, for example with its time. The first
    /// [`REFUSED_HEAD_BYTES`](kontiki_transport::REFUSED_HEAD_BYTES) of each payload identify it, and must not change.
    /// A proposal that is not appended now may be stamped again, here or by another leader.
    fn stamp(&mut self, _payloads: &mut [Bytes]) {}

    /// Returns a payload that this leader appends before its first command in the term, together with that command. If it has
    /// a random ID, the state can later tell its own past from that of a copy (decision 53). After `None`, or if the
    /// commands are refused, the engine asks again before the next ones.
    fn begin_timeline(&mut self) -> Option<Bytes> {
        None
    }

    /// A leader's snapshot is about to arrive. It must contain the present state and these later commands, which are known
    /// to be committed. Otherwise [`StateMachine::receive_end`] should return false, and
    /// [`StateMachine::snapshot_fork`] should say why. Called only with a [guard](StateMachine::history_guard).
    fn expect_in_snapshot(&mut self, _unapplied: &mut dyn Iterator<Item = (Index, Bytes)>) {}

    /// The index of a committed command that the last snapshot lacked, if it was refused for that reason. The replica then
    /// keeps its data and [reports a fork](StateMachine::history_conflict).
    fn snapshot_fork(&mut self) -> Option<Index> {
        None
    }

    /// After [`Engine::skip_indexes`](crate::Engine::skip_indexes), the present state becomes the state at this position. The
    /// next checkpoint is at that position.
    fn skip(&mut self, _to: LogPosition) {}

    /// True if a command makes the store larger. Such commands are refused while a disk is full.
    fn takes_space(&self, _command: &Bytes) -> bool {
        false
    }

    /// True if the state machine's own disk is full, so that commands that take space should be refused.
    fn is_low_on_space(&self) -> bool {
        false
    }

    /// Returns a request for the leader's state machine and its id, if there is one. Called with each tick. The
    /// response arrives in [`StateMachine::answered`].
    fn question(&mut self, _now: Duration) -> Option<(u64, Bytes)> {
        None
    }

    /// Answers a request that only the leader can answer. Called only while this replica leads.
    fn call(&mut self, now: Duration, body: &Bytes) -> Bytes;

    /// The response to a request from this state machine. `None` if there is no leader that can answer.
    fn answered(&mut self, id: u64, body: Option<Bytes>);

    /// The result of [`crate::Event::ChangeMembership`] with this `id`. Not called if the group never has a leader
    /// again.
    fn membership_answered(&mut self, id: u64, outcome: ChangeOutcome);

    /// This replica is not a member, or no longer one. It takes part in nothing, and should be stopped.
    fn excluded(&mut self, exclusion: Exclusion);

    /// What the engine does if an operator's mistake has given the group a second lineage. All members should agree on
    /// the kind. Called for each message.
    #[doc(alias("split brain", "lineage"))]
    fn history_guard(&self) -> HistoryGuard {
        HistoryGuard::Off
    }

    /// True while the replica continues without members that may still run. If those elect a leader of their own, its messages
    /// would otherwise depose this replica, and isolate it as a fork.
    fn ignores_non_members(&self) -> bool {
        false
    }

    /// True while this replica must have no part in choosing a leader. It then neither votes nor receives votes, but still follows
    /// a leader that the others have chosen. A sole voter needs no votes, and elects itself all the same.
    fn abstains(&self) -> bool {
        false
    }

    /// The first term in which this replica may vote or lead, if its disk has been rolled back. It must be later than every term
    /// that the disk has forgotten. A member that still has the forgotten entries then loses every election against the new ones.
    fn term_floor(&self) -> Term {
        Term(0)
    }

    /// True if a distant follower may commit and apply an entry before the leader's commit index includes it (decision 55). Reads
    /// and calls allow for that, but [`Progress::commit`] on the leader does not. It needs
    /// [`FOLLOWER_COMMIT_LEVEL`].
    fn lets_followers_commit(&self) -> bool {
        false
    }

    /// Called before a [tick](StateMachine::tick) while this leader cannot answer [calls](StateMachine::call), because they wait
    /// for an entry that a follower [may have committed](StateMachine::lets_followers_commit). Deadlines that calls extend should
    /// not run meanwhile.
    fn calls_stalled(&mut self, _now: Duration) {}

    /// True if the engine should propose a command again that was lost with the leader to which it was forwarded. It is never applied
    /// twice. Commands must differ in their first bytes, as for [`StateMachine::refused`].
    fn repeats_lost_commands(&self) -> bool {
        false
    }

    /// The members that belong to another lineage have changed. `None` if there are none any more.
    #[doc(alias("split brain", "lineage"))]
    fn history_conflict(&mut self, _conflict: Option<&HistoryConflict>) {}

    /// Time has passed. Returns payloads that the state machine itself wants to propose; they count only if `leading`
    /// is true. They are appended here or [dropped](StateMachine::dropped), and never forwarded to another leader. The
    /// state machine must then return them again.
    fn tick(&mut self, now: Duration, leading: bool) -> Vec<Bytes>;

    /// True if this state machine needs no ticks while nothing happens in its group. The group can then quiesce
    /// ([`Engine::let_groups_sleep`](crate::Engine::let_groups_sleep)): nothing is called until something happens, and no
    /// checkpoint begins because time has passed.
    #[doc(alias("quiesce", "hibernate"))]
    fn may_sleep(&self) -> bool {
        false
    }

    /// The payloads of the last [tick](StateMachine::tick) were not appended: too much is uncommitted, or this replica
    /// does not lead.
    fn dropped(&mut self) {}

    /// True if somebody wants to know everything about the replica. Called with each tick.
    fn wants_status(&self) -> bool {
        false
    }

    /// Everything about the replica, after [`StateMachine::wants_status`].
    fn describe(&mut self, _status: Status) {}

    /// Removes and returns the groups that were split off from this one since the last call. Called after entries were
    /// applied or a snapshot was installed. This group's next checkpoint waits until a quorum has saved them.
    ///
    /// After a restart, entries are applied again and split off the same groups. These are refused, because they exist.
    fn split_off(&mut self) -> Vec<NewGroup<Self>>
    where
        Self: Sized,
    {
        Vec::new()
    }

    /// True if this state machine came in a [`NewGroup`], and can get its first state back after a crash without a
    /// checkpoint, for example from the log of the group from which it was split off. It then starts without one, and must
    /// report [`FIRST_STATE`](crate::FIRST_STATE) as [checkpointed](StateMachine::checkpointed).
    fn recovers_first_state(&self) -> bool {
        false
    }

    /// Whether this replica of a [`NewGroup`] starts the first election. If it has no opinion, the members take equal
    /// shares of the groups.
    fn starts_first_election(&self) -> Option<bool> {
        None
    }

    /// True if this replica of a [`NewGroup`] leads the first term without an election, which saves three syncs. This may be
    /// true only once for the whole group, whatever crashes: for example at the member that applies a split while it still
    /// leads the term of that entry. Otherwise two leaders could write different entries in one term.
    fn leads_first_term(&self) -> bool {
        false
    }

    /// False while the replica must not be [removed](crate::Orders::remove), because the state machine still needs its log.
    fn may_be_removed(&self) -> bool {
        true
    }

    /// This state machine came in a [`NewGroup`]. Now its replica is durable and runs, or it is dropped.
    fn created(&mut self, _result: Result<(), NotCreated>) {}

    /// The replica was [removed](crate::Orders::remove), and this is the last call. Returns a job that deletes the state.
    /// It runs after all earlier jobs, and only an error counts of its result.
    fn removed(&mut self) -> Option<CheckpointJob<Self::CheckpointDone>> {
        None
    }

    /// The state of the replica after a turn, for status pages.
    fn observe(&mut self, progress: Progress);
}

/// The state of a replica, for status pages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// Current term.
    pub term: Term,
    /// Last committed entry.
    pub commit: Index,
    /// Last applied entry.
    pub applied: Index,
    /// Last entry of the log.
    pub last: Index,
    /// The leader, if known.
    pub leader: Option<NodeId>,
    /// True if the present write of the log has taken longer than an election timeout, and much longer than the last ones.
    pub disk_stalled: bool,
    /// True if a disk is full, so that commands that take space are refused.
    pub low_space: bool,
    /// True if the replica is corrupt, and does not take part in its group until it is repaired.
    #[doc(alias = "repairing")]
    pub mending: bool,
}

/// The contents of a snapshot that is being sent.
pub trait SnapshotSource: Send {
    /// The next part, of about `bytes_max` bytes; `None` after the last one.
    ///
    /// # Errors
    /// If the state cannot be read.
    fn next_rows(&mut self, bytes_max: usize) -> Result<Option<Bytes>, MachineError>;

    /// False while another thread has yet to produce the next part. The engine asks again with the next tick.
    fn is_ready(&self, _bytes_max: usize) -> bool {
        true
    }

    /// True if the parts should be read ahead [on another thread](crate::Outbox::read). Otherwise they are read within a turn,
    /// so that all groups wait for the disk.
    fn reads_in_background(&self) -> bool {
        false
    }
}

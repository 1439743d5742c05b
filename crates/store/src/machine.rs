//! The replicated state machine. It runs `kontiki-kv` for the engine, responds to the clients that wait, and as the
//! leader ends leases.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::{Buf, Bytes};
use kontiki_engine::{
    ChangeOutcome, CheckpointJob, Committed, EngineError, HistoryConflict, HistoryGuard, InLog, MachineError, Mend,
    NotTaken, Progress, ReceiveJob, ScrubStateJob, ScrubbedState, SnapshotSource, StateMachine,
};
use kontiki_history::{History, Place};
use kontiki_kv::{
    CheckpointDone, Command, Kv, KvError, LogPart, OperationError, Options as KvOptions, Proposer, Retired, Rewrite,
    Scrub,
};
use kontiki_log::BatchPlace;
use kontiki_raft::planted::planted;
use kontiki_raft::{
    Configuration, Exclusion, Index, Leadership as RaftLeadership, LogPosition, ReadId, RoleKind, SnapshotMeta, Term,
};
use kontiki_sync::Mutex;
use kontiki_world::{Clock, Entropy};

use self::receiving::Receiving;
use self::rests::Rests;
use self::shrinking::{Shrinking, StateGeneration};
use self::snapshot_requests::SnapshotRequests;
use crate::calls::{Call, Report};
use crate::data_dir::StateDir;
use crate::digests::CorruptionCheck;
use crate::entry::{self, GROUP, encode_entry_in};
use crate::error::{StopReason, StoreError};
use crate::fence;
use crate::leases::LeaseClock;
use crate::link::Link;
use crate::status::{Counters, Leadership};
use crate::watch::WatchBacklog;
use crate::{bootstrap, bug, timelines};

/// Limits the log that a leader keeps for a member that is down. A restart of the leader has to read it.
pub(crate) const CATCH_UP_BYTES_MAX: u64 = 1 << 30;
/// About how many bytes of the state file one step of the scrub reads.
const SCRUB_BYTES: u64 = 1 << 20;

/// How often to look for clients that have waited too long.
const LOOKS_EVERY: Duration = Duration::from_millis(250);

/// Frees data that a checkpoint has replaced. That takes too long for the engine's thread.
pub type Discard = Box<dyn Fn(Retired) + Send>;

/// Options of the state machine.
pub struct MachineOptions {
    pub member_id: u64,
    /// See [`HistoryGuard::Full`].
    pub origin: u64,
    pub data_dir: PathBuf,
    pub state: StateDir,
    pub kv: KvOptions,
    pub election_timeout: Duration,
    pub request_timeout: Duration,
    pub discard: Discard,
    pub clock: Arc<dyn Clock>,
    pub entropy: Arc<dyn Entropy>,
    /// The smallest error of a lease's time after a change of leader that is worth an entry.
    pub lease_error: Duration,
}

/// The state machine of a member.
pub struct StoreMachine {
    options: MachineOptions,
    kv: Kv,
    checkpointed: SnapshotMeta,
    receiving: Receiving,
    /// Clients that wait for a checkpoint, to save a snapshot.
    snapshot_requests: SnapshotRequests,
    link: Arc<Link>,
    clock: LeaseClock,
    /// For how long that clock has stood still. See [`StoreMachine::lease_time`].
    leases_paused: Duration,
    /// What it showed when it last stood still.
    leases_paused_at: Duration,
    corruption: CorruptionCheck,
    /// The time of the last tick. The engine gives no other time while it applies entries.
    now: Duration,
    looked: Duration,
    leading: bool,
    /// The current term.
    term: u64,
    /// True if it is time to remove more compacted data from the file.
    sweep_due: bool,
    sweep_looked: Duration,
    /// The leases could not be read. This is reported with the next entries.
    unreadable: Option<KvError>,
    /// The state was damaged, and there is no checkpoint of a new one yet.
    lost: bool,
    /// Checks the state file in small steps. It is replaced together with the state.
    scrub: Arc<Mutex<Scrub>>,
    generation: StateGeneration,
    /// The smaller copy of the state file, between two of its steps.
    rewrite: Option<Box<Rewrite>>,
    /// Unlike `rewrite`, this also holds while a step runs, and after the state was lost.
    has_begun_shrinking: bool,
    /// The revision that clients had seen when the state was lost. They keep the old state until the new one has
    /// reached it.
    shown: Option<i64>,
    /// The newest revision that was given to the watches.
    published: i64,
    /// The first members of the directory of tenants, if the applied entries have founded one.
    founders: Option<Arc<Configuration>>,
    /// The highest [fence] among the applied entries.
    fence: u64,
    /// True if the applied entries have made the store a standby.
    is_standby: bool,
    /// The timelines of the applied entries, and of those in a running job.
    history: History,
    /// The place that the next snapshot must descend from.
    expected: Option<Place>,
}

/// The result of a finished checkpoint.
#[derive(Debug)]
pub struct Done {
    pub meta: SnapshotMeta,
    pub kv: CheckpointDone,
    /// None unless the file is being rewritten.
    pub shrinking: Option<Shrinking>,
}

pub(crate) fn meta_of(kv: &Kv) -> Result<SnapshotMeta, MachineError> {
    let (index, term) = kv.applied();
    let position = LogPosition { term: Term(term), index: Index(index) };
    let opaque = kv.opaque();
    if opaque.is_empty() {
        return Ok(SnapshotMeta { position, configuration: Arc::default() });
    }
    let (configuration, _) = bootstrap::decode_checkpoint(&opaque).ok_or_else(|| {
        failure(
            "the cluster membership stored in the checkpoint is corrupt; restore this member's data directory from a \
             backup",
        )
    })?;
    Ok(SnapshotMeta { position, configuration: Arc::new(configuration) })
}

pub fn failure(reason: impl std::fmt::Display) -> MachineError {
    MachineError { group: GROUP.0, reason: reason.to_string(), damaged: false }
}

/// An error for a state file that is damaged or cannot be used.
pub fn kv_failure(error: KvError) -> MachineError {
    MachineError { damaged: error.is_damage(), ..failure(error) }
}

impl std::fmt::Debug for StoreMachine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StoreMachine").field("checkpointed", &self.checkpointed).finish_non_exhaustive()
    }
}

impl StoreMachine {
    /// Creates the state machine. `lost` is true if the state is empty because the old one could not be read.
    ///
    /// # Errors
    /// If the configuration in the checkpoint is malformed.
    pub(crate) fn new(
        options: MachineOptions,
        kv: Kv,
        link: Arc<Link>,
        lost: bool,
    ) -> Result<StoreMachine, MachineError> {
        let checkpointed = meta_of(&kv)?;
        let scrub = Arc::new(Mutex::new(kv.scrub()));
        let published = kv.revision();
        link.stateless.store(lost, Relaxed);
        let clock = LeaseClock::new(options.lease_error);
        if !checkpointed.configuration.voters.is_empty() {
            link.configuration.send_replace(checkpointed.configuration.clone());
        }
        let mut machine = StoreMachine {
            options,
            kv,
            checkpointed,
            receiving: Receiving::default(),
            snapshot_requests: SnapshotRequests::default(),
            link,
            clock,
            leases_paused: Duration::ZERO,
            leases_paused_at: Duration::ZERO,
            corruption: CorruptionCheck::default(),
            now: Duration::ZERO,
            looked: Duration::ZERO,
            leading: false,
            term: 0,
            sweep_due: false,
            sweep_looked: Duration::ZERO,
            unreadable: None,
            lost,
            scrub,
            generation: StateGeneration::default(),
            rewrite: None,
            has_begun_shrinking: false,
            shown: None,
            published,
            founders: None,
            fence: 0,
            is_standby: false,
            history: History::default(),
            expected: None,
        };
        machine.follow_alarms();
        machine.read_checkpoint_metadata();
        Ok(machine)
    }

    /// The index of the last applied entry, and a digest of everything that was applied. Members that have applied the
    /// same entries have the same digest.
    #[must_use]
    pub fn digest(&self) -> (u64, u64) {
        self.kv.digest()
    }

    /// The index of the last applied entry.
    #[doc(hidden)]
    #[must_use]
    pub fn applied_index(&self) -> u64 {
        self.kv.applied().0
    }

    /// The digest, unless computing it would require reading the keys of a large deletion.
    #[doc(hidden)]
    #[must_use]
    pub fn known_digest(&self) -> Option<u64> {
        self.kv.known_digest().map(|(_, digest)| digest)
    }

    /// How much is waiting for the clients that watch.
    #[must_use]
    pub fn watch_backlog(&self) -> WatchBacklog {
        self.link.hub.backlog()
    }

    /// Gives clients the new state once it has reached the revision of the lost one. False if it is not there yet.
    fn catches_up(&mut self) -> bool {
        if self.shown.is_some_and(|shown| self.kv.revision() < shown) {
            return false;
        }
        if self.shown.take().is_some() {
            self.link.replace_reader(self.kv.reader());
        }
        true
    }

    /// Gives clients the snapshots that they wait for, unless the state is being repaired.
    fn serve_snapshot_requests(&mut self) {
        if !self.awaits_state() {
            self.snapshot_requests.serve(&self.link, &self.kv);
        }
    }
}

impl StateMachine for StoreMachine {
    type CheckpointDone = Done;

    fn checkpointed(&self) -> SnapshotMeta {
        self.checkpointed.clone()
    }

    fn apply(&mut self, entries: Vec<Committed>) -> Result<(), MachineError> {
        self.apply_committed(entries)
    }

    fn unsaved_bytes(&self) -> u64 {
        self.kv.memory_bytes() as u64
    }

    fn catch_up_bytes_max(&self) -> u64 {
        // Applying entries takes longer than installing a snapshot of the same size.
        (self.kv.size() / 2).min(CATCH_UP_BYTES_MAX)
    }

    fn wants_checkpoint(&self) -> bool {
        // After a large deletion, members cannot compare their states until a checkpoint has computed the digest.
        self.kv.known_digest().is_none()
            || self.snapshot_requests.wants_checkpoint()
            || self.is_shrinking()
            || self.wants_sweep()
    }

    fn begin_checkpoint(
        &mut self,
        at: LogPosition,
        configuration: &Arc<Configuration>,
        log: InLog<'_>,
    ) -> Option<CheckpointJob<Done>> {
        let opaque = self.checkpoint_metadata(configuration);
        let meta = SnapshotMeta { position: at, configuration: Arc::clone(configuration) };
        let shrinks = self.is_shrinking();
        let rests_max = self.link.rests_per_mib.get().map(|time| *time * (self.kv.memory_bytes() >> 20) as u32);
        let sweeps = shrinks || self.wants_sweep();
        self.sweep_due = false;
        let mut checkpoint = if sweeps { self.kv.begin_sweep(opaque) } else { self.kv.begin_checkpoint(opaque) }?;
        checkpoint.find_in_log(|index| {
            let BatchPlace { segment, segment_bytes, offset, bytes, last } = log(Index(index))?;
            Some(LogPart { segment, segment_bytes, offset, bytes, last: last.0 })
        });
        // The copy begins only after the compacted history is gone, or the new file would have to hold it too.
        let takes_step = shrinks && (self.rewrite.is_some() || !self.is_sweep_awaited());
        let step = takes_step.then(|| self.begin_shrinking_step());
        let (clock, state, link) = (self.options.clock.clone(), self.options.state.clone(), self.link.clone());
        Some(Box::new(move || {
            let mut rests = Rests::new(clock, state).at_most(rests_max);
            let rest = |rests: &mut Rests| {
                if !link.is_checkpoint_awaited() {
                    rests.take()
                }
            };
            let mut kv = checkpoint.run_with_rests(&mut || rest(&mut rests)).map_err(kv_failure)?;
            let mut rests = rests.at_most(Some(rests_max.unwrap_or(Duration::MAX).min(shrinking::RESTS_MAX)));
            let shrinking = step.map(|step| step.run(&mut kv, &mut || rest(&mut rests))).transpose()?;
            Ok(Done { meta, kv, shrinking })
        }))
    }

    fn finish_checkpoint(&mut self, done: Done) -> Result<(), MachineError> {
        let lacked_digest = self.kv.known_digest().is_none();
        let format_before = self.kv.file_format();
        (self.options.discard)(self.kv.finish_checkpoint(done.kv));
        if self.kv.file_format() > format_before {
            tracing::warn!(
                format = self.kv.file_format(),
                "the state file was upgraded to the format for large databases, which version 0.1.0 cannot read. To \
                 downgrade to that version, remove this member from the cluster, empty its data directory and add the \
                 member again"
            );
        }
        self.checkpointed = done.meta;
        if lacked_digest {
            self.corruption.mark(&self.kv);
        }
        self.lost = false;
        self.link.stateless.store(false, Relaxed);
        self.link.peak_bytes.fetch_max(self.kv.reader().size().1, Relaxed);
        if let Some(shrinking) = done.shrinking {
            self.finish_shrinking_step(shrinking);
        }
        self.link.decide_on_shrinking(&self.kv.reader(), self.kv.compacted());
        self.serve_snapshot_requests();
        Ok(())
    }

    fn state_lost(&self) -> bool {
        self.lost
    }

    fn awaits_state(&self) -> bool {
        self.lost || self.shown.is_some()
    }

    fn lose_state(&mut self) -> Result<(), MachineError> {
        let path = self.options.state.current();
        tracing::warn!(
            path = %path.display(),
            "the state file is corrupt; rebuilding it from the log or from another member"
        );
        self.receiving = Receiving::default();
        self.rewrite = None; // the repair may need its space
        let shown = self.shown.unwrap_or_else(|| self.kv.revision());
        self.generation.replace(|| self.options.state.set_aside()).map_err(failure)?;
        let file = self.options.state.open_current().map_err(failure)?;
        let options = KvOptions { salt: self.options.entropy.draw(), ..self.options.kv };
        self.kv = Kv::open_beside(self.options.state.kept(), file, options).map_err(failure)?;
        self.corruption.replaced(&self.kv);
        self.checkpointed = meta_of(&self.kv)?;
        (self.lost, self.shown, self.founders) = (true, Some(shown), None);
        self.fence = 0;
        self.history = History::default();
        self.is_standby = false;
        (self.leading, self.unreadable) = (false, None);
        self.clock.follow();
        self.scrub = Arc::new(Mutex::new(self.kv.scrub()));
        Ok(())
    }

    fn scrub_job(&mut self) -> Option<ScrubStateJob> {
        let scrub = Arc::clone(&self.scrub);
        let total = self.kv.reader().size().0;
        let (generation, begun) = (self.generation.clone(), self.generation.present());
        Some(Box::new(move || {
            let mut scrub = scrub.lock();
            match scrub.next(SCRUB_BYTES) {
                Ok(scrubbed) => Ok(ScrubbedState { bytes: scrubbed.bytes, total }),
                // The error belongs to a state that was replaced meanwhile.
                Err(_) if generation.present() != begun => Ok(ScrubbedState { bytes: 0, total }),
                Err(error) => Err(kv_failure(error)),
            }
        }))
    }

    fn mended(&mut self, _mend: Mend) {
        Counters::add(&self.link.counters.mended, 1);
    }

    fn stopped(&mut self, reason: &EngineError) {
        self.link.fail(StopReason::Engine(reason.to_string()));
    }

    fn snapshot(&mut self) -> Result<(SnapshotMeta, Box<dyn SnapshotSource>), MachineError> {
        let source = self.kv.snapshot();
        Counters::add(&self.link.counters.snapshots_sent, 1);
        Ok((self.checkpointed.clone(), Box::new(Rows(source))))
    }

    fn begin_timeline(&mut self) -> Option<Bytes> {
        timelines::opening_entry(self.options.member_id, self.link.levels.get()?, &*self.options.entropy)
    }

    fn expect_in_snapshot(&mut self, unapplied: &mut dyn Iterator<Item = (Index, Bytes)>) {
        let mut committed = self.history.clone();
        timelines::record_commands(&mut committed, unapplied);
        self.expected = committed.place();
    }

    fn snapshot_fork(&mut self) -> Option<Index> {
        self.receiving.take_fork()
    }

    fn receive_begin(&mut self, meta: &SnapshotMeta) -> Result<bool, MachineError> {
        if self.options.state.full() {
            return Ok(false); // its parts would fill the memory while a checkpoint waits for space
        }
        let expected = timelines::expected_in(meta, self.expected.take(), self.history.place());
        self.receiving = Receiving::begin(&self.options.state, self.options.entropy.draw(), expected);
        Ok(true)
    }

    fn receive_rows(&mut self, rows: &Bytes) -> Result<bool, MachineError> {
        self.receiving.take(rows, false).map_err(failure)
    }

    fn receive_end(&mut self) -> Result<bool, MachineError> {
        self.receiving.take(&Bytes::new(), true).map_err(failure)
    }

    fn receive_job(&mut self, rows: &Bytes, last: bool) -> Option<ReceiveJob> {
        let (receiving, rows) = (self.receiving.clone(), rows.clone());
        let awaits = self.link.await_checkpoint(); // the same thread writes snapshots and checkpoints
        Some(Box::new(move || {
            drop(awaits);
            receiving.take(&rows, last).map_err(failure)
        }))
    }

    fn install(&mut self, meta: &SnapshotMeta) -> Result<(), MachineError> {
        let retired = self.kv.retire();
        let file = self.generation.replace(|| self.options.state.install_incoming()).map_err(failure)?;
        self.kv = Kv::open_beside(self.options.state.kept(), file, self.options.kv).map_err(kv_failure)?;
        self.lost = false;
        self.link.stateless.store(false, Relaxed);
        self.scrub = Arc::new(Mutex::new(self.kv.scrub()));
        self.checkpointed = meta_of(&self.kv)?;
        if self.checkpointed.position != meta.position {
            return Err(failure(format_args!(
                "the received snapshot is inconsistent: its metadata specifies log position {} (index@term), but its \
                 data is at position {}",
                meta.position, self.checkpointed.position
            )));
        }
        self.corruption.replaced(&self.kv);
        self.link.configuration.send_replace(meta.configuration.clone());
        self.read_checkpoint_metadata();
        self.follow_alarms();
        if self.catches_up() {
            self.link.replace_reader(self.kv.reader());
            self.link.hub.jump(self.kv.revision());
            self.published = self.kv.revision();
        }
        (self.options.discard)(retired);
        Counters::add(&self.link.counters.snapshots_installed, 1);
        Ok(())
    }

    fn leadership(&mut self, now: Duration, leadership: RaftLeadership) -> Result<(), MachineError> {
        let leads = leadership.role == RoleKind::Leader;
        if leads && !(self.leading && self.term == leadership.term.0) {
            self.link.tokens.learn(self.kv.reader().token_digests(), now);
            if !self.is_standby {
                self.clock.lead(self.lease_time(now), self.options.election_timeout);
            }
        } else if !leads && !planted(bug::FORMER_LEADER_PROPOSES) {
            self.clock.follow();
        }
        if leads != self.leading {
            self.corruption.leadership_changed();
        }
        self.leading = leads;
        self.term = leadership.term.0;
        let next =
            Leadership { term: leadership.term.0, leader: leadership.leader.map(|leader| leader.0), is_leader: leads };
        self.link.leadership.send_if_modified(|current| {
            if next.leader.is_some() && next.leader != current.leader {
                Counters::add(&self.link.counters.leader_changes, 1);
            }
            let changed = *current != next;
            *current = next;
            changed
        });
        Ok(())
    }

    fn reads_begin(&mut self, id: ReadId) -> bool {
        self.link.begin_reads(id)
    }

    fn reads_ready(&mut self, id: ReadId) {
        self.link.finish_reads(id);
    }

    fn reads_again(&mut self, id: ReadId) {
        self.link.return_reads(id);
    }

    fn refused(&mut self, payload: Bytes, why: NotTaken) {
        let answer = match why {
            NotTaken::TooMuch => StoreError::TooManyRequests,
            NotTaken::NoSpace => StoreError::Operation(OperationError::NoSpace),
        };
        let mut header = &payload[1.min(payload.len())..];
        if let (Ok(member), Ok(token)) = (header.try_get_u64_le(), header.try_get_u64_le())
            && member == self.options.member_id
        {
            self.link.counters.proposals_failed.fetch_add(1, Relaxed);
            self.link.answer_proposals(std::iter::once((token, Err(answer))));
            self.link.answer_call(token, None); // the follower of a standby waits there
        }
    }

    fn accepts(&self, command: &Bytes) -> bool {
        entry::is_proposal(command)
            || bootstrap::decode_entry(command).is_some()
            || fence::decode_entry(command).is_some()
    }

    fn takes_space(&self, command: &Bytes) -> bool {
        entry::takes_space(command)
    }

    fn is_low_on_space(&self) -> bool {
        self.options.state.full()
    }

    fn wants_status(&self) -> bool {
        self.link.wants_status()
    }

    fn describe(&mut self, status: kontiki_raft::Status) {
        self.link.answer_status(&status);
    }

    fn question(&mut self, now: Duration) -> Option<(u64, Bytes)> {
        if self.leading {
            return None;
        }
        let report = Report { member: self.options.member_id, marks: self.corruption.report(now)? };
        Some((self.link.token(), Call::Report(report).encode()))
    }

    fn call(&mut self, now: Duration, body: &Bytes) -> Bytes {
        self.answer_call(now, body)
    }

    fn answered(&mut self, id: u64, body: Option<Bytes>) {
        self.link.answer_call(id, body);
    }

    fn membership_answered(&mut self, id: u64, outcome: ChangeOutcome) {
        tracing::info!(id, ?outcome, "membership change finished");
        self.link.answer_change(id, outcome);
    }

    fn excluded(&mut self, exclusion: Exclusion) {
        let (member, dir) = (self.options.member_id, self.options.data_dir.clone());
        match exclusion {
            Exclusion::Removed { .. } => self.link.remove(StopReason::Removed { member, dir }),
            Exclusion::Stranger { .. } => self.link.fail(StopReason::Bootstrapped { member, dir }),
        }
    }

    fn lets_followers_commit(&self) -> bool {
        self.link.levels.get().is_some_and(|levels| levels.is_committed(kontiki_engine::FOLLOWER_COMMIT_LEVEL))
    }

    fn calls_stalled(&mut self, now: Duration) {
        self.leases_paused_at = self.lease_time(self.now);
        self.leases_paused += now.saturating_sub(self.now);
        self.now = now;
    }

    fn repeats_lost_commands(&self) -> bool {
        true
    }

    fn history_guard(&self) -> HistoryGuard {
        HistoryGuard::Full { origin: self.options.origin }
    }

    fn history_conflict(&mut self, conflict: Option<&HistoryConflict>) {
        self.note_conflict(conflict);
    }

    fn tick(&mut self, now: Duration, leading: bool) -> Vec<Bytes> {
        self.now = now;
        self.serve_snapshot_requests();
        self.go_on_sweeping(now);
        let looks = now.saturating_sub(self.looked) >= LOOKS_EVERY;
        if looks {
            self.looked = now;
            self.link.expire(now, self.options.request_timeout);
        }
        if self.leading && self.unreadable.is_none() {
            self.unreadable = self.run_clock().err();
        }
        if !leading && !planted(bug::FORMER_LEADER_PROPOSES) {
            return Vec::new();
        }
        let own = self.options.member_id;
        let mut commands = self.lease_commands(now);
        if looks {
            let members = self.link.configuration.borrow().members();
            let members: Vec<u64> = members.into_iter().map(|member| member.0).collect();
            let alarms = self.corruption.compare(now, own, &members, &self.kv).into_iter();
            let others = alarms.chain(self.old_tokens(now, leading));
            commands.extend(others.map(|command| (self.link.token(), command)));
        }
        let own_payload = |(token, command): (u64, Command)| {
            encode_entry_in(self.fence, own, token, &Proposer::Member, &command, kontiki_kv::cost(&command))
        };
        commands.into_iter().map(own_payload).collect()
    }

    fn dropped(&mut self) {
        self.clock.dropped(self.lease_time(self.now));
    }

    fn observe(&mut self, progress: Progress) {
        self.link.counters.observe(progress);
        // The engine must not wait for the memtable that a job is filling.
        if !self.kv.is_detached() {
            self.link.counters.state_bytes.store(self.kv.size(), Relaxed);
        }
    }
}

/// A snapshot in the form that the engine sends.
struct Rows(kontiki_kv::SnapshotSource);

impl SnapshotSource for Rows {
    fn next_rows(&mut self, bytes_max: usize) -> Result<Option<Bytes>, MachineError> {
        self.0.next_rows(bytes_max).map_err(kv_failure)
    }

    fn reads_in_background(&self) -> bool {
        true
    }
}

mod answers;
pub(crate) mod apply;
mod conflict;
mod duties;
pub(crate) mod execute;
mod metadata;
pub(crate) mod receiving;
mod resting;
mod rests;
mod shrinking;
pub(crate) mod snapshot_requests;
mod standby;
mod sweeping;
#[cfg(test)]
mod tests;

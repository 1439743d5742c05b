//! What the handle and the state machine share. The handle is used by any task and the state machine by the engine's
//! thread. Here the clients of one wait for the results of the other.

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use kontiki_engine::ChangeOutcome;
use kontiki_kv::{Reader, Reply, SnapshotSource};
use kontiki_raft::{Configuration, ReadId};
use kontiki_sync::{Mutex, MutexGuard};
use kontiki_world::{Clock, DirectoryWatch, NumberHashing};
use tokio::sync::{Semaphore, oneshot, watch};

use crate::auth::{AuthOptions, TokenClock};
use crate::backups::BackupFigures;
use crate::current_reader::CurrentReader;
use crate::data_dir::LineageName;
use crate::duties::DutyState;
use crate::error::{StopReason, StoreError};
use crate::leases::Renewals;
use crate::membership::ChangeRequests;
use crate::slow::SlowApplies;
use crate::standby::{Mode, is_returning_to_etcd};
use crate::status::{Conflict, Counters, Leadership};
use crate::watch::{Hub, OnError, WatchStream};

/// Most snapshots that are sent to clients at the same time. Each keeps an old version of the state on the disk.
const SNAPSHOTS_MAX: usize = 4;
/// If no more calls than this are waiting, each is processed at once.
const FEW_CALLS: usize = 2;

/// The response to a proposal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    /// The result of the command.
    pub reply: Reply,
    /// The store's revision after it.
    pub revision: i64,
    /// The term of its entry.
    pub term: u64,
}

/// A client that waits, with the time and the term in which that began.
#[derive(Debug)]
pub struct Waiter<T> {
    pub sender: oneshot::Sender<T>,
    pub since: Duration,
    pub term: u64,
}

/// Clients that wait for reads.
#[derive(Debug, Default)]
pub struct WaitingReads {
    /// Not in a batch yet.
    pub gathering: Vec<Waiter<Result<(), StoreError>>>,
    /// In batches that are being confirmed or applied. The map is only used to look up an ID.
    pub batches: HashMap<ReadId, Vec<Waiter<Result<(), StoreError>>>, NumberHashing>,
    /// The engine has stopped, so no read will be confirmed.
    pub stopped: bool,
}

/// How a member learns of another lineage.
#[derive(Clone, Copy, Debug)]
pub enum ConflictSource {
    /// From the members of its configuration.
    Members,
    /// Another cluster calls it.
    Caller,
    /// A peer says that it was removed.
    Verdict,
    /// It asks those that `--force-new-cluster` has left behind.
    FormerPeers,
}

type WaitingProposals = HashMap<u64, Waiter<Result<Applied, StoreError>>, NumberHashing>;

/// The shared part. The order of the hash maps never matters, because they are only used to look up random tokens.
#[derive(Debug)]
pub struct Link {
    proposals: Mutex<WaitingProposals>,
    reads: Mutex<WaitingReads>,
    calls: Mutex<HashMap<u64, Waiter<Option<Bytes>>>>,
    /// Clients that want a snapshot. None after the engine has stopped.
    snapshot_requests: Mutex<Option<Vec<oneshot::Sender<SnapshotSource>>>>,
    /// Callers that want to know everything about the replica.
    status_requests: Mutex<Vec<oneshot::Sender<kontiki_raft::Status>>>,
    /// Limits the number of snapshots.
    pub snapshot_permits: Arc<Semaphore>,
    /// The state that clients read.
    pub current: Arc<CurrentReader>,
    next_token: AtomicU64,
    /// Bytes of all proposals that are waiting.
    pub pending_bytes: AtomicU64,
    pub leadership: watch::Sender<Leadership>,
    /// True if this member's state contains everything that the cluster had committed when the member started.
    pub caught_up: watch::Sender<bool>,
    /// The newest configuration that was applied here.
    pub configuration: watch::Sender<Arc<Configuration>>,
    /// The first members of the directory of tenants, once the cluster has one.
    pub founders: watch::Sender<Option<Arc<Configuration>>>,
    /// The highest [fence](crate::fence) that was applied here.
    pub fence: watch::Sender<u64>,
    /// The history of what clients can read here, and perhaps of a few more committed commands.
    pub history: Mutex<kontiki_history::History>,
    /// The cluster's feature level, once the member has opened it.
    pub levels: OnceLock<kontiki_engine::level::Levels>,
    /// Why the member must stop. None as long as it need not.
    pub stop_reason: watch::Sender<Option<StopReason>>,
    /// True if the next checkpoint should rewrite the state file, to make it as small as possible.
    pub shrink_wanted: AtomicBool,
    /// True if the file should be rewritten only if that gains something, which is known once history has been removed.
    pub shrink_if_gainful: AtomicBool,
    /// The most bytes that were in use at a checkpoint since the file was rewritten. `u64::MAX` before the first rewrite.
    pub peak_bytes: AtomicU64,
    /// True if the state could not be read at the start, and is not complete again. Readers see an empty or partial
    /// state.
    pub stateless: AtomicBool,
    /// What is known of other lineages, from each [`ConflictSource`].
    conflicts: Mutex<[Option<Conflict>; 4]>,
    /// [`Conflict::isolated`], for every call.
    pub isolated: AtomicBool,
    /// True if the alarm CORRUPT names this member, or nobody.
    pub accused: AtomicBool,
    /// What the state that clients read allows them.
    pub mode: watch::Sender<Mode>,
    /// False if the mode is [`Mode::Primary`], so that ordinary calls need no lock.
    pub is_restricted: AtomicBool,
    /// True while a cutover may throttle the writes.
    pub is_returning_to_etcd: AtomicBool,
    /// Knows whether the data directory is still in its place. A simulated member has none.
    pub files: OnceLock<DirectoryWatch>,
    lineage_name: Mutex<Option<LineageName>>,
    /// A client waits until everything up to this revision that was compacted is also gone from the file.
    pub sweep_wanted: AtomicI64,
    /// If the pauses of a checkpoint are limited: how long they may be for each MiB that it saves.
    pub rests_per_mib: OnceLock<Duration>,
    /// How many callers wait for a checkpoint.
    awaiting_checkpoint: AtomicUsize,
    /// Renewals of leases that will be sent to the leader together.
    pub renewals: Renewals,
    /// True if authentication is enabled in the current state.
    pub auth_enabled: AtomicBool,
    /// The age of simple tokens.
    pub tokens: TokenClock,
    /// Changes of the configuration that the leader was asked for.
    change_requests: Mutex<ChangeRequests>,
    /// Callers that wait for the end of such a change.
    changes: Mutex<BTreeMap<u64, oneshot::Sender<ChangeOutcome>>>,
    /// Grows whenever the state's table of members may have changed.
    pub members_changed: watch::Sender<u64>,
    /// True if this member is a learner.
    pub learner: AtomicBool,
    /// Why this member was removed, if it was.
    pub removed: watch::Sender<Option<StopReason>>,
    /// How many clients wait here for the removal of this very member.
    pub removal_waiters: AtomicUsize,
    pub hub: Arc<Hub>,
    pub counters: Counters,
    pub slow: SlowApplies,
    pub backups: BackupFigures,
    pub(crate) duties: DutyState,
}

/// Counts as a caller that waits for a checkpoint, until it is dropped.
#[derive(Debug)]
pub struct AwaitsCheckpoint(Arc<Link>);

impl Drop for AwaitsCheckpoint {
    fn drop(&mut self) {
        self.0.awaiting_checkpoint.fetch_sub(1, Relaxed);
    }
}

impl Link {
    /// The conflict that matters most.
    pub fn conflict(&self) -> Option<Conflict> {
        self.conflicts.lock().iter().flatten().min_by_key(|conflict| !conflict.isolated).cloned()
    }

    /// Records what a source knows of another lineage, and returns its former record.
    pub fn set_conflict(&self, source: ConflictSource, conflict: Option<Conflict>) -> Option<Conflict> {
        let mut conflicts = self.conflicts.lock();
        let former = std::mem::replace(&mut conflicts[source as usize], conflict);
        self.isolated.store(conflicts.iter().flatten().any(|conflict| conflict.isolated), Relaxed);
        former
    }

    /// Tokens begin at a random number in each life of a process, so an entry from an earlier life answers nobody.
    pub fn new(reader: Reader, first_token: u64, hub: Hub, configuration: Arc<Configuration>) -> Link {
        let auth_enabled = AtomicBool::new(reader.auth_status().0);
        let mode = Mode::of(&reader);
        Link {
            proposals: Mutex::default(),
            reads: Mutex::default(),
            calls: Mutex::default(),
            snapshot_requests: Mutex::new(Some(Vec::new())),
            status_requests: Mutex::default(),
            snapshot_permits: Arc::new(Semaphore::new(SNAPSHOTS_MAX)),
            current: Arc::new(CurrentReader::new(reader)),
            next_token: AtomicU64::new(first_token),
            pending_bytes: AtomicU64::new(0),
            leadership: watch::Sender::new(Leadership::default()),
            caught_up: watch::Sender::new(false),
            configuration: watch::Sender::new(configuration),
            founders: watch::Sender::new(None),
            fence: watch::Sender::new(0),
            history: Mutex::default(),
            levels: OnceLock::new(),
            stop_reason: watch::Sender::new(None),
            shrink_wanted: AtomicBool::new(false),
            shrink_if_gainful: AtomicBool::new(false),
            peak_bytes: AtomicU64::new(u64::MAX),
            stateless: AtomicBool::new(false),
            conflicts: Mutex::default(),
            isolated: AtomicBool::new(false),
            accused: AtomicBool::new(false),
            mode: watch::Sender::new(mode),
            is_restricted: AtomicBool::new(mode != Mode::Primary),
            is_returning_to_etcd: AtomicBool::new(false),
            files: OnceLock::new(),
            lineage_name: Mutex::default(),
            sweep_wanted: AtomicI64::new(0),
            rests_per_mib: OnceLock::new(),
            awaiting_checkpoint: AtomicUsize::new(0),
            renewals: Renewals::default(),
            auth_enabled,
            tokens: TokenClock::new(AuthOptions::default().token_ttl),
            change_requests: Mutex::default(),
            changes: Mutex::default(),
            members_changed: watch::Sender::new(0),
            learner: AtomicBool::new(false),
            removed: watch::Sender::new(None),
            removal_waiters: AtomicUsize::new(0),
            hub: Arc::new(hub),
            counters: Counters::default(),
            slow: SlowApplies::default(),
            backups: BackupFigures::default(),
            duties: DutyState::default(),
        }
    }

    /// Sets the lifetime of simple tokens.
    pub fn with_token_ttl(self, ttl: Duration) -> Link {
        Link { tokens: TokenClock::new(ttl), ..self }
    }

    /// Reads again if authentication is enabled.
    pub fn follow_auth(&self) {
        self.auth_enabled.store(self.reader().auth_status().0, Relaxed);
    }

    /// Reads the mode again.
    pub fn follow_mode(&self) {
        let reader = self.reader();
        self.is_returning_to_etcd.store(reader.standby().is_some_and(|record| is_returning_to_etcd(&record)), Relaxed);
        let mode = Mode::of(&reader);
        self.mode.send_if_modified(|known| std::mem::replace(known, mode) != mode);
        self.is_restricted.store(mode != Mode::Primary, Relaxed);
    }

    /// The name of the lineage, if it is known.
    pub fn lineage_name(&self) -> Option<LineageName> {
        *self.lineage_name.lock()
    }

    /// Takes a name for the lineage, unless an earlier one is known.
    pub fn hear_lineage_name(&self, heard: Option<LineageName>) {
        let mut name = self.lineage_name.lock();
        *name = name.iter().copied().chain(heard).min();
    }

    /// Makes the member stop. Only the first reason counts.
    pub fn fail(&self, reason: StopReason) {
        self.stop_reason.send_if_modified(|known| {
            let first = known.is_none();
            known.get_or_insert(reason);
            first
        });
    }

    /// Stops this member because it was removed from the cluster. If a client waits here for this removal, the member
    /// stops a little later.
    pub fn remove(&self, reason: StopReason) {
        self.removed.send_replace(Some(reason.clone()));
        if self.removal_waiters.load(Relaxed) == 0 {
            self.fail(reason);
        }
    }

    /// True if this member was removed.
    pub fn is_removed(&self) -> bool {
        self.removed.borrow().is_some()
    }

    /// Changes of the configuration that the leader was asked for.
    pub fn change_requests(&self) -> MutexGuard<'_, ChangeRequests> {
        self.change_requests.lock()
    }

    /// Registers a caller that waits for the end of a change.
    pub fn expect_change(&self, id: u64, sender: oneshot::Sender<ChangeOutcome>) {
        self.changes.lock().insert(id, sender);
    }

    /// Removes this caller.
    pub fn forget_change(&self, id: u64) {
        self.changes.lock().remove(&id);
    }

    /// Reports the end of a change to the caller, if there is one here.
    pub fn answer_change(&self, id: u64, outcome: ChangeOutcome) {
        if let Some(sender) = self.changes.lock().remove(&id) {
            let _ = sender.send(outcome);
        }
    }

    /// Records that the state's table of members may have changed.
    pub fn note_members(&self) {
        self.members_changed.send_modify(|count| *count += 1);
    }

    /// Creates a stream for a client's watches. `failed` receives errors of the state.
    pub fn watch_stream(&self, clock: Arc<dyn Clock>, progress_interval: Duration, failed: OnError) -> WatchStream {
        WatchStream::new(self.hub.clone(), self.current.clone(), clock, progress_interval, failed)
    }

    /// True if somebody waits for history before `compacted` to be removed from this state. A reader cannot supply that
    /// revision: during a standby's copy, it reports a later one, which no sweep would reach.
    pub fn awaits_sweep(&self, state: &Reader, compacted: i64) -> bool {
        state.swept() < self.sweep_wanted.load(Relaxed).min(compacted)
    }

    /// Turns [`Link::shrink_if_gainful`] into a defragmentation or drops it, unless it is too early to tell.
    pub fn decide_on_shrinking(&self, state: &Reader, compacted: i64) {
        if self.awaits_sweep(state, compacted) || !self.shrink_if_gainful.swap(false, Relaxed) {
            return;
        }
        if state.size().1 < self.peak_bytes.load(Relaxed) / 8 * 7 {
            self.shrink_wanted.store(true, Relaxed);
        }
    }

    /// A reader of the current state.
    pub fn reader(&self) -> Reader {
        self.current.get()
    }

    /// Replaces the state that clients read.
    pub fn replace_reader(&self, reader: Reader) {
        self.current.replace(reader);
        self.follow_auth();
        self.follow_mode();
        self.note_members();
    }

    /// A new token.
    pub fn token(&self) -> u64 {
        self.next_token.fetch_add(1, Relaxed)
    }

    /// How many proposals are waiting.
    pub fn pending(&self) -> usize {
        self.proposals.lock().len()
    }

    /// Registers a client that waits until its proposal is applied here.
    pub fn expect_proposal(&self, token: u64, waiter: Waiter<Result<Applied, StoreError>>) {
        self.proposals.lock().insert(token, waiter);
    }

    /// Responds to proposals. Tokens that nobody here waits for are ignored.
    pub fn answer_proposals(&self, answers: impl Iterator<Item = (u64, Result<Applied, StoreError>)>) {
        // A client that gets its response may propose again at once, so the lock is free by then.
        let mut waiting = self.proposals.lock();
        let answered: Vec<_> =
            answers.filter_map(|(token, answer)| waiting.remove(&token).map(|waiter| (waiter, answer))).collect();
        drop(waiting);
        for (waiter, answer) in answered {
            let _ = waiter.sender.send(answer); // the client may have gone
        }
    }

    /// Adds a read. True if it is the first of a batch: then the caller must notify the engine.
    pub fn expect_read(&self, waiter: Waiter<Result<(), StoreError>>) -> bool {
        let mut reads = self.reads.lock();
        if reads.stopped {
            return false; // dropping the waiter ends its waiting
        }
        reads.gathering.push(waiter);
        reads.gathering.len() == 1
    }

    /// How many reads are waiting, in a batch or for the next one.
    pub fn reads_waiting(&self) -> usize {
        let reads = self.reads.lock();
        reads.gathering.len() + reads.batches.values().map(Vec::len).sum::<usize>()
    }

    /// True if more than a few calls are waiting. Then it is faster to process them together (decision 30).
    pub fn is_busy(&self) -> bool {
        self.pending() > FEW_CALLS || self.reads_waiting() > FEW_CALLS
    }

    /// Makes a batch of the reads that have gathered. False if there are none.
    pub fn begin_reads(&self, id: ReadId) -> bool {
        let mut reads = self.reads.lock();
        let batch = std::mem::take(&mut reads.gathering);
        let any = !batch.is_empty();
        if any {
            reads.batches.insert(id, batch);
        }
        any
    }

    /// Lets a batch of clients read.
    pub fn finish_reads(&self, id: ReadId) {
        let batch = self.reads.lock().batches.remove(&id);
        for waiter in batch.into_iter().flatten() {
            let _ = waiter.sender.send(Ok(()));
        }
    }

    /// Returns the reads of a batch to the next one.
    pub fn return_reads(&self, id: ReadId) {
        let mut reads = self.reads.lock();
        if let Some(batch) = reads.batches.remove(&id) {
            reads.gathering.extend(batch);
        }
    }

    /// Counts a caller that waits for a checkpoint, until the result is dropped.
    pub fn await_checkpoint(self: &Arc<Link>) -> AwaitsCheckpoint {
        self.awaiting_checkpoint.fetch_add(1, Relaxed);
        AwaitsCheckpoint(Arc::clone(self))
    }

    /// True if a caller is waiting for a checkpoint.
    pub fn is_checkpoint_awaited(&self) -> bool {
        self.awaiting_checkpoint.load(Relaxed) > 0
    }

    /// Registers a client that wants a snapshot.
    pub fn request_snapshot(&self, sender: oneshot::Sender<SnapshotSource>) {
        if let Some(snapshot_requests) = &mut *self.snapshot_requests.lock() {
            snapshot_requests.push(sender);
        }
    }

    /// The clients that have asked for a snapshot since the last call.
    pub fn take_snapshot_requests(&self) -> Vec<oneshot::Sender<SnapshotSource>> {
        self.snapshot_requests.lock().as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// Registers a caller that wants to know everything about the replica.
    pub fn request_status(&self, sender: oneshot::Sender<kontiki_raft::Status>) {
        let mut waiting = self.status_requests.lock();
        waiting.retain(|sender| !sender.is_closed()); // a damaged replica answers nobody
        waiting.push(sender);
    }

    /// True if a caller wants to know everything about the replica.
    pub fn wants_status(&self) -> bool {
        !self.status_requests.lock().is_empty()
    }

    /// Gives a description of the replica to all callers that want one.
    pub fn answer_status(&self, status: &kontiki_raft::Status) {
        for sender in std::mem::take(&mut *self.status_requests.lock()) {
            let _ = sender.send(status.clone()); // the caller may have gone
        }
    }

    /// Registers a caller that waits for a response of the leader.
    pub fn expect_call(&self, token: u64, waiter: Waiter<Option<Bytes>>) {
        self.calls.lock().insert(token, waiter);
    }

    /// Gives the leader's response to the caller. None if there is no leader.
    pub fn answer_call(&self, token: u64, answer: Option<Bytes>) {
        if let Some(waiter) = self.calls.lock().remove(&token) {
            let _ = waiter.sender.send(answer);
        }
    }

    /// Ends everything that has waited for longer than `timeout`.
    pub fn expire(&self, now: Duration, timeout: Duration) {
        let over = |since: Duration| now.saturating_sub(since) > timeout;
        let term = self.leadership.borrow().term;
        let too_long =
            |began: u64| if began == term { StoreError::Timeout } else { StoreError::TimeoutDueToLeaderFail };
        let late: Vec<_> = self.proposals.lock().extract_if(|_, waiter| over(waiter.since)).collect();
        for (_, waiter) in late {
            self.counters.proposals_failed.fetch_add(1, Relaxed);
            let _ = waiter.sender.send(Err(too_long(waiter.term)));
        }
        let mut reads = self.reads.lock();
        let WaitingReads { gathering, batches, .. } = &mut *reads;
        for waiting in batches.values_mut().chain([gathering]) {
            for waiter in waiting.extract_if(.., |waiter| over(waiter.since)) {
                self.counters.read_indexes_failed.fetch_add(1, Relaxed);
                let _ = waiter.sender.send(Err(too_long(waiter.term)));
            }
        }
        drop(reads);
        self.calls.lock().retain(|_, waiter| !over(waiter.since));
    }

    /// True if a caller has asked for something that the state machine looks for with its ticks.
    pub fn awaits_tick(&self) -> bool {
        let has_snapshot_requests = self.snapshot_requests.lock().as_ref().is_some_and(|all| !all.is_empty());
        has_snapshot_requests || self.wants_status()
    }

    /// True if the engine has stopped.
    pub fn has_stopped(&self) -> bool {
        self.reads.lock().stopped
    }

    /// Ends all waiting, because the engine has stopped.
    pub fn stop(&self) {
        for (_, waiter) in self.proposals.lock().drain() {
            let _ = waiter.sender.send(Err(StoreError::Stopped));
        }
        *self.reads.lock() = WaitingReads { stopped: true, ..WaitingReads::default() };
        self.calls.lock().clear();
        self.changes.lock().clear();
        *self.snapshot_requests.lock() = None;
        self.renewals.stop();
    }
}

#[cfg(test)]
mod tests;

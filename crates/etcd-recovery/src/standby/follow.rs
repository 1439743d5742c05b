//! `kontiki standby follow`: does whatever the phase of the record calls for, until the standby has been promoted.

use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use kontiki_kv::standby::{Phase, Record, Refusal, Role};

use super::attach::{Attached, attach};
use super::changes::Changes;
use super::compare::{Pace, compare};
use super::copy::copy;
use super::error::StandbyError;
use super::mirror::{self, Ask};
use super::pair::Pair;
use super::remote::Remote;
use super::reports::{Progress, REPORT_EVERY, Task};
use super::{etcd, fence};

/// How often a follower looks whether a cutover has begun.
pub(super) const LOOK_EVERY: Duration = Duration::from_millis(250);
/// The pause after a failure.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// The pause after a copy has failed. Each attempt makes the source send a snapshot.
const COPY_RETRY_PAUSE: Duration = Duration::from_secs(10);
/// How long the first attempt to set up the standby is repeated, for members that are still starting.
const FIRST_PATIENCE: Duration = Duration::from_secs(5);
/// A task that polls the source pauses for at least this many times as long as its last round took.
const PAUSE_PER_WORK: u32 = 9;
/// How often a replaced etcd is checked for clients, and after how many checks without a response it counts as stopped.
const GUARD_EVERY: Duration = Duration::from_secs(2);
const GUARD_SILENCES_MAX: u32 = 5;

/// The flags of a follower.
#[derive(Clone, Debug)]
pub struct FollowOptions {
    /// Empty for all keys.
    pub prefix: Bytes,
    /// The operator has confirmed that no client can reach the standby, if that is an etcd.
    pub etcd_is_isolated: bool,
    /// The pause between two comparisons. None for no comparisons.
    pub compare_interval: Option<Duration>,
}

/// Why a follower has ended without an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    Promoted,
    /// The record has been removed, or belongs to another replication now.
    Replaced,
    /// It was asked to stop.
    Stopped,
}

/// Keeps the standby up to date until it is promoted, or until `stop` is ready.
pub async fn follow<R: Remote>(
    pair: &Pair<R>,
    options: &FollowOptions,
    stop: impl Future<Output = ()>,
) -> Result<Ending, StandbyError> {
    let follower = Follower { pair, options, progress: Progress::new(pair.new_epoch()) };
    let mut stop = std::pin::pin!(stop);
    let attached = tokio::select! {
        biased;
        () = &mut stop => return Ok(Ending::Stopped),
        attached = follower.attach() => attached?,
    };
    let Some(peer) = attached else { return Ok(Ending::Replaced) };
    let result = tokio::select! {
        biased;
        () = stop => Ok(Ending::Stopped),
        never = follower.keep_reporting(peer) => match never {},
        never = follower.keep_renewing() => match never {},
        result = follower.work(peer) => result,
    };
    follower.sign_off(peer, &result).await;
    result
}

struct Follower<'f, R> {
    pair: &'f Pair<R>,
    options: &'f FollowOptions,
    progress: Progress,
}

impl<R: Remote> Follower<'_, R> {
    /// Returns the cluster ID of the peer in the record, or none if there is nothing to follow.
    async fn attach(&self) -> Result<Option<u64>, StandbyError> {
        let pair = self.pair;
        loop {
            let error = match pair.persist(FIRST_PATIENCE, async || attach(pair, self.options).await).await {
                Ok(Attached::Yes) => {
                    return Ok(Some(pair.persist(FIRST_PATIENCE, async || pair.record().await).await?.peer.cluster_id));
                }
                Ok(Attached::Reversed) => return Ok(None),
                Err(error) => error,
            };
            // A mistake in the flags must end the command, but an existing standby waits for its source to return.
            let status = pair.status().await?;
            let record = status.record.as_ref().filter(|record| record.role == pair.role && !record.is_promoted());
            let Some(record) = record.filter(|_| error.is_transient()) else { return Err(error) };
            self.note(Task::Replay, &Err::<(), _>(error));
            if record.phase == Phase::Following && !self.progress.has_rival(record, status.now_ms) {
                drop(self.progress.report(pair, &status, true).await); // the next attempt reports again
            }
        }
    }

    fn note<T>(&self, task: Task, result: &Result<T, StandbyError>) {
        match result {
            Ok(_) => self.progress.note(self.pair, task, None),
            Err(StandbyError::Refused(Refusal::Superseded)) => {} // the record says what to do instead
            Err(error) => self.progress.note(self.pair, task, Some(format!("{error}; retrying"))),
        }
    }

    /// The record and whether another follower is at work. None if it no longer belongs to this replication.
    async fn look(&self, peer: u64) -> Result<Option<(Record, bool)>, StandbyError> {
        let status = self.pair.status().await?;
        let record = status.record.filter(|record| record.role == self.pair.role && record.peer.cluster_id == peer);
        Ok(record.map(|record| {
            let has_rival = self.progress.has_rival(&record, status.now_ms);
            (record, has_rival)
        }))
    }

    async fn work(&self, peer: u64) -> Result<Ending, StandbyError> {
        let pair = self.pair;
        let mut announced = None;
        loop {
            let looked = self.look(peer).await;
            let Ok(looked) = looked else {
                self.note(Task::Replay, &looked);
                pair.sleep(RETRY_PAUSE).await;
                continue;
            };
            let Some((record, has_rival)) = looked else { return Ok(Ending::Replaced) };
            let mut announce = |step: &'static str| {
                if announced.replace(step) != Some(step) {
                    pair.say(step);
                }
            };
            let result = match record.phase {
                Phase::Promoted { forced, .. } => return Ok(self.guard_former_source(&record, forced).await),
                Phase::Fencing | Phase::Drained | Phase::Aborting => {
                    announce("a cutover is in progress; waiting for its result");
                    Ok(())
                }
                _ if has_rival => {
                    announce("another follower is running; waiting to take over from it");
                    Ok(())
                }
                Phase::Copying { .. } => self.copy().await,
                Phase::Following => {
                    announce("following the source");
                    self.keep_up(&record).await
                }
            };
            match result {
                Err(error) if !error.may_pass() && error != StandbyError::NotStandby => return Err(error),
                Err(_) => self.note(Task::Replay, &result),
                Ok(()) => {}
            }
            pair.sleep(LOOK_EVERY).await;
        }
    }

    async fn copy(&self) -> Result<(), StandbyError> {
        let copied = copy(self.pair, &self.progress).await;
        if copied.as_ref().is_err_and(StandbyError::may_pass) {
            self.note(Task::Replay, &copied);
            self.pair.sleep(COPY_RETRY_PAUSE).await;
        }
        copied
    }

    /// Follows the source until the record changes.
    async fn keep_up(&self, record: &Record) -> Result<(), StandbyError> {
        let pair = self.pair;
        if pair.role == Role::SourceOfEtcd {
            etcd::lift_fences(pair, record.epoch).await?;
        }
        let error = tokio::select! {
            biased;
            () = self.until_changed(record) => return Ok(()),
            error = self.keep_replaying(record) => error,
            error = self.keep_comparing(record) => error,
            never = self.keep_mirroring(record) => match never {},
        };
        match pair.role {
            _ if !error.is_compacted() => Err(error),
            Role::SourceOfEtcd => Err(StandbyError::HistoryGone(pair.state().await?.revision)),
            Role::Standby => {
                pair.warn("the source has compacted revisions that the standby lacks; resynchronizing");
                self.copy().await
            }
        }
    }

    async fn until_changed(&self, record: &Record) {
        loop {
            self.pair.sleep(LOOK_EVERY).await;
            match self.look(record.peer.cluster_id).await {
                Ok(Some((now, false))) if now.epoch == record.epoch && now.phase == record.phase => {}
                Ok(_) => return,
                Err(_) => {} // the other tasks report it
            }
        }
    }

    async fn keep_replaying(&self, record: &Record) -> StandbyError {
        loop {
            let result = self.replay(record).await;
            match result {
                Err(error) if error.is_compacted() || !error.may_pass() => return error,
                _ => self.note(Task::Replay, &result),
            }
            self.pair.sleep(RETRY_PAUSE).await;
        }
    }

    async fn replay(&self, record: &Record) -> Result<Infallible, StandbyError> {
        let revision = self.pair.state().await?.revision;
        self.progress.replayed(revision);
        let mut changes = Changes::after(self.pair, record.epoch, &record.prefix, revision).await?;
        loop {
            let before = changes.replayed;
            changes.advance().await?;
            self.progress.replayed(changes.replayed);
            // The watch first repeats the standby's own revision, which does not show that replaying works again.
            if changes.replayed > before || changes.is_current() {
                self.note(Task::Replay, &Ok(()));
            }
        }
    }

    async fn keep_comparing(&self, record: &Record) -> StandbyError {
        let pair = self.pair;
        let Some(interval) = self.options.compare_interval else { return std::future::pending().await };
        loop {
            let began = pair.clock.now();
            let compared = async {
                let revision = pair.state().await?.revision;
                pair.source_revision_from(revision).await?;
                Ok((revision, compare(pair, &record.prefix, revision, Pace::Half).await?))
            };
            let compared: Result<(i64, u64), StandbyError> = compared.await;
            let pause = match &compared {
                Ok((revision, keys)) => {
                    self.progress.compared(pair.clock.now(), *revision, *keys, None);
                    interval
                }
                Err(error) if !error.may_pass() => return error.clone(),
                Err(_) => RETRY_PAUSE.max(pair.clock.now() - began),
            };
            // A compaction during a comparison is no trouble. The next one uses a newer revision.
            if !compared.as_ref().is_err_and(StandbyError::is_compacted) {
                self.note(Task::Comparison, &compared);
            }
            pair.sleep(pause).await;
        }
    }

    async fn keep_mirroring(&self, record: &Record) -> Infallible {
        let pair = self.pair;
        let mut compacted = 1;
        let leases = async || mirror::leases(pair, record, Ask::New).await;
        let accounts = async || mirror::accounts(pair, record, pair.record().await?.accounts_mark).await;
        let compaction = async || mirror::compaction(pair, record.epoch, compacted).await.map(|now| compacted = now);
        tokio::select! {
            biased;
            never = self.repeat(Task::Leases, Duration::from_secs(1), leases) => never,
            never = self.repeat(Task::Accounts, Duration::from_secs(3), accounts) => never,
            never = self.repeat(Task::Compaction, Duration::from_secs(3), compaction) => never,
        }
    }

    async fn repeat(
        &self,
        task: Task,
        interval: Duration,
        mut step: impl AsyncFnMut() -> Result<(), StandbyError>,
    ) -> Infallible {
        loop {
            let began = self.pair.clock.now();
            let result = step().await;
            self.note(task, &result);
            // The time of a failure is that of a timeout, and not of work.
            let work = if result.is_ok() { self.pair.clock.now() - began } else { Duration::ZERO };
            self.pair.sleep(interval.max(work * PAUSE_PER_WORK)).await;
        }
    }

    /// An etcd that expired a lease would make a revision of its own. So this runs in every phase, and in every follower.
    async fn keep_renewing(&self) -> Infallible {
        if self.pair.role == Role::Standby {
            return std::future::pending().await;
        }
        loop {
            self.note(Task::Renewal, &etcd::renew_all(self.pair).await);
            self.pair.sleep(etcd::RENEW_EVERY).await;
        }
    }

    async fn keep_reporting(&self, peer: u64) -> Infallible {
        let pair = self.pair;
        let is_working = std::cell::Cell::new(true);
        // Sampling has a loop of its own, so that a source that hangs does not silence the reports.
        let sample = async {
            loop {
                let at = pair.clock.now();
                if is_working.get() {
                    let head = pair.source_head().await;
                    head.iter().for_each(|head| self.progress.sampled(at, head.revision));
                    self.note(Task::Source, &head);
                }
                pair.sleep(REPORT_EVERY / 2).await;
            }
        };
        let report = async {
            loop {
                if let Ok(is_reported) = self.report(peer, false).await {
                    is_working.set(is_reported);
                }
                pair.sleep(REPORT_EVERY).await;
            }
        };
        tokio::select! { biased; never = sample => never, never = report => never }
    }

    /// Returns false if this follower has nothing to do at present.
    async fn report(&self, peer: u64, is_last: bool) -> Result<bool, StandbyError> {
        let status = self.pair.status().await?;
        let is_own = |record: &Record| {
            record.role == self.pair.role
                && record.peer.cluster_id == peer
                && matches!(record.phase, Phase::Copying { .. } | Phase::Following)
                && !self.progress.has_rival(record, status.now_ms)
        };
        if !status.record.as_ref().is_some_and(is_own) {
            return Ok(false);
        }
        self.progress.report(self.pair, &status, is_last).await.map(|()| true)
    }

    /// Stores why the follower ends. If that fails, the missing reports show it a little later.
    async fn sign_off(&self, peer: u64, result: &Result<Ending, StandbyError>) {
        let pair = self.pair;
        self.progress.forget_troubles();
        let difference = match result {
            Ok(Ending::Promoted | Ending::Replaced) => return,
            Err(StandbyError::Diverged { revision, difference }) => Some((*revision, difference.clone())),
            Err(StandbyError::SourceBehind { source_revision, standby }) => {
                Some((*standby, format!("the source is only at revision {source_revision}")))
            }
            Ok(Ending::Stopped) | Err(_) => None,
        };
        if let Some((revision, difference)) = difference {
            self.progress.compared(pair.clock.now(), revision, 0, Some(difference));
        } else if let Err(error) = result {
            self.progress.stopped_by(error);
        }
        let sign_off = async {
            if self.report(peer, true).await == Ok(true) && pair.role == Role::SourceOfEtcd {
                etcd::fence_while_idle(pair).await;
            }
        };
        pair.within(FIRST_PATIENCE, sign_off).await;
    }

    /// A fenced etcd still serves reads. Until it is stopped, this reports any client that uses it.
    async fn guard_former_source(&self, record: &Record, forced: bool) -> Ending {
        let pair = self.pair;
        if forced || pair.role != Role::Standby || !record.prefix.is_empty() {
            return Ending::Promoted;
        }
        if matches!(pair.source_status().await, Ok(Some(_))) {
            return Ending::Promoted; // it refuses reads
        }
        self.progress.forget_troubles();
        pair.say("the standby has been promoted; checking that no client uses the old etcd, until it is stopped");
        let mut earlier = pair.source.activity().await;
        let mut silences = 0;
        while silences < GUARD_SILENCES_MAX {
            pair.sleep(GUARD_EVERY).await;
            let activity = pair.source.activity().await;
            silences = if activity.members == 0 { silences + 1 } else { 0 };
            let is_unfenced = activity.members > 0 && fence::raised(&pair.source).await.is_ok_and(|it| it.is_empty());
            let clients = fence::clients_between(&earlier, &activity);
            earlier = activity;
            let Ok(status) = pair.status().await else { continue };
            if status.record.as_ref().is_none_or(|now| now.epoch != record.epoch) {
                return Ending::Replaced;
            }
            let trouble = match clients {
                _ if is_unfenced => Some("the old etcd is no longer fenced, and accepts writes: stop it".to_owned()),
                Some(clients) => Some(format!("clients are reading stale data from the old etcd ({clients}): stop it")),
                None => None,
            };
            let had_trouble = status.record.as_ref().is_some_and(|now| now.report.trouble.is_some());
            let must_report = had_trouble || trouble.is_some();
            self.progress.note(pair, Task::Source, trouble);
            if must_report {
                drop(self.progress.report(pair, &status, true).await); // the next round reports again
            }
        }
        Ending::Promoted
    }
}

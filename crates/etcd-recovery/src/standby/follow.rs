//! `kontiki standby follow`: does whatever the phase of the record calls for, until the standby has been promoted.

use std::cell::Cell;
use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use kontiki_kv::standby::{Phase, Record, Refusal, Role, Takeover};
use tokio::sync::watch;

use super::attach::{Attached, attach};
use super::changes::Changes;
use super::compare::{Pace, compare};
use super::copy::copy;
use super::error::StandbyError;
use super::guard::{Until, guard_former_source};
use super::mirror;
use super::pair::Pair;
use super::reads::Ask;
use super::remote::Remote;
use super::reports::{Progress, REPORT_EVERY, SILENCE_MS, Task, record_difference};
use super::{etcd, fence, history, seal};

/// How often a follower looks whether a cutover has begun.
pub(super) const LOOK_EVERY: Duration = Duration::from_millis(250);
/// The pause after a failure.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// The pause after a copy has failed. Each attempt makes the source send a snapshot.
const COPY_RETRY_PAUSE: Duration = Duration::from_secs(10);
/// How long the first attempt to set up the standby is repeated, for members that are still starting.
const FIRST_PATIENCE: Duration = Duration::from_secs(5);
/// How long a follower that ends tries to record a difference.
const LAST_PATIENCE: Duration = Duration::from_secs(30);
/// A task that polls the source pauses for at least this many times as long as its last round took.
const PAUSE_PER_WORK: u32 = 9;
/// The longest pause of that kind for replication itself.
const REST_MAX: Duration = Duration::from_secs(30);
/// After this time without a response, the source of an etcd may have been given up.
const SOURCE_LOST: Duration = Duration::from_secs(3);
/// The cutover needs its record for a moment after the promotion.
const REVERSE_AFTER: Duration = Duration::from_secs(1);
const ETCD_IN_USE: &str = "another client is writing to the etcd standby while the source is unreachable, so the \
                           follower has stopped renewing etcd's leases. If etcd is the primary now, run `kontiki \
                           standby promote --force`";

/// The flags of a follower.
#[derive(Clone, Debug)]
pub struct FollowOptions {
    /// Empty for all keys.
    pub prefix: Bytes,
    /// The operator has confirmed that no client can reach the standby, if that is an etcd.
    pub etcd_is_isolated: bool,
    /// The pause between two comparisons. None for no comparisons.
    pub compare_interval: Option<Duration>,
    /// The operator vouches that the source has not been rebuilt, where that cannot be checked.
    pub assumes_same_source: bool,
    /// After a cutover, the caller follows in the other direction.
    pub reverses: bool,
}

/// Why a follower has ended without an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    Promoted,
    /// The record has been removed, or belongs to another replication now.
    Replaced,
    /// The two stores have exchanged their roles, or may do so now.
    Reversed,
    /// It was asked to stop.
    Stopped,
}

/// Keeps the standby up to date until it is promoted, or until `stop` is ready.
pub async fn follow<R: Remote>(
    pair: &Pair<R>,
    options: &FollowOptions,
    stop: impl Future<Output = ()>,
) -> Result<Ending, StandbyError> {
    let follower =
        Follower { pair, options, progress: Progress::new(pair.new_epoch()), record_seen: Cell::new(pair.clock.now()) };
    let mut stop = std::pin::pin!(stop);
    let attached = tokio::select! {
        biased;
        () = &mut stop => return Ok(Ending::Stopped),
        () = etcd::until_taken_over(pair) => Err(StandbyError::EtcdHasTakenOver),
        attached = follower.attach() => attached,
    };
    let peer = match attached {
        Ok(Some(peer)) => peer,
        Ok(None) => return Ok(Ending::Reversed),
        Err(error) => return follower.seal_if_owed(stop).await.ok_or(error),
    };
    let result = tokio::select! {
        biased;
        () = &mut stop => Ok(Ending::Stopped),
        () = etcd::until_taken_over(pair) => Err(StandbyError::EtcdHasTakenOver),
        never = follower.keep_reporting(peer) => match never {},
        never = follower.keep_renewing() => match never {},
        result = follower.work(peer) => result,
    };
    if result.is_err()
        && let Some(ending) = follower.seal_if_owed(stop).await
    {
        return Ok(ending);
    }
    follower.sign_off(peer, &result).await;
    result
}

/// True while a watch is open that has been checked to continue the standby's history. At any other time, the source
/// may have been restored from a backup, and its older users and leases must not replace the standby's.
type Continuity = watch::Sender<bool>;

struct Follower<'f, R> {
    pair: &'f Pair<R>,
    options: &'f FollowOptions,
    progress: Progress,
    /// When the store with the record last responded.
    record_seen: Cell<Duration>,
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

    /// A forced promotion may be the cause of an error, or may have coincided with it. The follower must then go on.
    async fn seal_if_owed(&self, stop: impl Future<Output = ()>) -> Option<Ending> {
        if seal::is_owed(self.pair).await != Ok(true) {
            return None;
        }
        tokio::select! {
            biased;
            () = stop => Some(Ending::Stopped),
            () = seal::keep_trying(self.pair, &self.progress) => Some(Ending::Promoted),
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
        self.record_seen.set(self.pair.clock.now());
        let record = status.record.filter(|record| record.role == self.pair.role && record.peer.cluster_id == peer);
        let Some(record) = record else { return Ok(None) };
        let has_rival = self.has_rival(&record, status.now_ms).await;
        Ok(Some((record, has_rival)))
    }

    /// True if another follower is at work, unless that one has lost the source and this one has not.
    async fn has_rival(&self, record: &Record, now_ms: u64) -> bool {
        if !self.progress.has_rival(record, now_ms) {
            return false;
        }
        let report = &record.report;
        let is_blind = report.trouble.is_some() && now_ms.abs_diff(report.source_seen_ms) > 2 * SILENCE_MS;
        !(is_blind && self.pair.within(REPORT_EVERY, self.sample(true)).await.is_some_and(|sample| sample.is_ok()))
    }

    /// Reads the source's revision. That of a fenced source says nothing about the lag, because its clients have left.
    async fn sample(&self, looks_for_fence: bool) -> Result<i64, StandbyError> {
        let pair = self.pair;
        let at = pair.clock.now();
        if looks_for_fence
            && !fence::raised(&pair.source).await.map_err(StandbyError::at_source)?.is_empty()
            && matches!(pair.record().await?.phase, Phase::Copying { .. } | Phase::Following)
        {
            return Err(StandbyError::SourceIsFenced);
        }
        let revision = pair.source_head().await?.revision;
        self.progress.sampled(at, revision);
        Ok(revision)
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
                Phase::Promoted { .. } if record.is_contested() => {
                    seal::keep_trying(pair, &self.progress).await;
                    return Ok(Ending::Promoted);
                }
                Phase::Promoted { takeover: Takeover::Drained, .. } if self.options.reverses => {
                    guard_former_source(pair, &self.progress, &record, Until::Unused).await;
                    pair.sleep(REVERSE_AFTER).await;
                    return Ok(Ending::Reversed);
                }
                Phase::Promoted { .. } => {
                    let is_current = guard_former_source(pair, &self.progress, &record, Until::Stopped).await;
                    return Ok(if is_current { Ending::Promoted } else { Ending::Replaced });
                }
                Phase::Fencing | Phase::Drained | Phase::Aborting => {
                    announce("a cutover is in progress; waiting for its result");
                    Ok(())
                }
                _ if record.difference().is_some() => StandbyError::check_record(&record),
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
        let copied = copy(self.pair, &self.progress, self.options.assumes_same_source).await;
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
        let is_continuous = Continuity::new(false);
        let error = tokio::select! {
            biased;
            () = self.until_changed(record) => return Ok(()),
            error = self.keep_replaying(record, &is_continuous) => error,
            error = self.keep_comparing(record) => error,
            never = self.keep_mirroring(record, &is_continuous) => match never {},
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
                Ok(Some((now, false)))
                    if (now.epoch, now.phase, now.difference()) == (record.epoch, record.phase, None) => {}
                Ok(_) => return,
                Err(_) => {} // the other tasks report it
            }
        }
    }

    async fn keep_replaying(&self, record: &Record, is_continuous: &Continuity) -> StandbyError {
        let clock = &self.pair.clock;
        let mut rest_until = Duration::ZERO;
        loop {
            let result = self.replay(record, is_continuous, &mut rest_until).await;
            is_continuous.send_replace(false);
            match result {
                Err(error) if error.is_compacted() || !error.may_pass() => return error,
                _ => self.note(Task::Replay, &result),
            }
            clock.sleep_until(rest_until.max(clock.now() + RETRY_PAUSE)).await;
        }
    }

    /// After a comparison, this sets the earliest time of the next attempt, so that a standby that keeps failing does not
    /// keep the source busy.
    async fn replay(
        &self,
        record: &Record,
        is_continuous: &Continuity,
        rest_until: &mut Duration,
    ) -> Result<Infallible, StandbyError> {
        let revision = self.pair.state().await?.revision;
        self.progress.replayed(revision);
        let mut changes = Changes::after(self.pair, record.epoch, &record.prefix, revision).await?;
        // Without a recorded history, only a comparison shows that the source has not been rolled back.
        let is_unproven = self.pair.role == Role::Standby && changes.continuity == history::Continuity::Unknown;
        // If the operator wants no comparisons, the standby's last revision has to do. That revision may belong to another
        // customer, and it has no change if a restore has bumped the source to it.
        if is_unproven && self.options.compare_interval.is_some()
            || !record.prefix.is_empty()
            || !changes.check_start().await?
        {
            let began = self.pair.clock.now();
            compare(self.pair, &record.prefix, revision, Pace::Full).await?;
            let now = self.pair.clock.now();
            *rest_until = now + REST_MAX.min((now - began) * PAUSE_PER_WORK);
        }
        self.pair.etcd_revision_max.set(revision);
        is_continuous.send_replace(true);
        loop {
            // An open watch alone does not show that replaying works again.
            if changes.replayed > revision || changes.is_current() {
                self.note(Task::Replay, &Ok(()));
            }
            changes.advance().await?;
            self.progress.replayed(changes.replayed);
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
                    self.progress.compared(pair.clock.now(), *revision, *keys);
                    self.progress.passwords_are_due.set(true);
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

    async fn keep_mirroring(&self, record: &Record, is_continuous: &Continuity) -> Infallible {
        let pair = self.pair;
        let mut compacted = 1;
        let leases = async || mirror::leases(pair, record, Ask::New).await;
        let accounts = async || {
            let doubts_mark = self.progress.passwords_are_due.take() && mirror::hides_password_changes(pair).await?;
            mirror::accounts(pair, record, pair.record().await?.accounts_mark.filter(|_| !doubts_mark)).await
        };
        let compaction = async || mirror::compaction(pair, record.epoch, compacted).await.map(|now| compacted = now);
        let place = async || history::advance(pair, record.epoch).await.map(drop);
        tokio::select! {
            biased;
            never = self.repeat(Task::Place, Duration::from_secs(1), is_continuous, place) => never,
            never = self.repeat(Task::Leases, Duration::from_secs(1), is_continuous, leases) => never,
            never = self.repeat(Task::Accounts, Duration::from_secs(3), is_continuous, accounts) => never,
            never = self.repeat(Task::Compaction, Duration::from_secs(3), is_continuous, compaction) => never,
        }
    }

    /// A step that has begun is finished even if replaying fails meanwhile. Otherwise, a full standby would never be
    /// compacted.
    async fn repeat(
        &self,
        task: Task,
        interval: Duration,
        is_continuous: &Continuity,
        mut step: impl AsyncFnMut() -> Result<(), StandbyError>,
    ) -> Infallible {
        let mut continuity = is_continuous.subscribe();
        loop {
            drop(continuity.wait_for(|is_continuous| *is_continuous).await); // the sender outlives this function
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
            std::future::pending::<()>().await;
        }
        let pair = self.pair;
        // The etcd's revision when its source was lost.
        let mut at_loss = None;
        loop {
            if pair.clock.now() < self.record_seen.get() + SOURCE_LOST {
                at_loss = None;
            } else if let Some(Ok(head)) = pair.within(etcd::RENEW_EVERY, pair.standby.head()).await
                && head.revision > pair.etcd_revision_max.get().max(*at_loss.get_or_insert(head.revision))
            {
                // An operator may have moved the clients without a promotion, and their locks must expire.
                self.progress.note(pair, Task::Renewal, Some(ETCD_IN_USE.to_owned()));
                pair.sleep(etcd::RENEW_EVERY).await;
                continue;
            }
            self.note(Task::Renewal, &etcd::renew_all(pair).await);
            pair.sleep(etcd::RENEW_EVERY).await;
        }
    }

    async fn keep_reporting(&self, peer: u64) -> Infallible {
        let pair = self.pair;
        let is_working = Cell::new(true);
        // Sampling has a loop of its own, so that a source that hangs does not silence the reports.
        let sample = async {
            let mut last = None;
            let mut may_be_fenced = true;
            loop {
                if is_working.get() {
                    // Listing the alarms is a write to etcd's log, and a source whose revision grows has no fence.
                    let sample = self.sample(may_be_fenced).await;
                    self.note(Task::Source, &sample);
                    may_be_fenced = sample.is_err() || sample.as_ref().ok() == last.as_ref();
                    last = sample.ok();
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
        };
        let Some(record) = status.record.as_ref().filter(|record| is_own(record)) else { return Ok(false) };
        if self.has_rival(record, status.now_ms).await {
            return Ok(false);
        }
        self.progress.report(self.pair, &status, is_last).await.map(|()| true)
    }

    /// Stores why the follower ends. If that fails, the missing reports show it a little later.
    async fn sign_off(&self, peer: u64, result: &Result<Ending, StandbyError>) {
        let pair = self.pair;
        self.progress.forget_troubles();
        match result {
            Ok(Ending::Promoted | Ending::Replaced | Ending::Reversed) => return,
            Ok(Ending::Stopped) => {}
            Err(error) if error.difference().is_some() => {
                if let Err(error) = pair.persist(LAST_PATIENCE, async || record_difference(pair, error).await).await {
                    pair.warn(format!("cannot record the divergence ({error}): do not restart the follower"));
                }
            }
            Err(error) => self.progress.stopped_by(error),
        }
        let sign_off = async {
            if self.report(peer, true).await == Ok(true) && pair.role == Role::SourceOfEtcd {
                etcd::fence_while_idle(pair).await;
            }
        };
        pair.within(FIRST_PATIENCE, sign_off).await;
    }
}

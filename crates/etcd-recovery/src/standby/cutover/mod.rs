//! Switches over to a standby, so that at most one side accepts writes at any time.
//!
//! Every step is recorded before the source is touched: the cutover before its fence is raised, and an abort before the
//! fence is lifted. The record accepts a promotion only for a cutover that has not been aborted.

mod checks;
mod forced;

use std::time::Duration;

use kontiki_kv::standby::{Action, Fence, Phase, Record, Refusal, Role};

pub use self::checks::check;
pub use self::forced::{Forced, force};
use super::changes::Changes;
use super::compare::compare_counts;
use super::error::{HookError, StandbyError};
use super::follow::LOOK_EVERY;
use super::mirror;
use super::pair::Pair;
use super::reads::Ask;
use super::remote::{Activity, Remote};
use super::{etcd, fence};

/// How long a step that does not keep clients waiting is repeated.
const PATIENCE: Duration = Duration::from_secs(30);
/// The fence is raised once the standby catches up with a reading of the source's revision within this time.
const NEARLY_CURRENT: Duration = Duration::from_millis(250);
/// While writes are paused, all leases are read again only if they are at most this many.
const LEASES_IN_PAUSE_MAX: usize = 1_000;
/// How long the last look at a fenced etcd may take. The operator may have stopped it to disconnect its clients.
const LAST_LOOK: Duration = Duration::from_millis(300);
/// The same for a source that must still be told something.
const LAST_CALL: Duration = Duration::from_secs(5);
/// A shared source goes on counting revisions, and tells them to watchers that have not been switched yet. The standby
/// skips this many, so that those watchers miss none of its events.
const PREFIX_BUMP: u64 = 1_000_000_000;

/// The flags of a cutover.
#[derive(Clone, Copy, Debug)]
pub struct Terms {
    /// The cutover is given up if catching up, draining, or the departure of the clients takes longer.
    pub timeout: Duration,
    /// The operator vouches that no client uses the source, where that cannot be checked.
    pub ignores_clients: bool,
    /// False for an import, which leaves its source alone.
    pub fences: bool,
}

/// A standby that has taken over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Promotion {
    /// Its revision at that moment.
    pub revision: i64,
    /// For how long neither side accepted writes. None if an earlier run has raised the fence.
    pub pause: Option<Duration>,
    /// True if the source is an etcd that still responds to reads.
    pub source_serves_reads: bool,
}

/// What became of a cutover that has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Aftermath {
    /// It has changed nothing.
    NotBegun,
    /// The source accepts writes again.
    Aborted {
        /// True if clients may have been switched to the standby.
        after_switch: bool,
    },
    /// The source may still be fenced, because the abort has failed too.
    Stuck(StandbyError),
    /// The standby has taken over, but its clients have not been switched.
    Promoted,
}

/// Why a cutover has failed, and what became of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failed {
    pub error: StandbyError,
    pub aftermath: Aftermath,
}

/// Checks, fences the source, drains, verifies and promotes, or continues an earlier attempt to do so. `switch` moves the
/// clients, and can be called again by a later run.
pub async fn promote<R: Remote>(
    pair: &Pair<R>,
    terms: Terms,
    switch: impl AsyncFn() -> Result<(), HookError>,
) -> Result<Promotion, Failed> {
    let record = begin(pair, terms).await.map_err(|error| Failed { error, aftermath: Aftermath::NotBegun })?;
    let mut cutover = Cutover { pair, terms, record, fenced_at: None, has_switched: false };
    let promoted = tokio::select! {
        biased;
        promoted = cutover.run(&switch) => promoted,
        never = etcd::keep_renewing(pair) => match never {},
    };
    let revision = match promoted {
        Ok(revision) => revision,
        Err(error) => {
            let aftermath = match abort_epoch(pair, Some(cutover.record.epoch)).await {
                Ok(_) => Aftermath::Aborted { after_switch: cutover.has_switched },
                Err(StandbyError::AlreadyPromoted) => Aftermath::Promoted,
                Err(error) => Aftermath::Stuck(error),
            };
            return Err(Failed { error, aftermath });
        }
    };
    // An etcd cannot hold writes back, so its clients must not arrive before the decision.
    if pair.role == Role::SourceOfEtcd {
        // This comes first, because changing a role can invalidate the tokens of clients.
        if pair.within(LAST_LOOK, etcd::unmark(pair)).await != Some(Ok(())) {
            pair.warn("etcd may still have the role that marks it as a standby: run this command again to remove it");
        }
        switch()
            .await
            .map_err(|error| Failed { error: StandbyError::Switch(error), aftermath: Aftermath::Promoted })?;
    }
    let pause = cutover.fenced_at.map(|fenced_at| pair.clock.now() - fenced_at);
    let is_etcd = terms.fences && cutover.record.prefix.is_empty() && pair.role == Role::Standby;
    let source_serves_reads = is_etcd
        && pair.within(LAST_CALL, pair.source_status()).await.is_some_and(|status| matches!(status, Ok(None)))
        && is_running(&pair.source.activity().await);
    Ok(Promotion { revision, pause, source_serves_reads })
}

fn is_running(etcd: &Activity) -> bool {
    etcd.members > 0 || !etcd.stalled.is_empty()
}

/// The record, unless it is about the promotion of a store that a later cutover has replaced again.
async fn current_record<R: Remote>(pair: &Pair<R>) -> Result<Record, StandbyError> {
    let record = pair.record().await?;
    let may_be_outdated = record.is_promoted() && pair.role == Role::Standby;
    if may_be_outdated && !fence::raised(&pair.standby).await.map_err(StandbyError::at_standby)?.is_empty() {
        return Err(StandbyError::NotStandby);
    }
    Ok(record)
}

/// Returns the record of a cutover that has begun, now or earlier.
async fn begin<R: Remote>(pair: &Pair<R>, terms: Terms) -> Result<Record, StandbyError> {
    let mut record = pair.persist(PATIENCE, async || current_record(pair).await).await?;
    if record.phase == Phase::Aborting {
        pair.say("finishing an earlier abort first");
        abort(pair).await?;
    } else if !matches!(record.phase, Phase::Copying { .. } | Phase::Following) {
        // The cutover may have gone as far as stopping the source, so a source that does not respond is no error.
        match pair.within(LAST_CALL, checks::check_peer(pair, &record)).await {
            Some(Err(error)) if !error.is_transient() => return Err(error),
            _ if record.is_promoted() => pair.say("the standby has already been promoted"),
            _ => pair.say("continuing an interrupted cutover"),
        }
        return Ok(record);
    }
    let former = check(pair, terms).await?;
    let epoch = pair.new_epoch();
    let begun =
        pair.persist(PATIENCE, async || pair.apply(former, Action::BeginCutover { next_epoch: epoch }).await).await;
    // The command may have been applied even though its response was lost.
    record = pair.persist(PATIENCE, async || pair.record().await).await?;
    if record.epoch != epoch {
        return Err(begun.err().unwrap_or(Refusal::Superseded.into()));
    }
    Ok(record)
}

struct Cutover<'c, R> {
    pair: &'c Pair<R>,
    terms: Terms,
    /// The record at the start of this run.
    record: Record,
    fenced_at: Option<Duration>,
    has_switched: bool,
}

impl<R: Remote> Cutover<'_, R> {
    /// Returns the revision of the promotion.
    async fn run(&mut self, switch: &impl AsyncFn() -> Result<(), HookError>) -> Result<i64, StandbyError> {
        let pair = self.pair;
        match self.record.phase {
            Phase::Promoted { revision, forced } => {
                if forced {
                    self.fence_late().await;
                } else {
                    pair.within(LAST_CALL, self.stop_reads_late()).await;
                }
                return Ok(revision);
            }
            Phase::Fencing => self.fence_and_drain().await?,
            _ => self.has_switched = true, // perhaps by an earlier run
        }
        let is_whole = self.record.prefix.is_empty();
        if self.terms.fences {
            if pair.role == Role::Standby {
                self.has_switched = true;
                switch().await.map_err(StandbyError::Switch)?;
            }
            if is_whole { self.disconnect_clients().await? } else { self.drain_expiries().await? }
        }
        if pair.role == Role::SourceOfEtcd {
            pair.persist(self.terms.timeout, async || etcd::renew_all(pair).await).await?;
        }
        let bump = if is_whole || !self.terms.fences { 0 } else { PREFIX_BUMP };
        let epoch = self.record.epoch;
        let applied =
            pair.persist(PATIENCE, async || pair.apply(epoch, Action::Promote { bump, forced: false }).await).await;
        match pair.persist(PATIENCE, async || pair.record().await).await? {
            Record { phase: Phase::Promoted { revision, .. }, .. } => Ok(revision),
            _ => Err(applied.err().unwrap_or(Refusal::Superseded.into())),
        }
    }

    /// Repeats a step until the timeout of the cutover.
    async fn in_time<T>(
        &self,
        what: &str,
        step: impl AsyncFnMut() -> Result<T, StandbyError>,
    ) -> Result<T, StandbyError> {
        let timeout = self.terms.timeout;
        // The second limit is for a step that never ends. The first one gives the better message.
        match self.pair.within(timeout.saturating_add(LAST_CALL), self.pair.persist(timeout, step)).await {
            Some(Err(error)) if error.is_compacted() => Err(StandbyError::TooFarBehind),
            Some(result) => result,
            None => Err(StandbyError::Timeout(what.to_owned())),
        }
    }

    async fn changes(&self) -> Result<Changes<'_, R>, StandbyError> {
        let state = self.pair.state().await?;
        if state.record.epoch != self.record.epoch {
            return Err(Refusal::Superseded.into());
        }
        Changes::after(self.pair, self.record.epoch, &self.record.prefix, state.revision).await
    }

    async fn fence_and_drain(&mut self) -> Result<(), StandbyError> {
        let pair = self.pair;
        let record = &self.record;
        // The follower closes its watch meanwhile, which would otherwise count as a client.
        pair.sleep(2 * LOOK_EVERY).await;
        // The watch stays open for the drain, because etcd starts a new one with a delay.
        let catch_up = async || {
            if pair.role == Role::SourceOfEtcd {
                etcd::lift_fences(pair, record.epoch).await?;
            }
            let mut changes = self.changes().await?;
            mirror::leases(pair, record, Ask::New).await?;
            loop {
                let began = pair.clock.now();
                changes.advance_to(pair.source_head().await?.revision).await?;
                if pair.clock.now() - began <= NEARLY_CURRENT || !self.terms.fences {
                    return Ok(changes);
                }
            }
        };
        let mut open = Some(self.in_time("the standby was catching up with the source", catch_up).await?);

        if self.terms.fences {
            // This may be the continuation of a cutover whose checks ran long ago.
            pair.persist(self.terms.timeout, async || fence::check_source_is_primary(pair).await).await?;
        }
        let fenced_at = pair.clock.now();
        if self.terms.fences {
            self.in_time("fencing the source", async || self.raise_fence().await).await?;
            pair.say("the source is fenced; writes are paused");
        }
        let drain = async || {
            let mut changes = match open.take() {
                Some(changes) => changes,
                None => self.changes().await?,
            };
            changes.advance_to(pair.source_head().await?.revision).await?;
            let revision = changes.replayed;
            drop(changes);
            self.verify(revision).await?;
            pair.apply(record.epoch, Action::Drained).await.map(|()| revision)
        };
        let revision = self.in_time("draining the source", drain).await?;
        pair.say(format!("the standby has all data of the source, up to revision {revision}"));
        drop(open);
        self.fenced_at = Some(fenced_at);
        Ok(())
    }

    /// Every attempt looks for an abort first, because the fence of a prefix is hard to lift once that has finished.
    async fn raise_fence(&self) -> Result<(), StandbyError> {
        let current = self.pair.record().await?;
        if current.epoch != self.record.epoch || !matches!(current.phase, Phase::Fencing | Phase::Drained) {
            return Err(Refusal::Superseded.into());
        }
        fence::raise(self.pair, &self.record).await
    }

    /// The checks have compared all keys, and each revision since then has been checked against the one before it.
    async fn verify(&self, revision: i64) -> Result<(), StandbyError> {
        let pair = self.pair;
        let record = &self.record;
        let counts = compare_counts(pair, &record.prefix, revision);
        let leases = mirror::leases(pair, record, Ask::AllUpTo(LEASES_IN_PAUSE_MAX));
        let accounts = async {
            match self.terms.fences {
                true if record.prefix.is_empty() => self.check_accounts().await,
                true => Ok(()), // the fence has changed the roles
                false => mirror::accounts(pair, record, record.accounts_mark).await,
            }
        };
        futures_util::future::try_join3(counts, leases, accounts).await.map(drop)
    }

    /// No alarm stops changes of users and roles.
    async fn check_accounts(&self) -> Result<(), StandbyError> {
        let is_same = self.record.accounts_mark == Some(mirror::accounts_mark(self.pair).await?);
        if is_same { Ok(()) } else { Err(StandbyError::AccountsChanged) }
    }

    /// Makes sure that no client goes on reading from the source, whose data is about to become stale.
    async fn disconnect_clients(&self) -> Result<(), StandbyError> {
        let pair = self.pair;
        let is_etcd = pair.role == Role::Standby && !pair.source.is_kontiki();
        if is_etcd {
            self.until_etcd_is_unused().await?;
        }
        let look = async || {
            let fences = fence::raised(&pair.source).await.map_err(StandbyError::at_source)?;
            let revision = pair.source_head().await?.revision;
            if !fences.contains(&Fence::of(self.record.epoch)) || revision != pair.state().await?.revision {
                return Err(StandbyError::FenceLifted);
            }
            if pair.source.is_kontiki() {
                let fence = Fence::of(self.record.epoch).stopping_reads();
                fence::set(&pair.source, fence, true).await.map_err(StandbyError::at_source)?;
            }
            Ok(())
        };
        let looked = match is_etcd {
            true => pair.within(LAST_LOOK, look()).await,
            false => pair.within(LAST_CALL, pair.persist(LAST_CALL, look)).await,
        };
        match looked {
            Some(Err(StandbyError::FenceLifted)) => Err(StandbyError::FenceLifted),
            // The fence is durable, so a source that is down stays fenced.
            Some(Err(_)) | None if !is_etcd => {
                pair.warn(
                    "the source does not respond, so it may serve stale reads later: run this command again then",
                );
                Ok(())
            }
            _ => Ok(()),
        }
    }

    async fn until_etcd_is_unused(&self) -> Result<(), StandbyError> {
        let pair = self.pair;
        let began = pair.clock.now();
        let mut has_told = false;
        while !self.terms.ignores_clients
            && let Some(clients) = fence::clients(pair, &pair.source).await
        {
            let waited = pair.clock.now() - began;
            if waited >= self.terms.timeout {
                return Err(StandbyError::Timeout(format!("waiting for etcd's clients to disconnect ({clients})")));
            }
            if waited >= NEARLY_CURRENT && !std::mem::replace(&mut has_told, true) {
                pair.say(format!("etcd still has clients ({clients}): switch them to the standby, or stop etcd"));
            }
            pair.sleep(Duration::from_millis(20)).await;
        }
        Ok(())
    }

    /// Leases go on expiring behind the fence of a prefix, and its clients may have seen that until they were switched.
    async fn drain_expiries(&self) -> Result<(), StandbyError> {
        let pair = self.pair;
        let drain = async || {
            // Permissions do not say which cutover they belong to, so a late request of an abort may have restored some.
            self.raise_fence().await?;
            if fence::is_prefix_open(pair, &self.record.prefix).await? {
                return Err(StandbyError::AccountsChanged);
            }
            self.changes().await?.advance_to(pair.source_head().await?.revision).await
        };
        self.in_time("draining the source", drain).await
    }

    /// A Kontiki source that was down at the end of its cutover serves reads when it comes back.
    async fn stop_reads_late(&self) {
        let source = &self.pair.source;
        let fence = Fence::of(self.record.epoch);
        if source.is_kontiki() && fence::raised(source).await.is_ok_and(|fences| fences == [fence]) {
            match fence::set(source, fence.stopping_reads(), true).await {
                Ok(()) => self.pair.say("the former source no longer serves reads"),
                Err(error) => self.pair.warn(format!("the former source still serves reads: {error}")),
            }
        }
    }

    /// After a forced promotion, the former source accepts writes when it comes back.
    async fn fence_late(&self) {
        let pair = self.pair;
        let raise = async {
            checks::check_peer(pair, &self.record).await?;
            fence::check_source_is_primary(pair).await?;
            if !self.record.prefix.is_empty() {
                return fence::raise(pair, &self.record).await;
            }
            let fence = Fence::of(self.record.epoch).stopping_reads();
            fence::set(&pair.source, fence, true).await.map_err(StandbyError::at_source)
        };
        match raise.await {
            Ok(()) => pair.say("the former source is fenced now"),
            Err(error) => pair.warn(format!("the former source has not been fenced: {error}")),
        }
    }
}

/// Undoes a cutover. Returns false if there was none.
pub async fn abort<R: Remote>(pair: &Pair<R>) -> Result<bool, StandbyError> {
    abort_epoch(pair, None).await
}

/// With an epoch, a later cutover that somebody else has begun is left alone.
async fn abort_epoch<R: Remote>(pair: &Pair<R>, epoch: Option<u64>) -> Result<bool, StandbyError> {
    let mut had_cutover = false;
    let step = async || {
        let record = current_record(pair).await?;
        match record.phase {
            Phase::Promoted { .. } => return Err(StandbyError::AlreadyPromoted),
            _ if epoch.is_some_and(|epoch| epoch != record.epoch) => return Err(Refusal::Superseded.into()),
            // The request for an earlier fence may have arrived after that cutover was aborted.
            Phase::Copying { .. } | Phase::Following if record.prefix.is_empty() => {
                if pair.role == Role::Standby {
                    checks::check_peer(pair, &record).await?; // otherwise, the record is at the source itself
                }
                return fence::lift(pair, &record).await;
            }
            // Only this run can know that it has revoked the permissions, and not an operator or another standby.
            Phase::Following if epoch.is_some() => {
                checks::check_peer(pair, &record).await?;
                return fence::lift(pair, &record).await;
            }
            Phase::Copying { .. } | Phase::Following => return Ok(()),
            Phase::Fencing | Phase::Drained | Phase::Aborting => had_cutover = true,
        }
        if let Err(error) = pair.apply(record.epoch, Action::Abort).await {
            // A promotion that was under way may have won.
            let has_lost = !error.is_transient() && pair.record().await?.is_promoted();
            return Err(if has_lost { StandbyError::AlreadyPromoted } else { error });
        }
        checks::check_peer(pair, &record).await?;
        fence::lift(pair, &record).await?;
        pair.apply(record.epoch, Action::Resume).await
    };
    pair.persist(PATIENCE, step).await?;
    Ok(had_cutover)
}

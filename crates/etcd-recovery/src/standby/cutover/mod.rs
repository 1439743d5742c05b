//! Switches over to a standby, so that at most one side accepts writes at any time.
//!
//! Every step is recorded before the source is touched: the cutover before its fence is raised, and an abort before the
//! fence is lifted. The record accepts a promotion only for a cutover that has not been aborted.

mod checks;
mod forced;
mod handover;
mod settings;
mod throttle;

use std::time::Duration;

use kontiki_kv::standby::{Action, Fence, Phase, Record, Refusal, Role, Takeover};

pub use self::checks::check;
pub use self::forced::{Forced, force, unfence};
pub use self::settings::risks_for_clients;
use super::changes::Changes;
use super::compare::compare_counts;
use super::error::{HookError, StandbyError};
use super::follow::LOOK_EVERY;
use super::mirror;
use super::pair::{Pair, check_peer};
use super::reads::Ask;
use super::remote::{Activity, Remote};
use super::{etcd, fence, prefix_fence, seal};
use crate::bug::{self, planted};

/// How long a step that does not keep clients waiting is repeated.
const PATIENCE: Duration = Duration::from_secs(30);
/// The fence is raised once the standby catches up with a reading of the source's revision within this time.
const NEARLY_CURRENT: Duration = Duration::from_millis(250);
/// While writes are paused, all leases are read again only if they are at most this many.
const LEASES_IN_PAUSE_MAX: usize = 1_000;
/// How long a call may take that the operator need not wait for, because the store may have been stopped.
const LAST_CALL: Duration = Duration::from_secs(5);
/// How long the clients wait for the removal of an etcd's marker.
const UNMARKING_MAX: Duration = Duration::from_millis(300);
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
    /// The source does not respond, so the cutover can be neither finished nor undone.
    Undecided,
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

impl Failed {
    /// Whether the caller must end everything that the switch has started, before it moves the clients back.
    #[must_use]
    pub fn ends_switch(&self) -> bool {
        matches!(self.aftermath, Aftermath::Aborted { .. } | Aftermath::Stuck(_))
            && !planted(bug::SWITCH_OUTLIVES_ABORT)
    }
}

/// Checks, fences the source, drains, verifies and promotes, or continues an earlier attempt to do so. `switch` moves the
/// clients, and can be called again by a later run.
pub async fn promote<R: Remote>(
    pair: &Pair<R>,
    terms: Terms,
    switch: impl AsyncFn() -> Result<(), HookError>,
) -> Result<Promotion, Failed> {
    let not_begun = |error| Failed { error, aftermath: Aftermath::NotBegun };
    if let Some(revision) = seal_for_etcd(pair).await.map_err(not_begun)? {
        return Ok(Promotion { revision, pause: None, source_serves_reads: false });
    }
    let record = begin(pair, terms).await.map_err(not_begun)?;
    let mut cutover = Cutover { pair, terms, record, fenced_at: None, drained_revision: None, has_switched: false };
    let promoted = tokio::select! {
        biased;
        promoted = cutover.run(&switch) => promoted,
        never = etcd::keep_renewing(pair) => match never {},
    };
    let revision = match promoted {
        Ok(revision) => revision,
        Err(error @ StandbyError::FenceUnconfirmed(_)) => {
            return Err(Failed { error, aftermath: Aftermath::Undecided });
        }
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
        if pair.within(UNMARKING_MAX, etcd::unmark(pair)).await != Some(Ok(())) {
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

/// Seals the source if its standby is an etcd that has been promoted by force, and returns that etcd's revision.
async fn seal_for_etcd<R: Remote>(pair: &Pair<R>) -> Result<Option<i64>, StandbyError> {
    let attempt = async || {
        if pair.role == Role::Standby || !etcd::has_taken_over(&pair.standby).await? {
            return Ok(None);
        }
        let head = pair.standby.head().await.map_err(StandbyError::at_standby)?;
        seal::source_of_etcd(pair).await.map(|()| Some(head.revision))
    };
    pair.persist(PATIENCE, attempt).await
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
    if matches!(record.phase, Phase::Promoted { takeover: Takeover::Independent, .. }) {
        return Err(StandbyError::IndependentCopy);
    }
    if record.phase == Phase::Aborting {
        pair.say("finishing an earlier abort first");
        abort(pair).await?;
    } else if !matches!(record.phase, Phase::Copying { .. } | Phase::Following) {
        // The cutover may have gone as far as stopping the source, so a source that does not respond is no error.
        match pair.within(LAST_CALL, check_peer(pair, &record)).await {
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
    /// None if an earlier run has drained the source.
    drained_revision: Option<i64>,
    has_switched: bool,
}

impl<R: Remote> Cutover<'_, R> {
    /// Returns the revision of the promotion.
    async fn run(&mut self, switch: &impl AsyncFn() -> Result<(), HookError>) -> Result<i64, StandbyError> {
        let pair = self.pair;
        let is_whole = self.record.prefix.is_empty();
        match self.record.phase {
            Phase::Promoted { revision, takeover: Takeover::Drained } => {
                pair.within(LAST_CALL, self.seal_for_earlier_release()).await;
                return Ok(revision);
            }
            Phase::Promoted { takeover: Takeover::Independent, .. } => return Err(StandbyError::IndependentCopy),
            Phase::Promoted { revision, .. } => {
                pair.persist(LAST_CALL, async || seal::source_of_kontiki(pair, &self.record).await).await?;
                return Ok(revision);
            }
            Phase::Fencing => self.fence_and_drain().await?,
            _ => {
                self.has_switched = true; // perhaps by an earlier run
                if self.terms.fences && is_whole {
                    self.confirm_earlier_drain().await?;
                }
            }
        }
        if self.terms.fences {
            let switches_now = pair.role == Role::Standby;
            self.has_switched |= switches_now;
            let switch = async { if switches_now { switch().await.map_err(StandbyError::Switch) } else { Ok(()) } };
            if is_whole {
                self.hand_over(switch).await?;
            } else {
                switch.await?;
                self.drain_expiries().await?;
            }
        }
        if pair.role == Role::SourceOfEtcd {
            pair.persist(self.terms.timeout, async || etcd::renew_all(pair).await).await?;
        }
        let bump = if is_whole || !self.terms.fences { 0 } else { PREFIX_BUMP };
        let epoch = self.record.epoch;
        let promote = Action::Promote { bump, takeover: Takeover::Drained };
        let applied = pair.persist(PATIENCE, async || pair.apply(epoch, promote.clone()).await).await;
        let status = pair.persist(PATIENCE, async || pair.status().await).await?;
        match status.record.ok_or(StandbyError::NotStandby)? {
            Record { role, phase: Phase::Promoted { revision, .. }, .. } if role == pair.role => Ok(revision),
            // A follower has already reversed the replication, which it can do only after a promotion.
            Record { role, peer, .. } if role != pair.role && peer.cluster_id == self.record.peer.cluster_id => {
                Ok(self.drained_revision.unwrap_or(status.revision))
            }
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
            Some(result) => result.map_err(StandbyError::in_cutover),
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
        let mut open = Some(match pair.role {
            Role::Standby => self.in_time("the standby was catching up with the source", catch_up).await?,
            // This may take as long as it needs, while it makes progress.
            Role::SourceOfEtcd => tokio::select! {
                biased;
                changes = pair.persist(Duration::MAX, catch_up) => changes.map_err(StandbyError::in_cutover)?,
                error = self.throttle_source() => return Err(error),
            },
        });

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
        self.drained_revision = Some(revision);
        Ok(())
    }

    /// Every attempt looks for an abort first, because the fence of a prefix is hard to lift once that has finished.
    async fn raise_fence(&self) -> Result<(), StandbyError> {
        let current = self.pair.record().await?;
        if current.epoch != self.record.epoch || !matches!(current.phase, Phase::Fencing | Phase::Drained) {
            return Err(Refusal::Superseded.into());
        }
        match self.record.prefix.is_empty() {
            true => fence::raise(self.pair, &self.record).await,
            false => prefix_fence::raise(self.pair, &self.record).await,
        }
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

    /// Leases go on expiring behind the fence of a prefix, and its clients may have seen that until they were switched.
    async fn drain_expiries(&self) -> Result<(), StandbyError> {
        let pair = self.pair;
        let drain = async || {
            // Permissions do not say which cutover they belong to, so a late request of an abort may have restored some.
            self.raise_fence().await?;
            prefix_fence::check_accounts(pair, &self.record).await?;
            self.changes().await?.advance_to(pair.source_head().await?.revision).await
        };
        self.in_time("draining the source", drain).await
    }

    /// Release 0.1.3 promoted a standby even if it could not seal its Kontiki source, which then serves stale reads.
    async fn seal_for_earlier_release(&self) {
        let source = &self.pair.source;
        let fence = Fence::of(self.record.epoch);
        if source.is_kontiki() && fence::raised(source).await.is_ok_and(|fences| fences == [fence]) {
            match fence::set(source, fence.stopping_reads(), true).await {
                Ok(()) => self.pair.say("the former source no longer serves reads"),
                Err(error) => self.pair.warn(format!("the former source still serves reads: {error}")),
            }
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
        if pair.role == Role::SourceOfEtcd && etcd::has_taken_over(&pair.standby).await? {
            return Err(StandbyError::AlreadyPromoted);
        }
        match record.phase {
            Phase::Promoted { .. } => return Err(StandbyError::AlreadyPromoted),
            _ if epoch.is_some_and(|epoch| epoch != record.epoch) => return Err(Refusal::Superseded.into()),
            // The request for an earlier fence may have arrived after that cutover was aborted.
            Phase::Copying { .. } | Phase::Following if record.prefix.is_empty() => {
                if pair.role == Role::Standby {
                    check_peer(pair, &record).await?; // otherwise, the record is at the source itself
                }
                return fence::lift(pair, &record).await;
            }
            // Only this run can know that it has revoked the permissions, and not an operator or another standby.
            Phase::Following if epoch.is_some() => {
                check_peer(pair, &record).await?;
                return prefix_fence::lift(pair, &record).await;
            }
            // A claim may have arrived after its cutover was aborted, and would block other standbys.
            Phase::Following if !record.cutovers.is_empty() => {
                check_peer(pair, &record).await?;
                return prefix_fence::withdraw(pair, &record).await;
            }
            Phase::Copying { .. } | Phase::Following => return Ok(()),
            Phase::Fencing | Phase::Drained | Phase::Aborting => had_cutover = true,
        }
        if let Err(error) = pair.apply(record.epoch, Action::Abort).await {
            // A promotion that was under way may have won.
            let has_lost = !error.is_transient() && pair.record().await?.is_promoted();
            return Err(if has_lost { StandbyError::AlreadyPromoted } else { error });
        }
        check_peer(pair, &record).await?;
        match record.prefix.is_empty() {
            true => fence::lift(pair, &record).await?,
            false => prefix_fence::lift(pair, &record).await?,
        }
        pair.apply(record.epoch, Action::Resume).await
    };
    pair.persist(PATIENCE, step).await?;
    Ok(had_cutover)
}

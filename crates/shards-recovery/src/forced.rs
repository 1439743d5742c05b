//! Forced recovery: continues without stores that are permanently lost. [`kontiki_shards::rescue`] makes the plans that this carries
//! out.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::{LocalBoxFuture, join_all};
use kontiki_backups::Host;
use kontiki_code_size::CollectTree;
use kontiki_shards::rescue::{Patience, Plan, Step, Survey, plan, plan_with, take_rivals};
use kontiki_shards::{
    Client, Error, Placement, RangeId, Request, Response, Span, Steer, StoreId, StoreInfo, StoreState,
};

use crate::bug::{self, planted};

const LOOK_AGAIN: Duration = Duration::from_millis(200);
/// Ranges that might regain their quorum are forced if none of them has done so for this long.
const PATIENCE: Duration = Duration::from_secs(15);
/// The recovery gives up if its plan has stayed the same for this long.
const STUCK: Duration = Duration::from_secs(30);
/// A survivor counts as silent if it has not answered for this long.
const RECONNECT: Duration = Duration::from_secs(3);
/// The ranges get this many rounds for the reports that allow a lost store to be removed.
const REMOVAL_ROUNDS: u32 = 15;

/// Reaches single stores, whether or not placement works.
pub trait Stores {
    fn survey(&self, store: StoreId) -> LocalBoxFuture<'_, Result<Survey, Error>>;
    fn rescue(&self, store: StoreId, step: Step) -> LocalBoxFuture<'_, Result<(), Error>>;

    /// The stores with which a store has peer connections. Stores that share a process have none.
    fn peers_of(&self, _store: StoreId) -> LocalBoxFuture<'_, Result<Vec<StoreId>, Error>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }
}

#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    #[error("there is no store {0}: see `kontiki ranges stores`")]
    NoSuchStore(StoreId),
    #[error("store {store} rejected the request: {reason}")]
    Refused { store: StoreId, reason: String },
    #[error("store {0} is responding, so it is not lost: remove it from the list of lost stores")]
    NotLost(StoreId),
    #[error(
        "store {0} is responding, but some of its data was already replaced by an earlier recovery that has not \
         finished"
    )]
    RespondsDuringRecovery(StoreId),
    #[error("store {0} came back online during the recovery")]
    ReturnedMeanwhile(StoreId),
    #[error("store {store} is not lost: this command cannot reach it, but store {peer} is connected to it")]
    StillConnected { store: StoreId, peer: StoreId },
    #[error("store {store} is not responding: {cause}")]
    Silent { store: StoreId, cause: Error },
    #[error("the disk of store {0} is not responding")]
    DiskHangs(StoreId),
    #[error(
        "store {store} holds a replica of range {range}, but the store that this command connected to has no record of \
         store {store}"
    )]
    UnknownMember { store: StoreId, range: RangeId },
    #[error("no replica of the placement service was found on the surviving stores that this command could discover")]
    NoPlacement,
    #[error("the recovery is not making progress{}", .0.as_ref().map(|cause| format!(": {cause}")).unwrap_or_default())]
    Stuck(Option<Error>),
    #[error(transparent)]
    Cluster(#[from] Error),
}

impl RecoveryError {
    /// What to do next.
    pub fn advice(&self) -> Option<&'static str> {
        match self {
            RecoveryError::Refused { .. } => Some(
                "If access control is enabled, use a certificate that has the administrator permission (`kontiki \
                 ranges access grant --admin`). If the store runs an earlier release, upgrade it.",
            ),
            RecoveryError::RespondsDuringRecovery(_) => {
                Some("Stop that store, keep a copy of its data directory, and run the same command again.")
            }
            RecoveryError::ReturnedMeanwhile(_) => {
                Some("Run the same command without --accept-loss to see what finishing the recovery would lose now.")
            }
            RecoveryError::StillConnected { .. } => Some(
                "Remove it from the list of lost stores, and run this command from a machine that can reach it. If its \
                 machine has just failed, try again in half a minute.",
            ),
            RecoveryError::Silent { .. } => Some(
                "That store may have the most recent data, so make sure that it is running and that this machine can \
                 reach it. Only if it is also lost, add it to the list of lost stores.",
            ),
            RecoveryError::UnknownMember { .. } => Some(
                "If that store survived, run this command with its address in --endpoints. If it is also lost, add it \
                 to the list of lost stores.",
            ),
            RecoveryError::NoPlacement => Some(
                "Run this command with a different surviving store in --endpoints. If no store has a replica, restore \
                 a backup.",
            ),
            RecoveryError::Stuck(_) | RecoveryError::DiskHangs(_) => {
                Some("Check the stores' logs and disks, then run the same command again.")
            }
            RecoveryError::NoSuchStore(_) | RecoveryError::NotLost(_) | RecoveryError::Cluster(_) => None,
        }
    }
}

/// What a step may lose. Spans are in the form of bounds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Loss {
    /// The decisions of placement after an entry.
    Decisions { store: StoreId, last: u64 },
    /// The writes of a range after an entry.
    LatestWrites { range: RangeId, span: Span, store: StoreId, last: u64 },
    /// The writes since an outdated replica last had these keys.
    Outdated { source: RangeId, span: Span, store: StoreId },
    /// The replica of a forced range on a lost store that has returned, with the writes that it may have accepted since.
    Rival { range: RangeId, span: Span, store: StoreId },
    /// These keys with all their values.
    Keys(Span),
}

impl Loss {
    fn of(surveys: &[Survey], store: StoreId, step: &Step) -> Option<Loss> {
        match step.clone() {
            Step::GoOnAlone { range: RangeId::PLACEMENT, last } => Some(Loss::Decisions { store, last }),
            Step::GoOnAlone { range, last } => {
                Some(Loss::LatestWrites { range, span: span_of(surveys, range)?, store, last })
            }
            Step::Salvage { .. } if planted(bug::LOSS_NOT_ANNOUNCED) => None,
            Step::Salvage { span, source, .. } => Some(Loss::Outdated { source, span, store }),
            Step::Create { span, .. } => Some(Loss::Keys(span)),
            _ => None,
        }
    }

    /// The losses of the ranges that have been forced so far, perhaps by a run that was interrupted. Such a range applies the rest
    /// of its log, and can gain keys by a merge in it.
    fn of_forced_ranges(surveys: &[Survey]) -> Vec<Loss> {
        let mut losses = Vec::new();
        for survey in surveys {
            for (range, forced) in &survey.forced {
                let Some(span) = span_of(surveys, *range) else { continue };
                losses.push(Loss::LatestWrites { range: *range, span, store: survey.store, last: forced.last });
            }
        }
        losses
    }

    fn of_rivals(surveys: &[Survey], rivals: &[(StoreId, RangeId)]) -> Vec<Loss> {
        let loss =
            |&(store, range): &(StoreId, RangeId)| Some(Loss::Rival { range, span: span_of(surveys, range)?, store });
        rivals.iter().filter_map(loss).collect()
    }

    /// The losses of a plan that belong to none of its steps.
    fn of_frozen_ranges(plan: &Plan) -> impl Iterator<Item = Loss> {
        plan.outdated.iter().map(|(store, range)| Loss::Outdated {
            source: range.id,
            span: range.span.clone(),
            store: *store,
        })
    }

    /// The keys that are affected.
    pub fn span(&self) -> Option<&Span> {
        match self {
            Loss::Decisions { .. } => None,
            Loss::LatestWrites { span, .. }
            | Loss::Outdated { span, .. }
            | Loss::Rival { span, .. }
            | Loss::Keys(span) => Some(span),
        }
    }
}

/// The voters that the surviving replicas know, each with its range.
fn members(surveys: &[Survey]) -> impl Iterator<Item = (StoreId, RangeId)> {
    let replicas = surveys.iter().flat_map(|survey| &survey.replicas);
    replicas.flat_map(|replica| replica.voters.iter().flatten().map(|store| (*store, replica.descriptor.id)))
}

/// The latest bounds that any replica of a range has applied.
fn span_of(surveys: &[Survey], range: RangeId) -> Option<Span> {
    let descriptors = surveys.iter().flat_map(|survey| &survey.replicas).map(|replica| &replica.descriptor);
    let latest = descriptors.filter(|descriptor| descriptor.id == range).max_by_key(|descriptor| descriptor.epoch);
    Some(latest?.span.clone())
}

/// What remains to be done with the stores after a recovery.
#[derive(Debug, Default)]
pub struct Retirement {
    /// Survivors that were draining, and serve again.
    pub undrained: Vec<StoreId>,
    /// Lost stores that ranges still name. They are draining, and can be removed once new stores have replaced them.
    pub draining: Vec<StoreId>,
}

/// What the stores have answered.
struct Answers {
    surveys: Vec<Survey>,
    /// The lost stores, without those that have returned since an earlier run was interrupted.
    lost: BTreeSet<StoreId>,
    /// The replicas that those must remove first. They are not in the surveys.
    rivals: Vec<(StoreId, RangeId)>,
}

/// Follows the first stage of the plans. Clients keep changing the ranges that work, so a different plan alone is no progress.
struct Waiting {
    /// The fewest steps that it has had.
    fewest: usize,
    /// When it first had so few.
    since: Duration,
}

impl Waiting {
    fn follow(&mut self, plan: &Plan, now: Duration) {
        let steps = plan.stages[0].len();
        if steps < self.fewest && self.patience(now) == Patience::Waits {
            *self = Waiting { fewest: steps, since: now };
        }
    }

    fn patience(&self, now: Duration) -> Patience {
        // The first survey may take long, and the wait begins only with the first plan.
        let has_begun = self.fewest < usize::MAX;
        if has_begun && now > self.since + PATIENCE { Patience::Exhausted } else { Patience::Waits }
    }
}

/// The recovery of one cluster.
pub struct Recovery<'a> {
    pub host: &'a Host,
    pub client: &'a Client,
    pub stores: &'a dyn Stores,
    /// The stores of the cluster, as one of them knows them.
    pub known: Vec<StoreInfo>,
    pub lost: &'a BTreeSet<StoreId>,
}

impl Recovery<'_> {
    /// What [`Recovery::carry_out`] may lose. A replica's log can still bring keys to light that this counts as lost.
    pub async fn forecast(&self) -> Result<Vec<Loss>, RecoveryError> {
        let Answers { surveys, lost, rivals } = self.surveys().await?;
        let exists = |store: StoreId| self.knows(store) || members(&surveys).any(|(member, _)| member == store);
        if let Some(store) = self.lost.iter().copied().find(|store| !exists(*store)) {
            return Err(RecoveryError::NoSuchStore(store));
        }
        self.check_disconnected(&surveys, &lost).await?;
        let plan = plan(&surveys, &lost);
        let of_steps = plan.stages.iter().flatten().filter_map(|(store, step)| Loss::of(&surveys, *store, step));
        let mut losses = Vec::new();
        announce(&mut losses, Loss::of_forced_ranges(&surveys));
        announce(&mut losses, Loss::of_rivals(&surveys, &rivals));
        announce(&mut losses, of_steps.chain(Loss::of_frozen_ranges(&plan)));
        Ok(losses)
    }

    /// A store that does not answer here may be unreachable only from this machine, so the survivors must miss it too.
    async fn check_disconnected(&self, surveys: &[Survey], lost: &BTreeSet<StoreId>) -> Result<(), RecoveryError> {
        let answers = join_all(surveys.iter().map(|survey| self.stores.peers_of(survey.store))).await;
        for (survey, answer) in surveys.iter().zip(answers) {
            let peers = answer.map_err(|cause| RecoveryError::Silent { store: survey.store, cause })?;
            if let Some(store) = peers.into_iter().find(|peer| lost.contains(peer)) {
                return Err(RecoveryError::StillConnected { store, peer: survey.store });
            }
        }
        Ok(())
    }

    /// Recovers the ranges and placement. Each loss is added before its step is taken, so `losses` is complete also after an error.
    /// Returns the stores that are still lost.
    pub async fn carry_out(&self, losses: &mut Vec<Loss>) -> Result<BTreeSet<StoreId>, RecoveryError> {
        let mut lost_at_first = None;
        let mut before = Plan::default();
        let mut unchanged_since = self.host.now();
        let mut trouble = None;
        let mut needs_conclusion = false;
        let mut waiting = Waiting { fewest: usize::MAX, since: self.host.now() };
        loop {
            let Answers { surveys, lost, rivals } = self.surveys().await?;
            // The operator has not seen what the return of another store would cost.
            if let Some(store) = lost_at_first.get_or_insert_with(|| lost.clone()).difference(&lost).next() {
                return Err(RecoveryError::ReturnedMeanwhile(*store));
            }
            announce(losses, Loss::of_forced_ranges(&surveys));
            announce(losses, Loss::of_rivals(&surveys, &rivals));
            // An earlier run may have been interrupted just before its conclusion.
            needs_conclusion |= surveys.iter().any(|survey| !survey.forced.is_empty());
            let mut now = plan_with(&surveys, &lost, waiting.patience(self.host.now()));
            waiting.follow(&now, self.host.now());
            if !rivals.is_empty() {
                now.stages[0] = rivals.into_iter().map(|(store, range)| (store, Step::Discard(range))).collect();
            }
            if needs_conclusion {
                announce(losses, Loss::of_frozen_ranges(&now)); // a freeze may have come to light only now
            }
            let steps = match now.stages.iter().position(|steps| !steps.is_empty()) {
                None if now.is_settled && needs_conclusion => {
                    return self.conclude(&surveys, losses).await.map(|()| lost);
                }
                None if now.is_settled => return Ok(lost),
                // Stores do not answer at the same moment. A split or a move between two answers must count neither as a lost
                // replica nor as a gap, so a step is taken only when two plans in a row have it.
                Some(0) => common_steps(&now.stages[0], &before.stages[0]),
                Some(stage) if now.is_settled && now.stages[stage] == before.stages[stage] => now.stages[stage].clone(),
                None | Some(_) => Vec::new(),
            };
            needs_conclusion |= steps.iter().any(|(_, step)| may_lose_data(step));
            trouble = self.take_steps(&surveys, &now, &steps, losses).await.err().or(trouble);
            if now != before {
                before = now;
                unchanged_since = self.host.now();
            } else if self.host.now() > unchanged_since + STUCK {
                return Err(RecoveryError::Stuck(trouble));
            }
            self.host.pause(LOOK_AGAIN).await;
        }
    }

    async fn take_steps(
        &self,
        surveys: &[Survey],
        plan: &Plan,
        steps: &[(StoreId, Step)],
        losses: &mut Vec<Loss>,
    ) -> Result<(), Error> {
        let expected: Vec<Loss> = steps.iter().filter_map(|(store, step)| Loss::of(surveys, *store, step)).collect();
        let forces_placement = plan.stages[2].iter().any(|(_, step)| matches!(step, Step::GoOnAlone { .. }));
        // Feeds and the change log must end before they can see a range that has lost writes. Without placement they stand still.
        if steps.iter().any(|(_, step)| may_lose_data(step)) {
            if !forces_placement {
                self.record_discontinuity(surveys).await?;
            }
            announce(losses, expected.into_iter().chain(Loss::of_frozen_ranges(plan)));
        }
        join_all(steps.iter().map(|(store, step)| self.take(*store, step))).await.into_iter().collect()
    }

    async fn take(&self, store: StoreId, step: &Step) -> Result<(), Error> {
        match self.stores.rescue(store, step.clone()).await {
            Err(Error::NotLeader { leader: Some(leader), .. }) => self.stores.rescue(leader, step.clone()).await,
            done => done,
        }
    }

    async fn record_discontinuity(&self, surveys: &[Survey]) -> Result<(), Error> {
        match surveys.first().filter(|_| !planted(bug::RECOVERY_NOT_RECORDED)) {
            Some(survey) => self.take(survey.store, &Step::RecordDiscontinuity).await,
            None => Ok(()),
        }
    }

    /// A feed that began during the recovery may have read from a range that then gave up its keys.
    async fn conclude(&self, surveys: &[Survey], losses: &[Loss]) -> Result<(), RecoveryError> {
        let has_forced_placement = losses.iter().any(|loss| matches!(loss, Loss::Decisions { .. }));
        if !has_forced_placement {
            self.record_discontinuity(surveys).await?;
        }
        for survey in surveys.iter().filter(|survey| !survey.forced.is_empty()) {
            self.take(survey.store, &Step::Finish).await?;
        }
        Ok(())
    }

    /// Asks all stores. Exactly those that are not lost must answer, unless an earlier run has been interrupted.
    async fn surveys(&self) -> Result<Answers, RecoveryError> {
        let ask = async |store: StoreId| match (self.survey(store).await, self.lost.contains(&store)) {
            (Ok(survey), _) => Ok(Some(survey)),
            (Err(Error::Invalid(reason)), _) => Err(RecoveryError::Refused { store, reason }),
            (Err(Error::Busy), true) => Err(RecoveryError::NotLost(store)),
            (Err(Error::Busy), false) => Err(RecoveryError::DiskHangs(store)),
            (Err(_), true) => Ok(None),
            (Err(cause), false) => Err(RecoveryError::Silent { store, cause }),
        };
        let present = self.known.iter().filter(|store| store.state != StoreState::Removed);
        let answers = join_all(present.map(|store| ask(store.id))).await;
        let answered = || answers.iter().flatten().flatten();
        let returned: BTreeSet<StoreId> =
            answered().map(|survey| survey.store).filter(|store| self.lost.contains(store)).collect_set();
        let has_begun = answered().any(|survey| !survey.forced.is_empty() && !returned.contains(&survey.store));
        if let Some(store) = returned.first().filter(|_| !has_begun) {
            return Err(RecoveryError::NotLost(*store));
        }
        let mut surveys: Vec<Survey> = answers.into_iter().filter_map(Result::transpose).collect::<Result<_, _>>()?;
        let rivals = take_rivals(&mut surveys, &returned).map_err(RecoveryError::RespondsDuringRecovery)?;

        let mut replicas = surveys.iter().flat_map(|survey| &survey.replicas);
        if !replicas.any(|replica| replica.descriptor.id == RangeId::PLACEMENT) {
            return Err(RecoveryError::NoPlacement);
        }
        // The list of stores comes from one copy of placement, which may be old. A store that it lacks may have the newest data.
        let unknown = members(&surveys).find(|(store, _)| !self.knows(*store) && !self.lost.contains(store));
        match unknown {
            Some((store, range)) => Err(RecoveryError::UnknownMember { store, range }),
            None => Ok(Answers { surveys, lost: self.lost - &returned, rivals }),
        }
    }

    /// Asks one store. A survivor is asked again if it is still writing, or if a connection has failed: a recovery takes hundreds
    /// of surveys, and a new run would begin its wait for missing replicas again.
    async fn survey(&self, store: StoreId) -> Result<Survey, Error> {
        let began = self.host.now();
        let mut first_failure = None;
        loop {
            let answer = self.stores.survey(store).await;
            let deadline = match &answer {
                Ok(_) | Err(Error::Invalid(_)) => return answer,
                Err(Error::Busy) => began + STUCK,
                // A request whose response is lost fails only after its own timeout.
                Err(_) => *first_failure.get_or_insert(self.host.now()) + RECONNECT,
            };
            if self.lost.contains(&store) || self.host.now() >= deadline {
                return answer;
            }
            self.host.pause(LOOK_AGAIN).await;
        }
    }

    fn knows(&self, store: StoreId) -> bool {
        self.known.iter().any(|known| known.id == store)
    }

    /// Drains the stores that are still lost, and removes those that no range names any more.
    pub async fn retire(&self, lost: &BTreeSet<StoreId>) -> Result<Retirement, RecoveryError> {
        let administer = |order| self.client.call(Request::Steer(order));
        let Response::Cluster(status) = self.client.call(Request::Placement(Placement::Cluster)).await? else {
            return Err(Error::Unknown("unexpected response from the placement service".to_owned()).into());
        };
        let state_of =
            |id: StoreId| status.stores.iter().find(|store| store.info.id == id).map(|store| store.info.state);
        let mut retirement = Retirement::default();
        // The survivors are needed now, and the last store that serves could not be drained.
        for store in status.stores.iter().map(|store| store.info.id).filter(|id| !lost.contains(id)) {
            if state_of(store) == Some(StoreState::Draining) {
                administer(Steer::Undrain(store)).await?;
                retirement.undrained.push(store);
            }
        }
        for store in lost.iter().copied().filter(|id| state_of(*id) != Some(StoreState::Removed)) {
            // Placement has forgotten this store. A new one must not get its ID, and with it its votes in the ranges.
            if state_of(store).is_none() {
                let url = format!("lost-store-{store}.invalid:1");
                let token = self.host.entropy.draw();
                administer(Steer::Join { token, id: Some(store), client_url: url.clone(), peer_url: url }).await?;
            }
            administer(Steer::Drain(store)).await?;
            retirement.draining.push(store);
        }
        for _ in 0..REMOVAL_ROUNDS {
            let mut removed =
                join_all(retirement.draining.iter().map(|store| administer(Steer::Remove(*store)))).await.into_iter();
            retirement.draining.retain(|_| removed.next().is_some_and(|removed| removed.is_err()));
            if retirement.draining.is_empty() {
                break;
            }
            self.host.pause(LOOK_AGAIN).await;
        }
        Ok(retirement)
    }
}

/// Adds the losses that are new. A forced range is listed once, with the widest bounds that it has had.
fn announce(losses: &mut Vec<Loss>, new: impl IntoIterator<Item = Loss>) {
    let forced_range = |loss: &Loss| match loss {
        Loss::LatestWrites { range, .. } => Some(*range),
        Loss::Decisions { .. } | Loss::Outdated { .. } | Loss::Rival { .. } | Loss::Keys(_) => None,
    };
    let mut places: BTreeMap<RangeId, usize> =
        losses.iter().enumerate().filter_map(|(place, loss)| Some((forced_range(loss)?, place))).collect_map();
    for loss in new {
        let Some(range) = forced_range(&loss) else {
            if !losses.contains(&loss) {
                losses.push(loss);
            }
            continue;
        };
        let place = *places.entry(range).or_insert(losses.len());
        match losses.get_mut(place) {
            None => losses.push(loss),
            Some(known) if loss.span().zip(known.span()).is_some_and(|(now, before)| now.covers(before)) => {
                *known = loss
            }
            Some(_) => {}
        }
    }
}

/// True also for the steps that only complete a loss, which an interrupted recovery may have announced.
fn may_lose_data(step: &Step) -> bool {
    matches!(
        step,
        Step::GoOnAlone { .. } | Step::Fit { .. } | Step::Create { .. } | Step::Salvage { .. } | Step::Discard(_)
    )
}

/// The steps of the first stage that two plans share.
fn common_steps(now: &[(StoreId, Step)], before: &[(StoreId, Step)]) -> Vec<(StoreId, Step)> {
    let forcing = |(store, step): &(StoreId, Step)| match step {
        Step::GoOnAlone { range, .. } => Some((*store, *range)),
        _ => None,
    };
    let earlier: BTreeSet<(StoreId, RangeId)> = before.iter().filter_map(forcing).collect_set();
    // Waking a range does no harm.
    now.iter().filter(|step| forcing(step).is_none_or(|forced| earlier.contains(&forced))).cloned().collect()
}

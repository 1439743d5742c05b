//! Stores are permanently lost, and the operator follows the runbook: recover, then add new stores.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use kontiki_backups::Host;
use kontiki_shards::rescue::{Step, Survey};
use kontiki_shards::{Descriptor, Error, Placement, RangeId, Request, Response, Span, Steer, StoreId};
use kontiki_shards_recovery::forced::{Loss, Recovery, RecoveryError, Stores};

use super::clients::{ONLY_ANNOUNCED, check_ledger};
use super::scene::Scene;
use super::survivors::Survivors;
use super::truth::has_key;
use super::victims;
use crate::clock::true_time_of_day_ms;
use crate::observation::Violation;
use crate::script::{Action, Target};
use crate::shards::RECOVERY;
use crate::shards::clients::operator::steer;
use crate::shards::clients::worker::Worker;
use crate::shards::site::{FOUNDER, Site};
use crate::shards::subject::info;
use crate::shards::wire::Wire;

const KEEPS_QUORUM: &str = "a range that keeps its quorum is left alone";
const KEEPS_SURVIVORS: &str = "a recovery keeps the keys that a survivor has";
/// The faults end if a recovery has not succeeded after this many attempts.
const ATTEMPTS_WITH_FAULTS: u32 = 3;
const ATTEMPTS_MAX: u32 = 8;
/// A store counts as down when it has missed four reports, and the others hear of that with their next one.
const NOTICED_AFTER_REPORTS: u32 = 6;
/// Timestamps that are no further ahead have passed by the time that placement is forced.
const LEAD_MS: u64 = 500;
/// No command may take longer.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(180);

pub fn members(site: &Site) -> Vec<StoreId> {
    let joined = site.state().joined.clone();
    let lost = site.stores.lock().lost.clone();
    [FOUNDER].into_iter().chain(joined).filter(|store| !lost.contains(store)).collect()
}

/// One disaster, from the loss of the stores to their replacement. Returns the stores that were lost at its beginning.
pub fn strike(scene: &mut Scene<'_, '_>) -> Result<BTreeSet<StoreId>, Violation> {
    let site = scene.driver.site.clone();
    let mut survivors = members(&site);
    // A store that has just joined has nothing from which a cluster could be recovered.
    let running = site.stores.lock().running.clone();
    let has_joined = |id: &StoreId| running.get(id).is_some_and(|(store, _)| store.is_recorded());
    if survivors.len() < 2 || !survivors.iter().all(has_joined) {
        return Ok(BTreeSet::new());
    }
    let victims = victims::choose(scene, &mut survivors)?;
    scene.truth.lock().upheavals += 1;
    site.state().may_be_torn = true;
    let mut healthy = ranges_that_keep_their_quorum(&site, &victims);
    lose(scene, &victims)?;
    scene.driver.cluster.act(&Action::StartAll)?;
    // Until the survivors have noticed the loss, they go on removing replicas that were moved or merged away.
    let is_hasty = scene.random.one_in(5);
    if !is_hasty {
        let settings = site.habits.settings;
        let noticed = NOTICED_AFTER_REPORTS * settings.report_interval
            + settings.engine.tick * settings.engine.raft.election_timeout_ticks;
        scene.pass(noticed.as_millis() as u64, noticed.as_millis() as u64 + 1_000)?;
    }
    let mut applied = if is_hasty { Survivors::default() } else { Survivors::read(scene) };

    let mut losses = Vec::new();
    let mut attempts = 0;
    while let Err(problem) = attempt_recovery(scene, &applied, &mut losses)? {
        attempts += 1;
        site.journal.say("operator", format!("the recovery has failed: {problem}"));
        if attempts == ATTEMPTS_MAX {
            return Err(scene.driver.violation("liveness", format!("the recovery fails again and again: {problem}")));
        } else if attempts == ATTEMPTS_WITH_FAULTS {
            scene.heal()?;
        } else if let Some(next) = survivors.pop().filter(|_| scene.random.one_in(3)) {
            site.reach("recovery: store lost during a recovery");
            healthy.clear();
            lose(scene, &BTreeSet::from([next]))?;
            // Outdated replicas were removed when their ranges worked again, perhaps at the store that is now lost.
            applied = Survivors::default();
        }
        scene.pass(500, 3_000)?;
    }
    check_losses(scene, &losses, &healthy, &applied)?;
    add_stores(scene)?;
    Ok(victims)
}

fn lose(scene: &mut Scene<'_, '_>, victims: &BTreeSet<StoreId>) -> Result<(), Violation> {
    let site = scene.driver.site.clone();
    site.journal.say("operator", format!("the stores {victims:?} are lost"));
    site.stores.lock().lost.extend(victims);
    site.stores.lock().absent = None;
    victims.iter().try_for_each(|store| scene.driver.cluster.act(&Action::Crash(Target::Member(store.0))))
}

/// The ranges that are at rest, and whose surviving voters are a majority.
fn ranges_that_keep_their_quorum(site: &Site, victims: &BTreeSet<StoreId>) -> Vec<Descriptor> {
    let mut copies: BTreeMap<RangeId, Vec<(StoreId, Descriptor)>> = BTreeMap::new();
    for (store, replicas) in site.stores.replicas() {
        for replica in replicas {
            copies.entry(replica.descriptor.id).or_default().push((store, replica.descriptor));
        }
    }
    let mut healthy = Vec::new();
    for copies in copies.values() {
        let range = &copies[0].1;
        // With all its voters running and equal, no replica that is down can know of a change.
        let is_at_rest = copies.iter().all(|(_, other)| other == range)
            && copies.iter().map(|(store, _)| store).eq(&range.voters)
            && range.learners.is_empty()
            && !range.frozen;
        let surviving = range.voters.iter().filter(|store| !victims.contains(store)).count();
        if is_at_rest && 2 * surviving > range.voters.len() {
            healthy.push(range.clone());
        }
    }
    healthy
}

/// Runs `kontiki ranges recover --accept-loss`, and sometimes interrupts it. The inner error says why it has not succeeded.
fn attempt_recovery(
    scene: &mut Scene<'_, '_>,
    applied: &Survivors,
    losses: &mut Vec<Loss>,
) -> Result<Result<(), String>, Violation> {
    let site = scene.driver.site.clone();
    scene.driver.cluster.act(&Action::StartAll)?;
    scene.pass(100, 3_000)?;
    // Slow disks let the timestamps run ahead of the clocks. A survivor that was cut off cannot know how far, so like a real
    // operator, this one takes longer than that.
    let newest_ms = site.state().timestamps.newest().physical();
    let has_caught_up = |scene: &Scene<'_, '_>| true_time_of_day_ms(scene.driver.cluster.now()) + LEAD_MS >= newest_ms;
    scene.wait_for(COMMAND_TIMEOUT, |scene| has_caught_up(scene).then_some(()))?;
    let is_interrupted = scene.random.one_in(3) && !site.stores.lock().healed;
    let applied = applied.clone();
    let (host, outcome) = scene.terminal.run(move |host, worker| {
        let mut losses = Vec::new();
        let outcome = host.wait(recover(host, &worker, &applied, &mut losses));
        (losses, outcome)
    });
    if is_interrupted {
        scene.pass(100, 1_500)?;
        host.stop();
    }
    let until = scene.driver.cluster.now() + COMMAND_TIMEOUT;
    let Some((announced, outcome)) = scene.driver.wait(outcome, until)? else {
        return Err(scene.driver.violation("liveness", "the recovery does not end".to_owned()));
    };
    site.journal.say("operator", format!("the recovery announces {announced:?}"));
    losses.extend(announced);
    Ok(match outcome {
        Ok(outcome) => outcome.map_err(|error| error.to_string()),
        Err(_) => {
            site.reach("recovery: interrupted");
            Err("it was interrupted".to_owned())
        }
    })
}

async fn recover(
    host: &Host,
    worker: &Worker,
    applied: &Survivors,
    losses: &mut Vec<Loss>,
) -> Result<(), RecoveryError> {
    let mut lost = worker.site.stores.lock().lost.clone();
    let stores = Watched { wire: &worker.wire, site: &worker.site, applied };
    let mut endpoints = members(&worker.site).into_iter().peekable();
    while let Some(endpoint) = endpoints.next() {
        let known = match worker.client.call_store(endpoint, Request::Placement(Placement::Cluster)).await {
            Ok(Response::Cluster(status)) => status.stores.into_iter().map(|store| store.info).collect::<Vec<_>>(),
            Ok(other) => unreachable!("placement responds with its status, not {other:?}"),
            Err(_) if endpoints.peek().is_some() => continue,
            Err(error) => return Err(error.into()),
        };
        // The operator follows the advice of the command.
        let forecast = loop {
            let recovery =
                Recovery { host, client: &worker.client, stores: &stores, known: known.clone(), lost: &lost };
            match recovery.forecast().await {
                Err(RecoveryError::NoSuchStore(store)) => lost.remove(&store),
                forecast => break forecast,
            };
        };
        if matches!(forecast, Err(RecoveryError::UnknownMember { .. } | RecoveryError::NoPlacement))
            && endpoints.peek().is_some()
        {
            continue;
        }
        forecast?;
        let recovery = Recovery { host, client: &worker.client, stores: &stores, known, lost: &lost };
        let still_lost = recovery.carry_out(losses).await?;
        return recovery.retire(&still_lost).await.map(drop);
    }
    unreachable!("a store survives")
}

/// Passes the steps of a recovery on, and checks them.
struct Watched<'w> {
    wire: &'w Wire,
    site: &'w Site,
    applied: &'w Survivors,
}

impl Watched<'_> {
    fn check_nothing_survives(&self, span: &Span) {
        let ids = self.site.state().created.clone();
        for (store, replicas) in self.site.stores.replicas() {
            let mut others =
                replicas.iter().map(|replica| &replica.descriptor).filter(|range| !ids.contains(&range.id));
            if let Some(range) = others.find(|range| range.span.intersect(span).is_some()) {
                self.site
                    .fail(KEEPS_SURVIVORS, format!("the keys {span:?} are given up, but store {store} has {range:?}"));
            }
        }
    }
}

impl Stores for Watched<'_> {
    fn survey(&self, store: StoreId) -> LocalBoxFuture<'_, Result<Survey, Error>> {
        Box::pin(self.wire.carry(store, (), |store, ()| Box::pin(store.survey())))
    }

    fn rescue(&self, store: StoreId, step: Step) -> LocalBoxFuture<'_, Result<(), Error>> {
        self.site.journal.say("operator", format!("tells store {store} {step:?}"));
        self.applied.before_step(self.site, &step);
        if let Step::Create { range, .. } | Step::Salvage { range, .. } = &step {
            self.site.state().created.insert(*range);
        }
        match &step {
            Step::GoOnAlone { range: RangeId::PLACEMENT, .. } => self.site.reach("recovery: placement forced"),
            Step::GoOnAlone { .. } => self.site.reach("recovery: range forced"),
            Step::Fit { .. } => self.site.reach("recovery: range fitted"),
            Step::Salvage { .. } => self.site.reach("recovery: keys salvaged"),
            Step::Create { span, .. } => {
                self.site.reach("recovery: keys given up");
                self.check_nothing_survives(span);
            }
            _ => {}
        }
        Box::pin(self.wire.carry(store, step, |store, step| Box::pin(store.rescue(step))))
    }
}

fn check_losses(
    scene: &mut Scene<'_, '_>,
    losses: &[Loss],
    healthy: &[Descriptor],
    applied: &Survivors,
) -> Result<(), Violation> {
    check_ledger(scene)?;
    for range in healthy {
        let concerns = |loss: &&Loss| match loss {
            Loss::LatestWrites { range: forced, .. } | Loss::Rival { range: forced, .. } => *forced == range.id,
            Loss::Keys(span) => span.intersect(&range.span).is_some(),
            Loss::Decisions { .. } | Loss::Outdated { .. } => false,
        };
        if let Some(loss) = losses.iter().find(concerns) {
            return Err(scene
                .driver
                .violation(KEEPS_QUORUM, format!("{range:?} has its quorum, and suffers {loss:?}")));
        }
    }
    let setbacks = std::mem::take(&mut scene.truth.lock().setbacks);
    for what in setbacks {
        let key = what.key.clone();
        scene.driver.site.reach("recovery: acknowledged write lost");
        let is_lost = |(value, _): &(i64, StoreId)| what.found < what.acknowledged.min(*value);
        if let Some((value, store)) = applied.highest(scene, &key).filter(is_lost) {
            return Err(scene
                .driver
                .violation(KEEPS_SURVIVORS, format!("store {store} had applied {value}, but {what}")));
        }
        if let Some(range) = healthy.iter().find(|range| has_key(&range.span, &key)) {
            return Err(scene.driver.violation(KEEPS_QUORUM, format!("{range:?} has its quorum, but {what}")));
        }
        if !losses.iter().filter_map(Loss::span).any(|span| has_key(span, &key)) {
            return Err(scene
                .driver
                .violation(ONLY_ANNOUNCED, format!("{what}, and the recovery announced {losses:?}")));
        }
    }
    scene.driver.site.state().created.clear();
    scene.truth.lock().upheavals += 1;
    Ok(())
}

/// Brings the cluster back to three stores, while machines are left.
fn add_stores(scene: &mut Scene<'_, '_>) -> Result<(), Violation> {
    let site = scene.driver.site.clone();
    while members(&site).len() < 3 {
        let id = StoreId(site.state().joined.last().map_or(FOUNDER.0, |last| last.0) + 1);
        if id.0 > scene.driver.cluster.plan().founders {
            break;
        }
        scene.driver.until("liveness", RECOVERY, move |worker: Arc<Worker>| async move {
            let store = info(id);
            let join = Steer::Join {
                token: store.token,
                id: Some(id),
                client_url: store.client_url,
                peer_url: store.peer_url,
            };
            steer(&worker, join).await.map_err(|error| format!("store {id} cannot join: {error}"))
        })?;
        site.state().joined.insert(id);
        site.reach("recovery: store replaced");
    }
    Ok(())
}

//! `kontiki ranges recover`: goes on without stores that are lost for good. [`kontiki_shards::rescue`] has the plan.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use kontiki_cli::Failure;
use kontiki_shards::rescue::{Plan, Step, Survey, plan};
use kontiki_shards::{Error, RangeId, Span, Steer, StoreId, StoreState};
use kontiki_tikv::operator::findings::list;
use kontiki_tikv::operator::keys::bound_name;
use serde_json::json;
use tokio::time::sleep;

use super::answer::Answer;
use super::cluster::{Cluster, printable};

const LOOK_AGAIN: Duration = Duration::from_millis(200);
/// The command gives up if its plan has stayed the same for this long.
const STUCK: Duration = Duration::from_secs(30);

const CONSEQUENCES: &str = "Acknowledged writes may be lost, and a transaction may be kept in one range and lost in another. Clients may \
                            have seen what is lost, so restart them.";

pub async fn run(cluster: &Cluster, lost: &BTreeSet<StoreId>, accepts_loss: bool) -> Result<Answer, Failure> {
    let surveys = surveys(cluster, lost).await?;
    let first = plan(&surveys, lost);
    let mut losses: Vec<String> =
        first.stages.iter().flatten().filter_map(|step| loss(cluster, &surveys, step)).collect();
    if accepts_loss {
        // A second run no longer sees what the first has given up.
        let note = |losses: &[String]| losses.iter().for_each(|loss| eprintln!("may be done already: {loss}"));
        carry_out(cluster, lost, &mut losses).await.inspect_err(|_| note(&losses))?;
    }
    let named = list(&lost.iter().copied().collect::<Vec<_>>());
    let mut text = match losses.is_empty() {
        true => format!("Nothing is lost without the stores {named}: placement and all ranges have their majority."),
        false => format!("Without the stores {named}:\n  {}\n{CONSEQUENCES}", losses.join("\n  ")),
    };
    if accepts_loss {
        text += &retire(cluster, lost).await?;
    } else {
        text += "\nNothing was changed. If these stores can be started again, do that instead. Otherwise make sure that they \
                 never run again, and repeat this command with --accept-loss.";
    }
    Ok(Answer::new(text, json!({ "losses": losses, "done": accepts_loss })))
}

/// Asks all stores. Exactly those that are not lost must answer.
async fn surveys(cluster: &Cluster, lost: &BTreeSet<StoreId>) -> Result<Vec<Survey>, Failure> {
    let stores = || cluster.status.stores.iter().map(|store| &store.info);
    if let Some(id) = lost.iter().find(|id| !stores().any(|store| store.id == **id)) {
        return Err(Failure::error(format!("there is no store {id}: see `kontiki ranges stores`")));
    }
    let ask = async |id: StoreId| match (cluster.remote.survey(id).await, lost.contains(&id)) {
        (Ok(survey), false) => Ok(Some(survey)),
        (Err(Error::Invalid(reason)), _) => {
            let advice = "It needs a certificate that may steer, if there are rights. If it runs an earlier release, upgrade it.";
            Err(Failure::error(format!("store {id} refuses: {}", printable(&reason))).advising(Some(advice.to_owned())))
        }
        (Ok(_), true) => Err(Failure::error(format!("store {id} answers, so it is not lost: leave it out"))),
        (Err(_), true) => Ok(None),
        (Err(error), false) => {
            Err(Failure::error(format!("store {id} does not answer: {}", printable(&error.to_string()))).advising(
                Some("It may have the newest data, so start it. If it is lost too, name it as well.".to_owned()),
            ))
        }
    };
    let answers =
        join_all(stores().filter(|store| store.state != StoreState::Removed).map(|store| ask(store.id))).await;
    answers.into_iter().filter_map(Result::transpose).collect()
}

/// What a step may lose.
fn loss(cluster: &Cluster, surveys: &[Survey], (store, step): &(StoreId, Step)) -> Option<String> {
    let bound = |bound: &[u8], none| bound_name(bound, &cluster.status.keyspaces, none);
    let keys = |span: &Span| format!("{} to {}", bound(&span.start, "(start)"), bound(&span.end, "(end)"));
    match step {
        Step::GoOnAlone { range: RangeId::PLACEMENT, last } => Some(format!(
            "Placement goes on at store {store}. Keyspaces, settings and orders after its entry {last} are lost."
        )),
        Step::GoOnAlone { range, last } => {
            let replicas = &surveys.iter().find(|survey| survey.store == *store)?.replicas;
            let span = &replicas.iter().find(|replica| replica.descriptor.id == *range)?.descriptor.span;
            Some(format!(
                "Range {range}, {}, goes on at store {store}. Writes after its entry {last} are lost.",
                keys(span)
            ))
        }
        Step::Create { span, .. } => Some(format!("ALL KEYS from {} are lost: no replica is left.", keys(span))),
        _ => None,
    }
}

/// The plan is made anew in each round, so this adds to `losses` what the first plan did not foresee.
async fn carry_out(cluster: &Cluster, lost: &BTreeSet<StoreId>, losses: &mut Vec<String>) -> Result<(), Failure> {
    let (mut before, mut since, mut trouble) = (Plan::default(), Instant::now(), None);
    loop {
        let surveys = surveys(cluster, lost).await?;
        let now = plan(&surveys, lost);
        let stage = now.stages.iter().position(|steps| !steps.is_empty());
        let steps = match stage {
            None if now.is_settled => return Ok(()),
            // Stores do not answer at the same moment. A split or a move between two answers must not count as a gap.
            Some(stage) if stage == 0 || now.is_settled && now.stages[stage] == before.stages[stage] => {
                &now.stages[stage][..]
            }
            None | Some(_) => &[],
        };
        for text in steps.iter().filter_map(|step| loss(cluster, &surveys, step)) {
            if !losses.contains(&text) {
                losses.push(text);
            }
        }
        let done = join_all(steps.iter().map(|(store, step)| take(cluster, *store, step))).await;
        trouble = done.into_iter().find_map(Result::err).or(trouble);
        if now != before {
            (before, since) = (now, Instant::now());
        } else if since.elapsed() > STUCK {
            let reason = trouble.map(|error| format!(": {}", printable(&error.to_string()))).unwrap_or_default();
            let advice = "Check the logs and the disks of the stores, and run the same command again.";
            return Err(
                Failure::error(format!("the recovery makes no progress{reason}")).advising(Some(advice.to_owned()))
            );
        }
        sleep(LOOK_AGAIN).await;
    }
}

async fn take(cluster: &Cluster, store: StoreId, step: &Step) -> Result<(), Error> {
    match cluster.remote.rescue(store, step).await {
        Err(Error::NotLeader { leader: Some(leader), .. }) => cluster.remote.rescue(leader, step).await,
        done => done,
    }
}

/// Drains the lost stores, and removes those that no range names any more. Returns what the operator has to know.
async fn retire(cluster: &Cluster, lost: &BTreeSet<StoreId>) -> Result<String, Failure> {
    let mut left: Vec<StoreId> = lost.iter().copied().filter(|id| cluster.store(*id).is_ok()).collect();
    // The survivors are needed now, and the last store that serves could not be drained.
    let survivors = cluster.status.stores.iter().map(|store| &store.info).filter(|store| !lost.contains(&store.id));
    for store in survivors.filter(|store| store.state == StoreState::Draining) {
        cluster.steer(Steer::Undrain(store.id)).await?;
        eprintln!("Store {} was draining, and serves again.", store.id);
    }
    for store in &left {
        cluster.steer(Steer::Drain(*store)).await?;
    }
    // The ranges need a moment for their reports.
    for _ in 0..15 {
        let removed = join_all(left.iter().map(|store| cluster.steer(Steer::Remove(*store)))).await;
        left = left.into_iter().zip(removed).filter(|(_, removed)| removed.is_err()).map(|(store, _)| store).collect();
        if left.is_empty() {
            return Ok(
                "\nThe cluster serves again, and these stores are removed. Make a backup now, and add new stores."
                    .to_owned(),
            );
        }
        sleep(LOOK_AGAIN).await;
    }
    Ok(format!(
        "\nThe cluster serves again. Make a backup now, and add new stores. Then run `kontiki ranges remove` for the stores {}, \
         which are draining.",
        list(&left)
    ))
}

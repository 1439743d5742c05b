//! The administrative commands, which change ranges and stores. Most of them wait until the change is complete.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::time::{Duration, Instant};

use kontiki_cli::Failure;
use kontiki_cli::output::gotext;
use kontiki_cli::progress::Progress;
use kontiki_shards::{ClusterStatus, Descriptor, Placement, RangeId, RangeInfo, Span, Steer, StoreId, StoreState};
use kontiki_tikv::operator::findings::{self, Finding, count};
use kontiki_tikv::operator::keys::Form;
use kontiki_tikv::operator::{drain, reshape};
use serde_json::{Value, json};

use super::answer::Answer;
use super::args::{KeyFlags, Wait};
use super::cluster::{Cluster, failed, unexpected};
use super::status;

/// Interval between polls for the progress of a change.
const POLL: Duration = Duration::from_millis(100);
/// How long `split` waits for the placement service to learn of the new ranges.
const REPORTED: Duration = Duration::from_secs(5);

/// Polls until `is_done`. Returns false if the user does not want to wait.
async fn until(
    cluster: &Cluster,
    wait: Wait,
    what: &str,
    mut is_done: impl AsyncFnMut() -> Result<bool, Failure>,
) -> Result<bool, Failure> {
    let began = Instant::now();
    while !is_done().await? {
        if wait.no_wait {
            return Ok(false);
        }
        if began.elapsed() >= wait.timeout {
            let text = format!(
                "{what} did not finish within {}, but continues in the background",
                gotext::duration(wait.timeout)
            );
            return Err(Failure::error(text).advising(Some(obstacles(&cluster.current().await?))));
        }
        tokio::time::sleep(POLL).await;
    }
    Ok(true)
}

/// Stops waiting for a change if the range has lost its quorum, or needs a store that is down.
async fn check_possible(
    cluster: &Cluster,
    what: &str,
    range: &Descriptor,
    needed: Option<StoreId>,
) -> Result<(), Failure> {
    let status = cluster.current().await?;
    let reason = match needed.filter(|store| !findings::is_up(&status, *store)) {
        Some(store) => format!("store {store} is down"),
        None if !findings::has_majority(&status, range) => format!("range {} has no quorum", range.id),
        None => return Ok(()),
    };
    Err(Failure::error(format!("{what} cannot finish, because {reason}")).advising(Some(obstacles(&status))))
}

/// What may be blocking a change.
fn obstacles(status: &ClusterStatus) -> String {
    let problems = findings::of(status, &[], false).into_iter().filter(|finding| finding.is_problem);
    let problems: Vec<String> = problems.map(|finding| format!("{} {}", finding.what, finding.advice)).collect();
    if problems.is_empty() {
        return "No store is down or full. Follow the progress with `kontiki ranges`, or use a longer --timeout."
            .to_owned();
    }
    problems.join("\n  ")
}

/// The output of a change that is complete, or has only begun.
fn outcome(is_done: bool, done: String, begun: String, mut json: Value) -> Answer {
    json["done"] = is_done.into();
    Answer::new(if is_done { done } else { begun }, json)
}

pub async fn split(cluster: &Cluster, words: &[OsString], flags: &KeyFlags) -> Result<Answer, Failure> {
    let form = cluster.form(flags, Form::encoded())?;
    let bound = |word: &OsString| form.bound(&flags.bytes(word)?).map_err(Failure::arguments);
    let bounds = words.iter().map(bound).collect::<Result<BTreeSet<_>, Failure>>()?;
    let progress = Progress::of_steps("Splits left:");
    reshape::split(&cluster.client, &bounds, |left| progress.reach(left as u64)).await.map_err(failed)?;

    let (Some(first), Some(last)) = (bounds.first(), bounds.last()) else {
        return Err(Failure::arguments("no key was given"));
    };
    let began = Instant::now();
    loop {
        let mut ranges =
            cluster.client.ranges(Span::new(first.clone(), [&last[..], &[0]].concat())).await.map_err(failed)?;
        ranges.retain(|range| bounds.contains(&range.descriptor.span.start));
        if ranges.len() == bounds.len() || began.elapsed() > REPORTED {
            return Ok(status::of_ranges(&cluster.status, &ranges));
        }
        tokio::time::sleep(POLL).await;
    }
}

pub async fn merge(cluster: &Cluster, id: RangeId, wait: Wait) -> Result<Answer, Failure> {
    let range = cluster.range(id).await?.descriptor;
    reshape::merge(&cluster.client, &range).await.map_err(failed)?;
    let (progress, began) = (Progress::of_steps("Merging, seconds elapsed:"), Instant::now());
    let mut owner = id;
    let is_done = until(cluster, wait, "the merge", async || {
        progress.reach(began.elapsed().as_secs());
        let found = cluster.find(Placement::Locate(range.span.start.clone())).await?;
        owner = found.as_ref().map_or(id, |found| found.descriptor.id);
        if let Some(found) = found.filter(|_| owner == id) {
            check_possible(cluster, "the merge", &found.descriptor, None).await?;
        }
        Ok(owner != id)
    });
    let is_done = is_done.await?;
    let json = json!({ "range": id, "into": is_done.then_some(owner) });
    let begun = format!("Range {id} is being merged into the preceding range.");
    Ok(outcome(is_done, format!("Range {id} is now part of range {owner}."), begun, json))
}

/// Waits until a range reaches the desired state, as long as the `needed` store is up.
async fn until_range(
    cluster: &Cluster,
    id: RangeId,
    wait: Wait,
    (what, needed): (&str, StoreId),
    is_done: impl Fn(&RangeInfo) -> bool,
) -> Result<bool, Failure> {
    let (progress, began) = (Progress::of_steps("Waiting, seconds elapsed:"), Instant::now());
    until(cluster, wait, what, async || {
        progress.reach(began.elapsed().as_secs());
        let merged = || Failure::error(format!("range {id} was merged into another range in the meantime"));
        let range = cluster.find(Placement::Range(id)).await?.ok_or_else(merged)?;
        if !is_done(&range) {
            check_possible(cluster, what, &range.descriptor, Some(needed)).await?;
        }
        Ok(is_done(&range))
    })
    .await
}

pub async fn move_replica(
    cluster: &Cluster,
    range: RangeId,
    from: StoreId,
    to: StoreId,
    wait: Wait,
) -> Result<Answer, Failure> {
    cluster.range(range).await?;
    cluster.store(from)?;
    cluster.store(to)?;
    cluster.administer(Steer::Move { range, from, to }).await?;
    let has_moved = |now: &RangeInfo| now.descriptor.voters.contains(&to) && !now.descriptor.has(from);
    let is_done = until_range(cluster, range, wait, ("the move", to), has_moved).await?;
    let text = |verb: &str| format!("The replica of range {range} {verb} from store {from} to store {to}.");
    Ok(outcome(is_done, text("has moved"), text("is moving"), json!({ "range": range, "from": from, "to": to })))
}

pub async fn lead(cluster: &Cluster, range: RangeId, store: StoreId, wait: Wait) -> Result<Answer, Failure> {
    cluster.range(range).await?;
    cluster.store(store)?;
    if cluster.status.balancing {
        let (policy, voters) =
            (cluster.client.policy().await.map_err(failed)?, cluster.range(range).await?.descriptor.voters);
        let is_better = |other: &StoreId| {
            findings::is_up(&cluster.status, *other) && policy.leader_rank(*other) < policy.leader_rank(store)
        };
        if voters.iter().any(is_better) {
            let text = format!(
                "the preferred zone for leaders is {}, so leadership would move away from store {store} again \
                 immediately",
                policy.leader_zones.join(", then ")
            );
            return Err(Failure::error(text).advising(Some(
                "Change the preference with `kontiki ranges zones --prefer` or `--prefer-none`.".to_owned(),
            )));
        }
    }
    cluster.administer(Steer::Lead(range, store)).await?;
    let is_done =
        until_range(cluster, range, wait, ("the leadership transfer", store), |now| now.leader == Some(store)).await?;
    let text = |verb: &str| format!("Store {store} {verb} range {range}.");
    Ok(outcome(is_done, text("leads"), text("is taking over"), json!({ "range": range, "leader": store })))
}

pub async fn drain(cluster: &Cluster, store: StoreId, wait: Wait) -> Result<Answer, Failure> {
    cluster.store(store)?;
    let has_room = check_drain(cluster, &cluster.status, store).await?;
    cluster.administer(Steer::Drain(store)).await?;
    if !has_room {
        let text = format!(
            "Store {store} is down and is draining, but no other store can take its replicas yet. Start a new store \
             with an empty data directory and --join, then run `kontiki ranges remove {store}`."
        );
        return Ok(Answer::new(text, json!({ "store": store, "done": false })));
    }
    let is_done = until_drained(cluster, store, wait).await?;
    let done = format!("Store {store} is drained. To remove it permanently, run `kontiki ranges remove {store}`.");
    Ok(outcome(is_done, done, format!("Store {store} is draining."), json!({ "store": store })))
}

/// Whether the replicas of a store have somewhere to go, if it may be drained.
async fn check_drain(cluster: &Cluster, status: &ClusterStatus, store: StoreId) -> Result<bool, Failure> {
    drain::check(&cluster.client, status, store).await.map_err(failed)?.map_err(objected)
}

fn objected(Finding { what, advice, .. }: Finding) -> Failure {
    Failure::error(what).advising(Some(advice))
}

async fn until_drained(cluster: &Cluster, store: StoreId, wait: Wait) -> Result<bool, Failure> {
    let progress = Progress::of_steps("Replicas left:");
    // A store may respond with a stale view, in which the drain has not begun.
    let mut has_begun = false;
    until(cluster, wait, &format!("the drain of store {store}"), async || {
        let status = cluster.current().await?;
        let now = status.stores.iter().find(|now| now.info.id == store).ok_or_else(unexpected)?;
        if now.info.state == StoreState::Serving {
            let stopped = || Failure::error(format!("the drain of store {store} was canceled"));
            return if has_begun { Err(stopped()) } else { Ok(false) };
        }
        has_begun = true;
        let left = now.replicas + u64::from(status.placement.descriptor.voters.contains(&store));
        progress.reach(left);
        if left > 0 {
            drain::check_majorities(&cluster.client, &status, store).await.map_err(failed)?.map_err(objected)?;
            drain::check_room(&status, store).map_err(objected)?;
        }
        Ok(left == 0)
    })
    .await
}

pub async fn undrain(cluster: &Cluster, store: StoreId) -> Result<Answer, Failure> {
    let was_serving = cluster.store(store)?.info.state == StoreState::Serving;
    cluster.administer(Steer::Undrain(store)).await?;
    let what = if was_serving { "was not being drained" } else { "is serving again" };
    Ok(Answer::new(format!("Store {store} {what}."), json!({ "store": store, "done": true })))
}

pub async fn remove(cluster: &Cluster, store: StoreId, wait: Wait) -> Result<Answer, Failure> {
    let first = Some(format!("Run `kontiki ranges drain {store}` first."));
    if cluster.store(store)?.info.state == StoreState::Serving || !until_drained(cluster, store, wait).await? {
        return Err(Failure::error(format!("store {store} is not drained")).advising(first));
    }
    cluster.administer(Steer::Remove(store)).await?;
    let text = format!(
        "Store {store} has been removed. Unless a replacement store is running in its place, stop its process and \
         delete its data directory."
    );
    Ok(Answer::new(text, json!({ "store": store, "done": true })))
}

pub async fn balance(cluster: &Cluster, on: bool) -> Result<Answer, Failure> {
    cluster.administer(Steer::Balance(on)).await?;
    let text = if on { "Balancing is on." } else { "Balancing is off. Lost replicas are still replaced." };
    Ok(Answer::new(text, json!({ "balancing": on })))
}

pub async fn replicas(cluster: &Cluster, number: u64) -> Result<Answer, Failure> {
    cluster.administer(Steer::Replicas(number)).await?;
    let mut text = format!("Each range will have {}.", count(number, "replica"));
    let serving = cluster.status.stores.iter().filter(|store| store.info.state == StoreState::Serving).count() as u64;
    if serving < number {
        text += &format!(" However, the cluster currently has only {}.", count(serving, "store"));
    }
    if number < 3 {
        text += " With fewer than 3 replicas, a range becomes unavailable when any one of its stores fails.";
    }
    Ok(Answer::new(text, json!({ "replicas": number })))
}

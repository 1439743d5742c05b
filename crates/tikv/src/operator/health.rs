//! The health of a sharded cluster, as `kontiki ranges`, the console and the metrics show it. Every store is asked, because what
//! placement knows is seconds old, and without its majority it knows nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use kontiki_shards::{Client, Closure, ClusterStatus, Placement, RangeInfo, Request, Response, Setting, Span};
use kontiki_shards::{StoreId, StoreLoad, StoreState, StoreStatus};
use kontiki_verdict::{Condition, Group, Member, Observation, State, Trouble, Verdict, judge};
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::checkup::Checkup;
use crate::operator::findings::{self, Finding};
use crate::remote::Remote;

/// Longest wait for a store. It takes up to a second for its own questions.
const TIMEOUT: Duration = Duration::from_millis(1_500);
/// A store that runs has been heard within this time: its report takes up to a second, and so does the news of it.
const HEARD_MS: u64 = 2_200;

/// The cluster as it is now.
#[derive(Debug)]
pub struct Health {
    /// In this status, a store is up if it answers or placement still hears it.
    pub status: ClusterStatus,
    /// Empty if they could not be listed.
    pub ranges: Vec<RangeInfo>,
    /// The problems come first.
    pub findings: Vec<Finding>,
    pub verdict: Verdict,
}

impl Health {
    /// Asks all stores of `status`.
    pub async fn look(mut status: ClusterStatus, client: &Client, remote: &Remote) -> Health {
        let began = Instant::now();
        let ask = async |store: &StoreStatus| {
            let checkup = timeout(TIMEOUT, remote.checkup(status.cluster, &store.info)).await;
            Some((store.info.id, checkup.ok()?.ok()?))
        };
        let present = status.stores.iter().filter(|store| store.info.state != StoreState::Removed);
        let (checkups, ranges, marks) = tokio::join!(
            join_all(present.map(ask)),
            timeout(2 * TIMEOUT, client.ranges(Span::default())),
            timeout(TIMEOUT, client.call(Request::Placement(Placement::Settings(findings::marks())))),
        );
        let checkups: BTreeMap<StoreId, Checkup> = checkups.into_iter().flatten().collect();
        let mut ranges = ranges.ok().and_then(Result::ok).unwrap_or_default();
        let marks = if let Ok(Ok(Response::Settings(_, marks))) = marks { Some(marks) } else { None };
        let is_confirmed = marks.is_some() || checkups.values().any(|checkup| !checkup.is_cut_off);
        if is_confirmed && status.stores.iter().any(|store| store.is_up && !checkups.contains_key(&store.info.id)) {
            // Only the next report shows whether such a store has just ended, or still runs.
            tokio::time::sleep(Duration::from_millis(HEARD_MS).saturating_sub(began.elapsed())).await;
            if let Ok(Ok(Response::Cluster(now))) =
                timeout(TIMEOUT, client.call(Request::Placement(Placement::Cluster))).await
            {
                status = *now;
            }
        }
        correct(&mut status, &mut ranges, &checkups, is_confirmed);
        let mut health =
            conclude(status, ranges, &checkups, marks.as_deref().unwrap_or_default(), is_confirmed, began.elapsed());
        health.findings.sort_by_key(|finding| !finding.is_problem);
        health
    }

    /// The cluster with its stores and its verdict, but without its ranges.
    #[must_use]
    pub fn json(&self) -> Value {
        let (mut json, Verdict { state, consequence, action, spare }) =
            (super::json::cluster(&self.status, &self.findings), &self.verdict);
        json["healthy"] = (*state == State::Healthy).into();
        json["verdict"] =
            json!({ "state": state.word(), "consequence": consequence, "action": action, "spare": spare });
        json
    }
}

/// Puts what the stores have just said in the place of what placement remembers.
fn correct(
    status: &mut ClusterStatus,
    ranges: &mut [RangeInfo],
    checkups: &BTreeMap<StoreId, Checkup>,
    is_confirmed: bool,
) {
    for store in &mut status.stores {
        // A new leader of placement counts a store as heard even if it has never had a report of it.
        let is_heard = is_confirmed && store.silent_ms < HEARD_MS && store.load != StoreLoad::default();
        store.is_up = checkups.contains_key(&store.info.id) || store.is_up && is_heard;
        if !store.is_up {
            (store.leaders, store.load.requests) = (0, 0);
        }
    }
    for range in ranges {
        range.leader.take_if(|leader| !findings::is_up(status, *leader));
    }
    status.placement.leader.take_if(|_| !is_confirmed);
}

fn conclude(
    status: ClusterStatus,
    ranges: Vec<RangeInfo>,
    checkups: &BTreeMap<StoreId, Checkup>,
    marks: &[Setting],
    is_confirmed: bool,
    age: Duration,
) -> Health {
    let placement = &status.placement.descriptor.voters;
    let is_needed = |store: &&StoreStatus| {
        store.replicas > 0 || placement.contains(&store.info.id) || checkups.contains_key(&store.info.id)
    };
    let stores: Vec<&StoreStatus> = status.stores.iter().filter(is_needed).collect();
    let condition = |store: &StoreStatus| match checkups.get(&store.info.id) {
        Some(checkup) if checkup.does_disk_hang => Condition::DiskHangs,
        Some(checkup) if checkup.is_cut_off => Condition::CutOff,
        Some(_) => Condition::Works,
        None if store.is_up => Condition::Hidden,
        None if store.info.state == StoreState::Draining => Condition::Abandoned,
        None => Condition::Silent,
    };
    let places =
        |voters: &[StoreId]| (0..stores.len()).filter(|place| voters.contains(&stores[*place].info.id)).collect();
    let voters: BTreeSet<&[StoreId]> = ranges.iter().map(|range| &range.descriptor.voters[..]).collect();
    let mut groups = vec![Group { voters: places(placement), is_vital: true, is_confirmed: Some(is_confirmed) }];
    groups.extend(voters.into_iter().map(|voters| Group {
        voters: places(voters),
        is_vital: false,
        is_confirmed: None,
    }));

    // Several stores may have noticed the same.
    let warnings: BTreeSet<_> = checkups.values().flat_map(|checkup| &checkup.warnings).collect();
    let mut found: Vec<Finding> =
        warnings.into_iter().map(|(what, advice)| Finding::problem(printable(what), printable(advice))).collect();
    found.extend(stores.iter().filter_map(|store| of_store(store, condition(store), checkups, is_confirmed)));
    let mut others = findings::with_marks(&status, &ranges, marks);
    if ranges.is_empty() {
        others.insert(0, findings::no_ranges());
    } else if !is_confirmed && !others.iter().any(|finding| finding.is_problem) {
        others.insert(0, findings::unconfirmed());
    }
    found.extend(others);

    let closure = Closure::of(|mark| marks.iter().any(|setting| setting.key == mark));
    let over_quota = |store: &&&StoreStatus| {
        store.is_up && store.replicas > 0 && store.load.quota.is_some_and(|quota| store.load.bytes > quota)
    };
    let refusals = checkups.values().filter_map(|checkup| checkup.refusal.as_ref());
    let refusals = refusals.map(|(what, advice)| Finding::problem(printable(what), printable(advice)));
    let refusals = refusals
        .chain(closure.map(findings::closed))
        .chain(stores.iter().filter(over_quota).filter_map(|store| findings::fill(store)));
    let trouble = |stops_writes, finding: Finding| Trouble { stops_writes, what: finding.what, action: finding.advice };
    let problems = found.iter().filter(|finding| finding.is_problem).map(|finding| trouble(false, finding.clone()));
    let seen = Observation {
        age,
        members: stores
            .iter()
            .map(|store| Member { name: format!("store {}", store.info.id), condition: condition(store) })
            .collect(),
        groups,
        troubles: refusals.map(|finding| trouble(true, finding)).chain(problems).collect(),
        recovery: "`kontiki ranges recover`".to_owned(),
    };
    Health { verdict: judge(&seen), findings: found, status, ranges }
}

/// What only asking a store shows.
fn of_store(
    store: &StoreStatus,
    condition: Condition,
    checkups: &BTreeMap<StoreId, Checkup>,
    is_confirmed: bool,
) -> Option<Finding> {
    let (id, url) = (store.info.id, printable(&store.info.client_url));
    let missed_by = checkups.iter().find(|(_, checkup)| checkup.misses.contains(&id)).map(|(other, _)| other);
    match (condition, missed_by) {
        (Condition::DiskHangs, _) => Some(Finding::problem(
            format!("The disk of store {id} hangs, so it stores nothing."),
            "Check that disk. If it has failed, replace the store.",
        )),
        (Condition::CutOff, _) if is_confirmed => Some(Finding::problem(
            format!("Store {id} runs, but does not reach the leader of placement."),
            "Check the network between the ports for stores, and the log of that store.",
        )),
        (Condition::Hidden, _) => Some(Finding::problem(
            format!("Store {id} reports to placement, but does not answer at {url}."),
            "Check its --advertise and --listen, its certificate, and the network.",
        )),
        (Condition::Works, Some(other)) if checkups.get(&id).is_some_and(|checkup| checkup.refusal.is_none()) => {
            Some(Finding::problem(
                format!("Store {other} cannot reach store {id} at {url}, so garbage collection can fail."),
                "Let the stores reach the addresses that they advertise to clients, and trust each other's certificates there.",
            ))
        }
        _ => None,
    }
}

/// Text from another process cannot move the cursor of a terminal.
fn printable(text: &str) -> String {
    text.replace(char::is_control, " ")
}

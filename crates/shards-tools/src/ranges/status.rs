//! The commands that show the cluster: its state, its stores and its ranges.

use std::ffi::OsStr;
use std::fmt::Write as _;
use std::time::Duration;

use kontiki_cli::Failure;
use kontiki_cli::output::gotext::size;
use kontiki_cli::output::table::Table;
use kontiki_health::{ClusterHealth, State, exact_size, runbooks};
use kontiki_shards::health::{Health, forget_stale_leaders};
use kontiki_shards::{ClusterStatus, Level, Placement, Policy, RangeInfo, Span, StoreId, StoreState, StoreStatus};
use kontiki_tikv::operator::findings::{self, Finding, count};
use kontiki_tikv::operator::json;
use kontiki_tikv::operator::keys::{self, Form};
use serde_json::{Value, json};

use super::answer::{Answer, cell};
use super::args::KeyFlags;
use super::cluster::{Cluster, failed, printable, unexpected};

/// The overview shows so many ranges, so that the findings stay on the screen.
const OVERVIEW_RANGES: usize = 20;
/// Longest wait for labels, which are only an addition to a list.
const POLICY_TIMEOUT: Duration = Duration::from_secs(1);

pub async fn overview(cluster: &Cluster) -> Result<Answer, Failure> {
    let health = cluster.health().await?;
    let Health { status, ranges, findings: found, verdict, policy, survival, .. } = &health;
    let mut text = format!("{}\n", summary(status, verdict));
    if !survival.is_empty() {
        let _ = writeln!(text, "{}", findings::survival(survival));
    }
    if let Some(level) = &health.level {
        let _ = writeln!(text, "{}", level.describe());
    }
    for Finding { is_problem, what, advice } in found {
        let (action, runbook) = runbooks::split(advice);
        let _ = write!(text, "\n{} {what}\n  Action: {action}\n", if *is_problem { "PROBLEM" } else { "NOTE" });
        if let Some(page) = runbook {
            let _ = writeln!(text, "  {}{page}", runbooks::LABEL);
        }
    }
    let _ = write!(text, "\n{}", store_table(status.stores.iter().filter(|store| is_member(store)), policy));
    if !ranges.is_empty() {
        let _ = write!(text, "\n{}", range_table(status, &ranges[..ranges.len().min(OVERVIEW_RANGES)]));
    }
    if ranges.len() > OVERVIEW_RANGES {
        let _ = writeln!(text, "and {} more: see `kontiki ranges list`", ranges.len() - OVERVIEW_RANGES);
    }
    let mut json = json::health(&health);
    json["ranges"] = range_json(status, ranges);
    Ok(Answer::new(text, json).failing((verdict.state != State::Healthy).then(Failure::silent)))
}

fn is_member(store: &StoreStatus) -> bool {
    store.info.state != StoreState::Removed
}

fn summary(status: &ClusterStatus, verdict: &ClusterHealth) -> String {
    let members = status.stores.iter().filter(|store| is_member(store));
    let (up, all) = (members.clone().filter(|store| store.is_up).count(), members.count() as u64);
    let moving = if status.moving > 0 { format!(" ({} moving)", status.moving) } else { String::new() };
    let placement = status.placement.leader.map_or("none".to_owned(), |leader| format!("store {leader}"));
    format!(
        "Cluster {} is {}\n{up} of {} up, {}{moving}, placement leader: {placement}.",
        status.cluster,
        if verdict.state == State::Healthy { "healthy.".to_owned() } else { format!("not healthy. {verdict}") },
        count(all, "store"),
        count(status.ranges, "range"),
    )
}

pub async fn stores(cluster: &Cluster) -> Answer {
    // The stores are listed also while placement has no majority.
    let policy = tokio::time::timeout(POLICY_TIMEOUT, cluster.client.policy()).await;
    let policy = policy.ok().and_then(Result::ok);
    let is_current = policy.is_some();
    let policy = policy.unwrap_or_else(|| {
        eprintln!("The placement service is not responding, so this list has no labels and may be out of date.");
        Policy::default()
    });
    // Placement's records can be stale. They are all that a user gets who may not ask the stores themselves.
    let stores = cluster.health().await.map_or_else(|_| cluster.status.stores.clone(), |health| health.status.stores);
    let labelled = |store: &StoreStatus| {
        let mut json = json::store(store);
        json["labels"] = json::labels(policy.labels(store.info.id));
        json
    };
    Answer::new(
        store_table(stores.iter(), &policy),
        json!({ "stores": stores.iter().map(labelled).collect::<Value>(), "current": is_current }),
    )
}

/// It has a column for each label that any store has.
fn store_table<'a>(stores: impl Iterator<Item = &'a StoreStatus>, policy: &Policy) -> String {
    let is_used = |level: &Level| policy.stores.values().any(|store| store.labels.get(*level).is_some());
    let levels: Vec<Level> = Level::ALL.into_iter().filter(is_used).collect();
    let row = |store: &StoreStatus| {
        let quota = store.load.quota.map(|quota| format!(" of {}", exact_size(quota))).unwrap_or_default();
        vec![
            store.info.id.to_string(),
            findings::store_state(store).to_owned(),
            printable(&store.info.client_url),
            store.replicas.to_string(),
            store.leaders.to_string(),
            // A new leader of placement knows nothing about a store that has not reported to it.
            if store.load == kontiki_shards::StoreLoad::default() && store.replicas > 0 {
                "-".to_owned()
            } else {
                size(store.load.bytes) + &quota
            },
            store.load.requests.to_string(),
        ]
    };
    let labelled = |store: &StoreStatus| {
        let labels = levels.iter().map(|level| policy.labels(store.info.id).get(*level).unwrap_or("-").to_owned());
        row(store).into_iter().chain(labels).collect()
    };
    let mut titles = vec!["store", "state", "address", "replicas", "leaders", "data", "requests/s"];
    titles.extend(levels.iter().map(|level| level.name()));
    Table::new(&titles, stores.map(labelled).collect()).draw()
}

pub async fn list(cluster: &Cluster, store: Option<StoreId>) -> Result<Answer, Failure> {
    store.map(|store| cluster.store(store)).transpose()?;
    let (status, mut ranges) = match cluster.health().await {
        Ok(health) if !health.ranges.is_empty() => (health.status, health.ranges),
        Ok(_) | Err(_) => (cluster.status.clone(), cluster.client.ranges(Span::default()).await.map_err(failed)?),
    };
    ranges.retain(|range| store.is_none_or(|store| range.descriptor.has(store)));
    let is_current = status.placement.leader.is_some();
    if !is_current {
        eprintln!("The placement service has no leader, so this list may be out of date.");
    }
    let json = json!({ "ranges": range_json(&status, &ranges), "current": is_current });
    Ok(Answer::new(range_table(&status, &ranges), json))
}

pub fn of_ranges(status: &ClusterStatus, ranges: &[RangeInfo]) -> Answer {
    Answer::new(range_table(status, ranges), json!({ "ranges": range_json(status, ranges) }))
}

fn range_json(status: &ClusterStatus, ranges: &[RangeInfo]) -> Value {
    ranges.iter().map(|range| json::range(status, range)).collect()
}

fn range_table(status: &ClusterStatus, ranges: &[RangeInfo]) -> String {
    let row = |range: &RangeInfo| {
        let descriptor = &range.descriptor;
        let filling = descriptor.learners.iter().map(|learner| format!(", {learner} (learner)"));
        vec![
            descriptor.id.to_string(),
            cell(keys::bound_name(&descriptor.span.start, &status.keyspaces, "(start)")),
            cell(keys::bound_name(&descriptor.span.end, &status.keyspaces, "(end)")),
            range.leader.map_or("-".to_owned(), |leader| leader.to_string()),
            findings::list(&descriptor.voters) + &filling.collect::<String>(),
            size(range.bytes),
            range.load.to_string(),
            Some(findings::range_state(status, range)).filter(|state| !state.is_empty()).unwrap_or("ok".to_owned()),
        ]
    };
    let titles = ["range", "from", "to", "leader", "replicas", "size", "requests/s", "state"];
    Table::new(&titles, ranges.iter().map(row).collect()).draw()
}

pub async fn locate(cluster: &Cluster, key: &OsStr, flags: &KeyFlags) -> Result<Answer, Failure> {
    let key = flags.bytes(key)?;
    let find = async |form: Form| {
        let bound = form.bound(&key).map_err(Failure::arguments)?;
        cluster.find(Placement::Locate(bound)).await?.ok_or_else(unexpected)
    };
    let mut range = find(cluster.form(flags, Form::encoded())?).await?;
    forget_stale_leaders(&cluster.status, std::slice::from_mut(&mut range));
    let mut text = range_table(&cluster.status, std::slice::from_ref(&range));
    // Near a bound, the two kinds of keys without a keyspace can be in different ranges.
    if flags.keyspace.is_none() && !flags.txn && !flags.raw_v1 && !range.descriptor.span.contains(&key) {
        let other = find(Form::plain()).await?.descriptor.id;
        let _ = writeln!(text, "If this is an API version 1 raw key (--raw-v1), it is in range {other} instead.");
    }
    Ok(Answer::new(text, json::range(&cluster.status, &range)))
}

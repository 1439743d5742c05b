//! `zones`: shows where the stores are, and chooses where the leaders should be.

use std::collections::BTreeMap;

use kontiki_cli::Failure;
use kontiki_cli::output::table::Table;
use kontiki_shards::health::Health;
use kontiki_shards::{ClusterStatus, Decision, Level, Policy, StoreId, StoreState, StoreStatus};
use kontiki_tikv::operator::{findings, json};
use serde_json::{Value, json};

use super::answer::Answer;
use super::cluster::{Cluster, failed};

/// The stores of each zone.
fn by_zone<'a>(status: &'a ClusterStatus, policy: &'a Policy) -> BTreeMap<Option<&'a str>, Vec<&'a StoreStatus>> {
    let mut zones: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for store in status.stores.iter().filter(|store| store.info.state != StoreState::Removed) {
        zones.entry(policy.labels(store.info.id).get(Level::Zone)).or_default().push(store);
    }
    zones
}

pub async fn list(cluster: &Cluster) -> Result<Answer, Failure> {
    let policy = cluster.client.policy().await.map_err(failed)?;
    let Health { status, survival, .. } = cluster.health().await?;
    let (mut rows, mut zones) = (Vec::new(), Vec::new());
    for (zone, stores) in by_zone(&status, &policy) {
        let ids = |is_up| stores.iter().filter(|it| it.is_up == is_up).map(|it| it.info.id).collect::<Vec<StoreId>>();
        let replicas: u64 = stores.iter().map(|store| store.replicas).sum();
        let leaders: u64 = stores.iter().map(|store| store.leaders).sum();
        let [up, down] = [true, false].map(|is_up| findings::list(&ids(is_up)));
        rows.push(vec![zone.unwrap_or("(none)").to_owned(), up, down, replicas.to_string(), leaders.to_string()]);
        zones.push(
            json!({ "zone": zone, "up": ids(true), "down": ids(false), "replicas": replicas, "leaders": leaders }),
        );
    }
    let table = Table::new(&["zone", "IDs up", "IDs down", "replicas", "leaders"], rows).draw();
    let losses = match findings::survival(&survival) {
        _ if policy.stores.values().all(|store| store.labels.all().next().is_none()) => {
            "No store has a location label. Restart each store with --zone.".to_owned()
        }
        sentence => sentence,
    };
    let json =
        json!({ "zones": Value::from(zones), "survival": json::survival(&survival), "prefer": policy.leader_zones });
    Ok(Answer::new(format!("{table}{losses}\n{}", preference(&policy.leader_zones)), json))
}

fn preference(zones: &[String]) -> String {
    match zones {
        [] => "Leaders are spread over all stores.".to_owned(),
        _ => format!("The preferred zone for leaders is {}.", zones.join(", then ")),
    }
}

pub async fn prefer(cluster: &Cluster, wanted: &[String]) -> Result<Answer, Failure> {
    let policy = cluster.client.policy().await.map_err(failed)?;
    let known: Vec<&str> = by_zone(&cluster.status, &policy).into_keys().flatten().collect();
    if let Some(unknown) = wanted.iter().find(|zone| !known.contains(&&zone[..])) {
        let advice = match known.is_empty() {
            true => "No store has a zone. Restart each store with --zone.".to_owned(),
            false => format!("The zones are {}.", known.join(", ")),
        };
        return Err(Failure::error(format!("no store is in zone {unknown:?}")).advising(Some(advice)));
    }
    cluster.client.decide(&Decision::LeaderZones(wanted.to_vec())).await.map_err(failed)?;
    let off =
        if cluster.status.balancing { "" } else { " Leaders will not move until you run `kontiki ranges balance on`." };
    let has_more_zones = !wanted.is_empty() && known.len() > cluster.status.replicas as usize;
    let partly = if has_more_zones {
        " There are more zones than replicas, so the preference applies only to ranges that have a replica in a \
         preferred zone."
    } else {
        ""
    };
    Ok(Answer::new(preference(wanted) + partly + off, json!({ "prefer": wanted })))
}

pub async fn accept_fewer(cluster: &Cluster) -> Result<Answer, Failure> {
    let policy = cluster.client.policy().await.map_err(failed)?;
    let mut zones = by_zone(&cluster.status, &policy);
    zones.retain(|zone, stores| zone.is_some() && stores.iter().any(|store| store.info.state == StoreState::Serving));
    if zones.len() >= 3 {
        let advice = "If a zone is permanently lost, drain and remove its stores first.";
        let problem = format!("the cluster still has stores in {} zones", zones.len());
        return Err(Failure::error(problem).advising(Some(advice.to_owned())));
    }
    cluster.client.decide(&Decision::SpannedThreeZones(false)).await.map_err(failed)?;
    let text = "The cluster is not expected to survive a zone outage until it spans three zones again.";
    Ok(Answer::new(text, json!({ "zone_count": zones.len() })))
}

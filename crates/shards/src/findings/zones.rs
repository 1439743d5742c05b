//! What needs attention in the spread over zones.

use std::collections::{BTreeMap, BTreeSet};

use crate::api::{ClusterStatus, Level, Policy, RangeInfo, StoreId, StoreState, Survival};
use crate::findings::{Finding, count, list};

/// Nothing for a cluster without zones.
pub(super) fn of(cluster: &ClusterStatus, ranges: &[RangeInfo], policy: &Policy) -> Vec<Finding> {
    let serving = || cluster.stores.iter().filter(|store| store.info.state == StoreState::Serving);
    let zone = |store: StoreId| policy.labels(store).get(Level::Zone);
    let zones: BTreeSet<&str> = serving().filter_map(|store| zone(store.info.id)).collect();
    let mut found = Vec::new();
    if let Some(unknown) = policy.leader_zones.iter().find(|wanted| !zones.contains(&wanted[..])) {
        let what = format!("Leaders should be in zone {unknown:?}, but no store that serves is there.");
        found.push(Finding::note(what, "Choose other zones with `kontiki ranges zones --prefer`."));
    }
    if zones.is_empty() {
        return found;
    }
    let mut spellings = BTreeMap::new();
    if let Some((one, other)) =
        zones.iter().find_map(|zone| spellings.insert(zone.to_lowercase(), zone).zip(Some(zone)))
    {
        let what = format!("{one:?} and {other:?} count as two zones.");
        found.push(Finding::note(what, "If they are one, restart the stores with the same --zone."));
    }
    let without: Vec<StoreId> = serving().map(|store| store.info.id).filter(|store| zone(*store).is_none()).collect();
    if !without.is_empty() {
        let what = format!("These stores have no zone, and count as being in one: {}.", list(&without));
        found.push(Finding::note(what, "Restart them with --zone."));
    }
    let survival = Survival::of(cluster, ranges, policy).into_iter().find(|survival| survival.level == Level::Zone);
    // A store that is down has a finding of its own.
    let Some(vital) = survival.and_then(|it| it.vital.into_iter().next()).filter(|_| serving().all(|it| it.is_up))
    else {
        return found;
    };
    let advice = if zones.len() < 3 {
        format!(
            "The stores are in {}. Only three or more let the cluster survive any one.",
            count(zones.len() as u64, "zone")
        )
    } else if cluster.replicas < 3 {
        "Give the ranges more replicas with `kontiki ranges replicas 3`.".to_owned()
    } else if !cluster.balancing {
        "Let replicas move with `kontiki ranges balance on`.".to_owned()
    } else {
        "Wait: replicas move to the other zones, if the stores there have room.".to_owned()
    };
    found.push(Finding::note(format!("The loss of zone {vital} would stop the cluster, or some of its keys."), advice));
    found
}

/// Which losses the cluster survives, as a sentence. Empty if no store has a label.
#[must_use]
pub fn survival(levels: &[Survival]) -> String {
    const NAMED: usize = 4;
    let Some(largest) = levels.first() else { return String::new() };
    let more = if largest.vital.len() > NAMED { " or others" } else { "" };
    let vital = largest.vital.iter().take(NAMED).map(String::as_str).collect::<Vec<_>>().join(" or ") + more;
    match levels.iter().find(|survival| survival.vital.is_empty()).map(|survival| survival.level) {
        Some(level) if level == largest.level => format!("It survives the loss of any one {}.", level.name()),
        Some(level) => {
            format!("It survives the loss of any one {}, but not of {} {vital}.", level.name(), largest.level.name())
        }
        None => format!("It does not survive the loss of {} {vital}.", largest.level.name()),
    }
}

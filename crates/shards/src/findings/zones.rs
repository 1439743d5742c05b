//! What needs attention in the spread over zones.

use std::collections::{BTreeMap, BTreeSet};

use kontiki_code_size::CollectTree;
use kontiki_health::runbooks::sharded;

use crate::api::{ClusterStatus, Level, Policy, RangeInfo, StoreId, StoreState, Survival};
use crate::findings::{Finding, count, list};

/// Nothing for a cluster without zones.
pub(super) fn of(cluster: &ClusterStatus, ranges: &[RangeInfo], policy: &Policy) -> Vec<Finding> {
    let serving = || cluster.stores.iter().filter(|store| store.info.state == StoreState::Serving);
    let zone = |store: StoreId| policy.labels(store).get(Level::Zone);
    let zones: BTreeSet<&str> = serving().filter_map(|store| zone(store.info.id)).collect_set();
    let mut found = Vec::new();
    if let Some(unknown) = policy.leader_zones.iter().find(|wanted| !zones.contains(&wanted[..])) {
        let what = format!("Zone {unknown:?} is preferred for leaders, but has no serving store.");
        found.push(Finding::note(what, "Choose other zones with `kontiki ranges zones --prefer`.").see(sharded::ZONES));
    }
    if zones.is_empty() {
        if policy.has_spanned_three_zones {
            let what = "The stores no longer have zone labels, so replicas are not kept in different zones.";
            let advice = "Restart the stores with --zone. If the change is intended, run `kontiki ranges zones \
                          --accept-fewer`.";
            found.push(Finding::problem(what, advice).see(sharded::ZONES));
        }
        return found;
    }
    let mut spellings = BTreeMap::new();
    if let Some((one, other)) =
        zones.iter().find_map(|zone| spellings.insert(zone.to_lowercase(), zone).zip(Some(zone)))
    {
        let what = format!("The zone labels {one:?} and {other:?} differ only in case, but are treated as two zones.");
        found.push(
            Finding::note(what, "If they are the same zone, restart the stores with the same --zone.")
                .see(sharded::ZONES),
        );
    }
    let without: Vec<StoreId> = serving().map(|store| store.info.id).filter(|store| zone(*store).is_none()).collect();
    if !without.is_empty() {
        let what = format!("These stores have no zone label and are treated as one zone: {}.", list(&without));
        found.push(Finding::note(what, "Restart them with --zone.").see(sharded::ZONES));
    }
    found.extend(exposure(cluster, ranges, policy, &zones));
    found
}

/// The finding for a cluster that would not survive the loss of one of its `zones`. That is a problem if the cluster is set
/// up to survive it, or once was.
fn exposure(cluster: &ClusterStatus, ranges: &[RangeInfo], policy: &Policy, zones: &BTreeSet<&str>) -> Option<Finding> {
    // A store that is down is a problem of its own, until its replicas have been replaced.
    if cluster.stores.iter().any(|store| !store.is_up && store.replicas > 0) {
        return None;
    }
    let survival = Survival::of(cluster, ranges, policy).into_iter().find(|survival| survival.level == Level::Zone);
    let vital = survival?.vital.into_iter().next()?;
    let live = cluster.stores.iter().filter(|store| store.is_up && store.info.state == StoreState::Serving);
    let live: BTreeSet<&str> = live.filter_map(|store| policy.labels(store.info.id).get(Level::Zone)).collect_set();
    // Even at best, some zone has this many replicas. The others must be a majority.
    let most_in_a_zone = cluster.replicas.div_ceil(zones.len().max(3) as u64);
    let has_enough_replicas = 2 * most_in_a_zone < cluster.replicas;
    let is_expected = has_enough_replicas && (zones.len() >= 3 || policy.has_spanned_three_zones);
    let spanned = count(zones.len() as u64, "zone");
    let advice = if zones.len() < 3 && is_expected {
        format!(
            "The stores now span only {spanned}. Add stores until there are three zones again. If the change is \
             intended, run `kontiki ranges zones --accept-fewer`."
        )
    } else if zones.len() < 3 {
        format!("The stores span {spanned}. Surviving a zone outage requires at least three.")
    } else if !has_enough_replicas {
        let enough = (cluster.replicas + 1).max(3);
        format!("Raise the replication factor with `kontiki ranges replicas {enough}`.")
    } else if let Some(lost) = zones.difference(&live).next().filter(|_| live.len() < 3) {
        format!("No store in zone {lost} is up. Bring its stores back, or add stores in another zone.")
    } else if !cluster.balancing {
        "Allow replicas to move with `kontiki ranges balance on`.".to_owned()
    } else {
        "Wait while replicas move to the other zones. The stores in those zones need enough free space.".to_owned()
    };
    let what = format!("Losing zone {vital} would make some or all keys unavailable.");
    Some(Finding { is_problem: is_expected, what, advice }.see(sharded::ZONES))
}

/// Which losses the cluster survives, as a sentence. Empty if no store has a label.
#[must_use]
pub fn survival(levels: &[Survival]) -> String {
    const NAMED: usize = 4;
    let Some(largest) = levels.first() else { return String::new() };
    let more = if largest.vital.len() > NAMED { " or others" } else { "" };
    let vital = largest.vital.iter().take(NAMED).map(String::as_str).collect::<Vec<_>>().join(" or ") + more;
    match levels.iter().find(|survival| survival.vital.is_empty()).map(|survival| survival.level) {
        Some(level) if level == largest.level => format!("The cluster survives the loss of any one {}.", level.name()),
        Some(level) => {
            format!(
                "The cluster survives the loss of any one {}, but not the loss of {} {vital}.",
                level.name(),
                largest.level.name()
            )
        }
        None => format!("The cluster does not survive the loss of {} {vital}.", largest.level.name()),
    }
}

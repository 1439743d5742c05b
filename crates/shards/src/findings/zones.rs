//! What needs attention in the spread over zones.

use std::collections::{BTreeMap, BTreeSet};

use kontiki_health::runbooks::sharded;

use crate::api::{ClusterStatus, Level, Policy, RangeInfo, StoreId, StoreState, Survival};
use crate::findings::{Finding, count, list};

/// Nothing for a cluster without zones.
pub(super) fn of(cluster: &ClusterStatus, ranges: &[RangeInfo], policy: &Policy) -> Vec<Finding> {
    let serving = || cluster.stores.iter().filter(|store| store.info.state == StoreState::Serving);
    let zone = |store: StoreId| policy.labels(store).get(Level::Zone);
    let zones: BTreeSet<&str> = serving().filter_map(|store| zone(store.info.id)).collect();
    let mut found = Vec::new();
    if let Some(unknown) = policy.leader_zones.iter().find(|wanted| !zones.contains(&wanted[..])) {
        let what = format!("Zone {unknown:?} is preferred for leaders, but has no serving store.");
        found.push(Finding::note(what, "Choose other zones with `kontiki ranges zones --prefer`.").see(sharded::ZONES));
    }
    if zones.is_empty() {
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
    let survival = Survival::of(cluster, ranges, policy).into_iter().find(|survival| survival.level == Level::Zone);
    // A store that is down has a finding of its own.
    let Some(vital) = survival.and_then(|it| it.vital.into_iter().next()).filter(|_| serving().all(|it| it.is_up))
    else {
        return found;
    };
    let advice = if zones.len() < 3 {
        format!(
            "The stores span {}. Surviving a zone outage requires at least three.",
            count(zones.len() as u64, "zone")
        )
    } else if cluster.replicas < 3 {
        "Raise the replication factor with `kontiki ranges replicas 3`.".to_owned()
    } else if !cluster.balancing {
        "Allow replicas to move with `kontiki ranges balance on`.".to_owned()
    } else {
        "Wait while replicas move to the other zones. The stores in those zones need enough free space.".to_owned()
    };
    found.push(
        Finding::note(format!("Losing zone {vital} would make some or all keys unavailable."), advice)
            .see(sharded::ZONES),
    );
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

//! Watches whether lost replicas are being replaced. The leader of placement does that whenever it plans.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kontiki_code_size::CollectTree;

use crate::api::{Decision, Level, Placement, Policy, RangeInfo, StoreId, StoreInfo, StoreState};
use crate::command::Update;
use crate::findings::{count, list};
use crate::jobs::Obstacle;
use crate::placement::balance::Fitness;
use crate::serve::core::Core;

/// How many grace periods the copying of one replica may take.
const PERIODS_PER_COPY: u32 = 5;

/// The replicas that are missing, or are on stores that are lost or draining.
#[derive(Default)]
pub struct Shortfall {
    missing: usize,
    /// When the shortfall began, or last became smaller.
    since: Duration,
}

impl Shortfall {
    /// Counts the replicas again. Returns what the cluster is waiting for, if any are missing.
    pub fn review(
        &mut self,
        core: &Core,
        ranges: &[RangeInfo],
        stores: &[StoreInfo],
        fitness: &BTreeMap<StoreId, Fitness>,
    ) -> Option<Obstacle> {
        let of = |id: &StoreId| fitness.get(id).copied().unwrap_or(Fitness::Lost);
        let serving = stores.iter().filter(|store| store.state == StoreState::Serving).map(|store| store.id);
        let staying: BTreeSet<StoreId> = serving.filter(|id| of(id) != Fitness::Lost).collect_set();
        // Removed stores stay in the list. A cluster that has always been small has lost nothing.
        let factor = core.table().globals.replicas;
        let wanted = stores.len().min(factor as usize);
        let lacking = |range: &RangeInfo| {
            wanted.saturating_sub(range.descriptor.voters.iter().filter(|id| staying.contains(id)).count())
        };
        let missing = ranges.iter().map(lacking).sum();
        if missing < self.missing || self.missing == 0 {
            self.since = core.now();
        }
        self.missing = missing;

        let short: Vec<&RangeInfo> = ranges.iter().filter(|range| lacking(range) > 0).collect();
        let example = short.iter().find(|range| range.plan.voters.is_some()).or(short.first())?;
        let id = example.descriptor.id;
        let voters = &example.descriptor.voters;
        let others: Vec<StoreId> = staying.iter().copied().filter(|store| !voters.contains(store)).collect();
        let mut tolerated = core.settings.duty_grace();
        let reason = if 2 * voters.iter().filter(|store| core.is_up(**store)).count() <= voters.len() {
            format!("range {id} has lost its quorum")
        } else if let Some(planned) = &example.plan.voters {
            tolerated *= PERIODS_PER_COPY;
            format!("the move of range {id} to stores {} has not finished", list(planned))
        } else if others.is_empty() {
            "there is no other store to copy the data to".to_owned()
        } else if others.iter().any(|store| of(store) == Fitness::Fit) {
            tolerated *= PERIODS_PER_COPY;
            format!("range {id} is waiting for other moves to finish")
        } else {
            format!("the stores that could take range {id} ({}) are down or low on disk space", list(&others))
        };
        let cause = format!("replicas of {} must be replaced, but {reason}", count(short.len() as u64, "range"));
        Some(Obstacle { cause, age: core.now() - self.since, tolerated })
    }
}

/// Records that the cluster spans enough zones to survive an outage. Without that record, a cluster that has lost a zone
/// would look like one that was designed with fewer.
pub async fn remember_zones(core: &Core, stores: &[StoreInfo], policy: &Policy) {
    if policy.has_spanned_three_zones {
        return;
    }
    let mut zones = BTreeSet::new();
    for store in stores {
        if store.state == StoreState::Serving {
            zones.extend(policy.labels(store.id).get(Level::Zone));
        }
    }
    let deadline = core.now() + core.settings.election_timeout();
    if zones.len() >= 3
        && let Placement::PutSetting(key, value) = Decision::SpannedThreeZones(true).request()
        && let Err(error) = core.update(Update::PutSetting(key, value), deadline).await
    {
        tracing::debug!(%error, "cannot record the number of zones in the placement service; will retry");
    }
}

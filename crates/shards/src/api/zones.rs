//! Where stores are, and which loss a cluster survives.

use std::collections::BTreeSet;

use kontiki_code_size::CollectTree;

use crate::api::cluster::{ClusterStatus, StoreId, StoreState};
use crate::api::policy::Policy;
use crate::api::range::RangeInfo;

/// Limit for the bytes of a label.
const LABEL_BYTES_MAX: usize = 253;

/// A kind of thing that can fail as a whole. Each is a part of the one before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// A data centre, or a part of one with its own power and network.
    Zone,
    /// A rack in a zone.
    Rack,
    /// A machine, which may run several stores.
    Host,
}

impl Level {
    /// All levels, the largest first.
    pub const ALL: [Level; 3] = [Level::Zone, Level::Rack, Level::Host];

    /// The name of its label, as TiKV's clients know it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Level::Zone => "zone",
            Level::Rack => "rack",
            Level::Host => "host",
        }
    }
}

/// Where a store is. Stores that lack a label count as being in one place.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Labels([Option<String>; 3]);

impl Labels {
    /// Sets one label.
    ///
    /// # Errors
    /// If the value cannot be a label. The text says why.
    pub fn set(&mut self, level: Level, value: &str) -> Result<(), String> {
        Labels::check(value)?;
        self.0[level as usize] = Some(value.to_owned());
        Ok(())
    }

    /// Checks the value of a label.
    ///
    /// # Errors
    /// A text that says what is allowed.
    pub fn check(value: &str) -> Result<(), String> {
        let is_allowed = |letter: char| letter.is_alphanumeric() || "-_./:".contains(letter);
        if !(1..=LABEL_BYTES_MAX).contains(&value.len()) || !value.chars().all(is_allowed) {
            return Err(format!(
                "a label must be 1 to {LABEL_BYTES_MAX} bytes long and contain only letters, digits and - _ . / :"
            ));
        }
        Ok(())
    }

    /// One label.
    #[must_use]
    pub fn get(&self, level: Level) -> Option<&str> {
        self.0[level as usize].as_deref()
    }

    /// The names and values of the labels that are set.
    pub fn all(&self) -> impl Iterator<Item = (&'static str, &str)> {
        Level::ALL.into_iter().filter_map(|level| Some((level.name(), self.get(level)?)))
    }

    /// The labels down to a level. Two racks with one name are different if their zones are.
    pub(crate) fn down_to(&self, level: Level) -> &[Option<String>] {
        &self.0[..=level as usize]
    }
}

/// What the loss of one zone, rack or host would do now.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Survival {
    /// What is lost.
    pub level: Level,
    /// Those whose loss would take the majority of a range or of placement, such as `eu-1/rack7`. The stores that lack the
    /// label are named `(none)`. Empty if the cluster survives any one.
    pub vital: Vec<String>,
}

impl Survival {
    /// One for each level for which any store has a label. Stores that are down count as lost already.
    #[must_use]
    pub fn of(cluster: &ClusterStatus, ranges: &[RangeInfo], policy: &Policy) -> Vec<Survival> {
        let stores = || cluster.stores.iter().filter(|store| store.info.state != StoreState::Removed);
        let up: BTreeSet<StoreId> = stores().filter(|store| store.is_up).map(|store| store.info.id).collect_set();
        let mut groups = BTreeSet::from([&cluster.placement.descriptor.voters[..]]);
        for range in ranges {
            // In the last step of a move, the old and the new replica are both listed as voters. Judging that joint
            // configuration as one quorum would make every rebalancing look like a loss of redundancy.
            let voters = &range.descriptor.voters;
            let planned = range.plan.voters.as_ref().filter(|planned| planned.iter().all(|id| voters.contains(id)));
            groups.insert(&planned.unwrap_or(voters)[..]);
        }
        let of_level = |level: Level| {
            let place = |store: &StoreId| policy.labels(*store).down_to(level);
            let mut vital = BTreeSet::new();
            for voters in &groups {
                let working = || voters.iter().filter(|store| up.contains(store));
                let is_vital =
                    |lost: &&[_]| 2 * working().filter(|store| place(store) != *lost).count() <= voters.len();
                vital.extend(voters.iter().map(place).filter(is_vital));
            }
            Survival { level, vital: vital.into_iter().map(name).collect() }
        };
        let is_used = |level: &Level| stores().any(|store| policy.labels(store.info.id).get(*level).is_some());
        Level::ALL.into_iter().filter(is_used).map(of_level).collect()
    }
}

fn name(place: &[Option<String>]) -> String {
    let (last, above) = place.split_last().expect("a level has its own label");
    above
        .iter()
        .flatten()
        .map(String::as_str)
        .chain([last.as_deref().unwrap_or("(none)")])
        .collect::<Vec<_>>()
        .join("/")
}

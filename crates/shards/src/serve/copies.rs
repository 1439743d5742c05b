//! What a store knows about the other voters' copies of a range. A missing report shows neither that a copy is intact nor
//! that it is lost, so it permits no step that destroys data.

use std::collections::BTreeMap;

use crate::api::{RangeId, StoreId, StoreState};
use crate::question::Health;
use crate::record::Record;
use crate::serve::core::Core;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Condition {
    Intact,
    /// It votes, but some of its rows are corrupt.
    Corrupt,
    /// It has no state or is about to discard it, or an operator has given up its store.
    Lost,
    /// Its store is up, but no report of its disk has arrived.
    Unreported,
    Down,
}

impl Condition {
    fn reported(range: RangeId, health: Option<&Health>) -> Condition {
        match health {
            None => Condition::Unreported,
            Some(health) if health.empty.contains(range) => Condition::Lost,
            Some(health) if health.damaged.contains(range) => Condition::Corrupt,
            Some(_) => Condition::Intact,
        }
    }
}

/// The other voters of a range.
pub struct Copies(Vec<(StoreId, Condition)>);

impl Copies {
    fn that_are(&self, wanted: &[Condition]) -> Vec<StoreId> {
        self.0.iter().filter(|(_, condition)| wanted.contains(condition)).map(|(store, _)| *store).collect()
    }

    /// The stores that are worth sending a client to.
    pub fn promising(&self) -> Vec<StoreId> {
        self.that_are(&[Condition::Intact, Condition::Unreported])
    }

    /// True if the others are known to keep the range going, and one of them to have all its rows.
    pub fn allow_discarding(&self, voters: usize) -> bool {
        let quorum = voters / 2 + 1;
        let keepers = self.that_are(&[Condition::Intact, Condition::Corrupt]);
        keepers.len() >= quorum.min(self.0.len()) && !self.that_are(&[Condition::Intact]).is_empty()
    }

    /// True if no other voter can have all rows.
    pub fn rule_out_repair(&self) -> bool {
        self.that_are(&[Condition::Intact, Condition::Unreported, Condition::Down]).is_empty()
    }
}

impl Core {
    /// Judges the copies by these reports.
    pub fn copies_by(&self, healths: &BTreeMap<StoreId, Health>, range: RangeId, record: &Record) -> Copies {
        let is_given_up =
            |store: StoreId| self.stores.borrow().iter().any(|it| it.id == store && it.state != StoreState::Serving);
        let condition = |store: StoreId| {
            if self.is_up(store) {
                Condition::reported(range, healths.get(&store))
            } else if is_given_up(store) {
                Condition::Lost
            } else {
                Condition::Down
            }
        };
        Copies(record.other_voters(self.id()).into_iter().map(|store| (store, condition(store))).collect())
    }

    /// Judges the copies by the latest reports.
    pub fn copies(&self, range: RangeId, record: &Record) -> Copies {
        let healths = self.healths.lock().clone();
        self.copies_by(&healths, range, record)
    }
}

#[cfg(test)]
mod tests {
    use super::Condition::{Corrupt, Down, Intact, Lost};
    use super::*;

    fn copies(others: [Condition; 2]) -> Copies {
        Copies((2..).map(StoreId).zip(others).collect())
    }

    #[test]
    fn a_replica_is_discarded_only_if_the_others_have_reported_theirs() {
        let silent = Condition::reported(RangeId::FIRST, None);
        let intact = Condition::reported(RangeId::FIRST, Some(&Health::default()));
        assert!(copies([intact, Corrupt]).allow_discarding(3));
        for others in [[silent, silent], [intact, silent], [Corrupt, silent], [Intact, Down], [Intact, Lost]] {
            assert!(!copies(others).allow_discarding(3), "{others:?}");
        }
    }

    #[test]
    fn a_copy_that_is_down_or_unreported_may_still_repair_a_range() {
        assert!(copies([Corrupt, Lost]).rule_out_repair());
        for other in [Down, Condition::reported(RangeId::FIRST, None), Intact] {
            assert!(!copies([Corrupt, other]).rule_out_repair(), "{other:?}");
        }
    }
}

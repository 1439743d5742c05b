//! The cluster in which a mistake is made, and what an operator can do and see there.

use crate::observation::Violation;
use crate::script::{Action, Target};
use crate::shards::driver::Driver;
use kontiki_shards::{Store, StoreId, Warning};
use kontiki_world::Random;
use std::time::Duration;

/// The stores must have noticed a mistake, and acted on it, within this time.
pub(super) const NOTICED: Duration = Duration::from_secs(30);

/// The property that a store which does not work says why.
pub(super) const SAYS_WHY: &str = "a mistake is named";

/// The cluster on which a mistake is made.
pub(super) struct Scene<'d, 'a> {
    pub driver: &'d mut Driver<'a>,
    pub random: Random,
    /// The only store that may be lost.
    pub victim: StoreId,
}

impl Scene<'_, '_> {
    /// Lets between so many milliseconds pass.
    pub fn pass(&mut self, least: u64, most: u64) -> Result<(), Violation> {
        let until = self.driver.cluster.now() + Duration::from_millis(least + self.random.below(most - least));
        while self.driver.cluster.now() < until {
            self.driver.step()?;
        }
        Ok(())
    }

    /// Lets time pass until something is so. Otherwise the property is violated, and `missing` says how.
    pub fn until(
        &mut self,
        property: &'static str,
        missing: &str,
        is_so: impl Fn(&Self) -> bool,
    ) -> Result<(), Violation> {
        let until = self.driver.cluster.now() + NOTICED;
        while !is_so(self) {
            if self.driver.cluster.now() >= until {
                return Err(self.driver.violation(property, format!("after {NOTICED:?}, {missing}")));
            }
            self.driver.step()?;
        }
        Ok(())
    }

    pub fn act(&mut self, action: impl FnOnce(Target) -> Action, machine: StoreId) -> Result<(), Violation> {
        self.driver.cluster.act(&action(Target::Member(machine.0)))
    }

    /// Starts a process, and waits until it runs.
    pub fn start(&mut self, store: StoreId) -> Result<(), Violation> {
        self.act(Action::Start, store)?;
        self.until("liveness", "a store does not run", |scene| scene.store(store).is_some())
    }

    pub fn store(&self, id: StoreId) -> Option<Store> {
        self.driver.site.stores.get(id)
    }

    pub fn running(&self) -> Vec<Store> {
        self.driver.site.stores.lock().running.values().map(|(store, _)| store.clone()).collect()
    }

    pub fn any_store(&mut self) -> StoreId {
        StoreId(1 + self.random.below(self.driver.site.habits.stores))
    }

    /// True if a store of the cluster has such a warning.
    pub fn is_warned(&self, fits: impl Fn(&Warning) -> bool) -> bool {
        self.running().iter().flat_map(Store::warnings).any(|warning| fits(&warning))
    }
}

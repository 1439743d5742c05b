//! The time of day for requests, and what a store learns about itself from others.

use std::sync::Arc;

use crate::api::{Error, StoreId, Warning};
use crate::clocks::Time;
use crate::incarnations::{self, Mark};
use crate::serve::core::Core;
use crate::serve::routing::RequestContext;

impl Core {
    /// The time of day. After a start or a jump of the clock, this waits for the next comparison.
    pub async fn known_time(&self, context: &RequestContext) -> Result<Time, Error> {
        self.wait_for(&self.compared, context.deadline, || self.time()).await.ok_or_else(|| {
            Error::Unavailable(format!(
                "store {} cannot compare its clock with the other stores, so it cannot tell which TTLs have expired: \
                 start the stores that are down",
                self.id()
            ))
        })
    }

    /// The time from which a value that is written now lives.
    pub async fn start_of_lives_ms(&self, context: &RequestContext) -> Result<u64, Error> {
        let time = self.known_time(context).await?;
        Ok(self.clocks.lock().start_of_lives_ms(time, self.clock.time_of_day_ms()))
    }

    /// The second by which the raw values of a range are read. `expires` is [`Usage::expires`](crate::record::Usage): a range in
    /// which nothing expires needs no clock.
    pub async fn second_for(&self, context: &RequestContext, expires: Option<u64>) -> Result<u64, Error> {
        match expires {
            None => Ok(0),
            Some(_) => Ok(self.known_time(context).await?.earliest_ms / 1_000),
        }
    }

    /// The second up to which this store may delete values that have expired. `None` unless the stores confirm its clock.
    pub fn second_of_expiry(&self) -> Option<u64> {
        let agreed = self.time()?.agreed()?;
        self.clocks.lock().may_delete(self.id(), self.now()).then_some(agreed / 1_000)
    }

    /// The time from which retention periods are counted back, in milliseconds. `None` while the clock may be far ahead.
    pub fn time_for_retention(&self) -> Option<u64> {
        let time = self.time()?;
        (!self.clocks.lock().is_on_probation(self.now())).then_some(time.earliest_ms)
    }

    pub fn has_wrong_clock(&self, store: StoreId) -> bool {
        self.clocks.lock().wrong.contains_key(&store)
    }

    pub fn clock_warnings(&self) -> Vec<Warning> {
        let by_ms = self.time().map(|time| time.latest_ms - time.earliest_ms).filter(|by_ms| *by_ms > 0);
        let wrong = self.clocks.lock().wrong.clone();
        let wrong = wrong.into_iter().map(|(store, ahead_ms)| Warning::WrongClock { store, ahead_ms });
        wrong.chain(by_ms.map(|by_ms| Warning::ClocksDisagree { by_ms })).collect()
    }

    /// Looks at what another store has seen of this one. If the data directory is outdated, the store ends, and this is false.
    pub fn check_past(&self, marks: &[(StoreId, Mark)]) -> bool {
        let mut incarnations = self.incarnations.lock();
        let seen = marks.iter().find(|(store, _)| *store == self.id());
        let is_disproved = seen.is_some_and(|(_, mark)| incarnations.is_disproved_by(*mark, &self.storage));
        let is_current = !incarnations.is_outdated();
        drop(incarnations);
        if is_disproved {
            let shared = Arc::clone(&self.shared);
            self.save_then(move || shared.end(format!("store {}: {}", shared.id(), incarnations::OUTDATED)));
        }
        is_current
    }
}

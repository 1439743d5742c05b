//! What only the leader of placement knows, and forgets with its term.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_txn::Timestamp;

use crate::api::{StoreId, StoreLoad, StoreState};
use crate::bug::{self, planted};
use crate::clocks::{Reading, Report};
use crate::placement::deadlocks::Waits;
use crate::placement::oracle::Oracle;
use crate::placement::table::Table;
use crate::question::{Answer, Health, Heard, Question};

/// The leader of placement in one term.
pub struct Leader {
    term: u64,
    oracle: Oracle,
    waits: Waits,
    heard: BTreeMap<StoreId, (Duration, StoreLoad)>,
    healths: BTreeMap<StoreId, Health>,
    clocks: BTreeMap<StoreId, (Duration, Option<Reading>)>,
}

impl Leader {
    /// Begins a term. The table must have everything from earlier terms.
    pub fn new(term: u64, table: &Table, now: Duration) -> Leader {
        let limit = if planted(bug::TIMESTAMPS_GO_BACK) { Timestamp::ZERO } else { table.globals.timestamp_limit };
        Leader {
            term,
            oracle: Oracle::new(limit, now),
            waits: Waits::default(),
            heard: BTreeMap::new(),
            healths: BTreeMap::new(),
            clocks: BTreeMap::new(),
        }
    }

    /// Takes the reading of a store, and returns those of all.
    pub fn compare(&mut self, store: StoreId, reading: Reading, table: &Table, now: Duration) -> Vec<Report> {
        self.clocks.insert(store, (now, Some(reading)));
        let report = |store: StoreId| {
            let (at, reading) = *self.clocks.entry(store).or_insert((now, None));
            let age_ms = now.saturating_sub(at).as_millis() as u64;
            Report { store, age_ms, reading: reading.map(|reading| reading.after(age_ms)) }
        };
        let present = table.stores.values().filter(|store| store.state != StoreState::Removed);
        present.map(|store| store.id).map(report).collect()
    }

    /// `wall_ms` is the time of day. While it is not known, there are no timestamps.
    pub fn answer(&mut self, question: Question, table: &Table, now: Duration, wall_ms: Option<u64>) -> Answer {
        match question {
            Question::Timestamps(count) => {
                let Some(wall_ms) = wall_ms else { return Answer::Done };
                let window = (table.globals.timestamp_floor, table.globals.timestamp_limit);
                let (last, limit) = self.oracle.take(count, (now, wall_ms), window);
                Answer::Timestamps { term: self.term, last, limit }
            }
            Question::Heartbeat(store, load) => {
                self.heard.insert(store, (now, load));
                self.waits.expire(now);
                // A store is silent only from the moment at which this leader first knows of it.
                let heard = |store: &StoreId| {
                    let (at, load) = *self.heard.entry(*store).or_insert((now, StoreLoad::default()));
                    Heard { store: *store, silent_ms: now.saturating_sub(at).as_millis() as u64, load }
                };
                Answer::Heard(table.stores.keys().map(heard).collect())
            }
            Question::Health(store, health) => {
                self.healths.insert(store, health);
                self.healths
                    .retain(|store, _| table.store(*store).is_ok_and(|known| known.state != StoreState::Removed));
                Answer::Healths(self.healths.clone().into_iter().collect())
            }
            Question::Wait(wait, millis) => {
                let added = self.waits.add(wait, now, now.saturating_add(Duration::from_millis(millis)));
                added.map_or_else(Answer::Deadlock, |()| Answer::Done)
            }
            Question::WaitEnded(wait) => {
                self.waits.remove(&wait);
                Answer::Done
            }
            Question::Read(..) | Question::Compare(..) | Question::Digest { .. } => Answer::Done, // the state machine answers these
        }
    }
}

//! Who waits for whom, in the whole cluster. It is kept only in the memory of placement's leader: a wait that a new leader does
//! not know ends with its time limit.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kontiki_txn::{Timestamp, Wait};

/// The waits of each transaction, and when they end at the latest.
#[derive(Default)]
pub struct Waits(BTreeMap<Timestamp, Vec<(Wait, Duration)>>);

impl Waits {
    /// Adds a wait, unless it would close a circle. Then it returns the waits from its holder back to its waiter.
    pub fn add(&mut self, wait: Wait, now: Duration, until: Duration) -> Result<(), Vec<Wait>> {
        // A request waits for one holder of a key at a time.
        self.retain(wait.waiter, |other| other.key != wait.key);
        let mut reached: BTreeMap<Timestamp, &Wait> = BTreeMap::new();
        let mut open = BTreeSet::from([wait.holder]);
        while let Some(waiter) = open.pop_first() {
            for (step, _) in self.0.get(&waiter).into_iter().flatten().filter(|(_, until)| now < *until) {
                if step.holder != wait.holder && !reached.contains_key(&step.holder) {
                    reached.insert(step.holder, step);
                    open.insert(step.holder);
                }
            }
        }
        let back = std::iter::successors(reached.get(&wait.waiter), |step| reached.get(&step.waiter));
        let mut chain: Vec<Wait> = back.map(|step| (*step).clone()).collect();
        if chain.is_empty() {
            self.0.entry(wait.waiter).or_default().push((wait, until));
            return Ok(());
        }
        chain.reverse();
        Err(chain)
    }

    pub fn remove(&mut self, wait: &Wait) {
        self.retain(wait.waiter, |other| other != wait);
    }

    fn retain(&mut self, waiter: Timestamp, keep: impl Fn(&Wait) -> bool) {
        let Some(waits) = self.0.get_mut(&waiter) else { return };
        waits.retain(|(wait, _)| keep(wait));
        if waits.is_empty() {
            self.0.remove(&waiter);
        }
    }

    /// Forgets waits whose end was never reported.
    pub fn expire(&mut self, now: Duration) {
        self.0.retain(|_, waits| waits.iter().any(|(_, until)| now < *until));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wait(waiter: u64, holder: u64) -> Wait {
        Wait { waiter: Timestamp(waiter), holder: Timestamp(holder), key: holder.to_string().into() }
    }

    #[test]
    fn only_the_wait_that_closes_a_circle_is_refused() {
        let (mut waits, [now, until]) = (Waits::default(), [0, 5].map(Duration::from_secs));
        for (waiter, holder) in [(1, 2), (2, 3), (2, 9), (4, 1)] {
            assert_eq!(waits.add(wait(waiter, holder), now, until), Ok(()));
        }
        assert_eq!(waits.add(wait(3, 1), now, until), Err(vec![wait(1, 2), wait(2, 3)]));
        assert_eq!(waits.add(wait(9, 4), until, until), Ok(()), "the others have ended by then");
        waits.remove(&wait(2, 3));
        assert_eq!(waits.add(wait(3, 1), now, until), Ok(()));
    }
}

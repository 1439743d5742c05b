//! Requests that wait until the lock of another transaction is gone.
//!
//! Only one pessimistic request can get a lock that has become free, so only the oldest is woken. It then has its *turn*. Most
//! clients first hear of the conflict with the new commit, and come back with a later timestamp, or never. So a newcomer may take
//! the lock meanwhile, which keeps the key busy. But a transaction that has lost one turn in this way has the next one for itself.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use kontiki_txn::{Timestamp, Wait, key};
use tokio::sync::oneshot;

/// If nobody has locked the key this long after a turn began, all waiters look again.
const TURN: Duration = Duration::from_millis(20);
/// The first waiters of a queue check the turn so often. Each further 16 do it less often, so that a long queue costs little.
const REVIEW: Duration = Duration::from_millis(25);

/// The requests that wait in a range, by the key of the lock's row.
#[derive(Default)]
pub struct LockWaits(BTreeMap<Bytes, Queue>);

#[derive(Default)]
struct Queue {
    /// The oldest transaction is first.
    waiters: Vec<Waiter>,
    /// The transaction that has the lock, or has had it last.
    holder: Timestamp,
    /// Set from the moment at which the lock is free until somebody takes it.
    turn: Option<Turn>,
    /// The transaction that had the last turn.
    woken: Timestamp,
}

#[derive(Clone, Copy)]
struct Turn {
    until: Duration,
    /// True if other requests that can wait must leave the lock to the woken transaction.
    is_reserved: bool,
}

struct Waiter {
    wait: Wait,
    kind: WaitKind,
    since: Duration,
    wake: oneshot::Sender<()>,
}

/// What a request waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitKind {
    /// The first lock of its transaction. Nobody can wait for that transaction, so it is in no deadlock.
    FirstLock,
    /// Another lock. The detector of deadlocks must know who has it.
    FurtherLock,
    /// The end of the holder. An optimistic prewrite usually has a conflict then, so it needs no turn.
    Prewrite,
}

impl Queue {
    fn begin_turn(&mut self, now: Duration) {
        self.waiters.retain(|waiter| !waiter.wake.is_closed());
        self.turn = None;
        if !self.waiters.is_empty() {
            let oldest = self.waiters.remove(0).wait.waiter; // dropping a waiter wakes it
            self.turn = Some(Turn { until: now + TURN, is_reserved: self.woken == oldest });
            self.woken = oldest;
        }
    }
}

impl LockWaits {
    /// Adds a request. The receiver ends when the request should look again.
    pub fn add(&mut self, wait: Wait, kind: WaitKind, since: Duration) -> oneshot::Receiver<()> {
        let (wake, woken) = oneshot::channel();
        let queue = self.0.entry(key::encode(&wait.key).into()).or_default();
        queue.waiters.retain(|waiter| !waiter.wake.is_closed());
        queue.holder = wait.holder;
        let place = queue.waiters.partition_point(|waiter| waiter.wait.waiter <= wait.waiter);
        queue.waiters.insert(place, Waiter { wait, kind, since, wake });
        woken
    }

    /// A lock was written.
    pub fn locked(&mut self, row: &[u8], lock: &[u8]) {
        if let Some(queue) = self.0.get_mut(row) {
            (queue.turn, queue.holder) = (None, kontiki_txn::holder_of(lock).unwrap_or_default());
        }
    }

    /// A lock is gone. Unless its transaction has ended, it may wait for others next. Then the waits for it must be
    /// withdrawn from the detector of deadlocks at once.
    pub fn unlocked(&mut self, row: &[u8], has_ended: bool, now: impl FnOnce() -> Duration) {
        let Some(queue) = self.0.get_mut(row) else { return };
        queue.waiters.retain(|waiter| match waiter.kind {
            WaitKind::FirstLock => true,
            WaitKind::FurtherLock => has_ended,
            WaitKind::Prewrite => false,
        });
        queue.begin_turn(now());
        if queue.turn.is_none() {
            self.0.remove(row);
        }
    }

    /// The wait of a request for one of these keys, if another transaction has reserved it.
    pub fn reserved(&self, keys: &[&Bytes], waiter: Timestamp, now: Duration) -> Option<Wait> {
        keys.iter().take_while(|_| !self.0.is_empty()).find_map(|key| {
            let queue = self.0.get(&key::encode(key)[..])?;
            let is_reserved = queue.turn.is_some_and(|turn| turn.is_reserved && now < turn.until);
            (is_reserved && queue.woken != waiter).then(|| Wait { waiter, holder: queue.woken, key: (*key).clone() })
        })
    }

    /// A transaction will not use its turns for these keys.
    pub fn pass(&mut self, keys: &[&Bytes], waiter: Timestamp, now: Duration) {
        for key in keys {
            let queue = self.0.get_mut(&key::encode(key)[..]);
            if let Some(queue) = queue.filter(|queue| queue.turn.is_some() && queue.woken == waiter) {
                queue.begin_turn(now);
            }
        }
    }

    /// Ends a turn whose time is up. Returns who has the lock now, and when a request that still waits should ask again.
    pub fn review(&mut self, wait: &Wait, now: Duration) -> Option<(Timestamp, Duration)> {
        let row = key::encode(&wait.key);
        let queue = self.0.get(&row[..])?;
        if queue.turn.is_some_and(|turn| turn.until <= now) {
            self.0.remove(&row[..]);
            return None;
        }
        let place = queue.waiters.partition_point(|waiter| waiter.wait.waiter < wait.waiter);
        Some((queue.holder, now + REVIEW * (1 + place / 16).min(20) as u32))
    }

    /// Forgets the queues in which nobody waits.
    pub fn tidy(&mut self) {
        self.0.retain(|_, queue| queue.waiters.iter().any(|waiter| !waiter.wake.is_closed()));
    }

    pub fn wake_all(&mut self) {
        self.0.clear();
    }

    /// All requests that wait, and since when.
    pub fn all(&self) -> impl Iterator<Item = (Wait, Duration)> {
        self.0.values().flat_map(|queue| {
            let waiting = queue.waiters.iter().filter(|waiter| !waiter.wake.is_closed());
            waiting.map(|waiter| (Wait { holder: queue.holder, ..waiter.wait.clone() }, waiter.since))
        })
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot::error::TryRecvError;

    use super::*;

    const KEY: Bytes = Bytes::from_static(b"hot");

    fn wait(waiter: u64) -> Wait {
        Wait { waiter: Timestamp(waiter), holder: Timestamp(1), key: KEY }
    }

    fn are_woken<const N: usize>(receivers: &mut [oneshot::Receiver<()>; N]) -> [bool; N] {
        receivers.each_mut().map(|receiver| receiver.try_recv() == Err(TryRecvError::Closed))
    }

    #[test]
    fn only_the_oldest_is_woken_and_it_loses_its_turn_at_most_once() {
        let (mut waits, row, now) = (LockWaits::default(), key::encode(&KEY), Duration::ZERO);
        let mut receivers = [7, 5, 6].map(|waiter| waits.add(wait(waiter), WaitKind::FirstLock, now));
        waits.unlocked(&row, true, || now);
        assert_eq!(are_woken(&mut receivers), [false, true, false]);
        assert_eq!(waits.reserved(&[&KEY], Timestamp(9), now), None);

        waits.locked(&row, &[]);
        receivers[1] = waits.add(wait(5), WaitKind::FirstLock, now);
        waits.unlocked(&row, true, || now);
        assert_eq!(are_woken(&mut receivers), [false, true, false]);
        assert_eq!(waits.reserved(&[&KEY], Timestamp(9), now).map(|wait| wait.holder), Some(Timestamp(5)));
        assert_eq!(waits.reserved(&[&KEY], Timestamp(5), now), None);

        waits.pass(&[&KEY], Timestamp(5), now);
        assert_eq!(are_woken(&mut receivers), [false, true, true]);
        assert!(waits.review(&wait(7), now + TURN / 2).is_some());
        assert_eq!(waits.review(&wait(7), now + TURN), None);
        assert_eq!(are_woken(&mut receivers), [true; 3]);
    }

    #[test]
    fn a_lock_that_is_only_given_up_wakes_all_whom_the_detector_of_deadlocks_knows() {
        let (mut waits, now) = (LockWaits::default(), Duration::ZERO);
        let kinds = [(2, WaitKind::FirstLock), (3, WaitKind::FirstLock), (4, WaitKind::FurtherLock)];
        let mut receivers = kinds.map(|(waiter, kind)| waits.add(wait(waiter), kind, now));
        waits.unlocked(&key::encode(&KEY), false, || now);
        assert_eq!(are_woken(&mut receivers), [true, false, true]);
    }
}

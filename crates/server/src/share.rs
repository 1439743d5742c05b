//! A tenant's share of a member. Calls, bytes and processor time all cost *time*, as the tenant's limits say: with 1,000 calls a
//! second, a call costs a millisecond. A tenant that has spent more time than has passed waits. So it is slowed down, and fails only
//! if thousands of its calls pile up.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::Poll;
use std::time::{Duration, Instant};

use kontiki_store::tenants::Limits;
use tokio::sync::Semaphore;

/// A tenant that was quiet may spend this much at once.
const BURST: Duration = Duration::from_millis(100);
/// One huge response must not stop a tenant's other calls for longer, such as those that keep its leases.
const DEBT_MAX: Duration = Duration::from_secs(1);
/// Most calls that wait to begin.
const WAITING_MAX: usize = 5_000;
/// Most calls and streams of gRPC that have begun, over all connections. Each takes memory, also if its client does not read.
const OPEN_MAX: usize = 12_000;

#[derive(Debug)]
struct Account {
    limits: Limits,
    /// Everything that was spent is paid for at this time.
    paid: Instant,
}

/// A tenant's share.
#[derive(Debug)]
pub(crate) struct Share {
    account: Mutex<Account>,
    /// Those who wait go on one by one, in order.
    line: tokio::sync::Mutex<()>,
    /// Calls that have begun come first, so new ones join that line one at a time.
    entrance: tokio::sync::Mutex<()>,
    waiting: Semaphore,
    open: Semaphore,
}

impl Share {
    pub fn new(limits: Limits) -> Share {
        let account = Mutex::new(Account { limits, paid: Instant::now() });
        Share {
            account,
            line: Default::default(),
            entrance: Default::default(),
            waiting: Semaphore::new(WAITING_MAX),
            open: Semaphore::new(OPEN_MAX),
        }
    }

    fn account(&self) -> MutexGuard<'_, Account> {
        self.account.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn set_limits(&self, limits: Limits) {
        self.account().limits = limits;
    }

    /// Spends `amount` of something of which the tenant has so much in a second. Zero means no limit.
    fn spend(&self, amount: f64, per_second: impl FnOnce(&Limits) -> f64) {
        let mut account = self.account();
        let per_second = per_second(&account.limits);
        if per_second > 0.0 {
            let (now, cost) =
                (Instant::now(), Duration::from_secs_f64((amount / per_second).min(DEBT_MAX.as_secs_f64())));
            account.paid = (account.paid.max(now) + cost).min(now + BURST + DEBT_MAX);
        }
    }

    pub fn spend_bytes(&self, bytes: usize) {
        self.spend(bytes as f64, |limits| limits.bytes_per_second as f64);
    }

    pub fn spend_processor(&self, time: Duration) {
        self.spend(time.as_secs_f64(), |limits| f64::from(limits.cpu_percent) / 100.0);
    }

    /// How long a call would have to wait.
    pub fn debt(&self) -> Duration {
        self.account().paid.saturating_duration_since(Instant::now() + BURST)
    }

    /// Waits until there is no debt. Others wait until the result is dropped.
    async fn turn(&self) -> Option<tokio::sync::MutexGuard<'_, ()>> {
        if self.debt().is_zero() {
            return None;
        }
        let turn = self.line.lock().await;
        let debt = self.debt();
        if !debt.is_zero() {
            tokio::time::sleep(debt).await;
        }
        Some(turn)
    }

    pub async fn until_paid(&self) {
        drop(self.turn().await);
    }

    /// Counts a call for as long as the result exists. None if there are too many.
    pub fn open_call(&self) -> Option<tokio::sync::SemaphorePermit<'_>> {
        self.open.try_acquire().ok()
    }

    /// Waits until a new call may begin. False if too many wait.
    pub async fn admit(&self) -> bool {
        let Ok(_waiting) = self.waiting.try_acquire() else { return false };
        let _entrance = self.entrance.lock().await;
        let _turn = self.turn().await;
        self.spend(1.0, |limits| limits.requests_per_second.into());
        true
    }

    /// Runs a future only while there is no debt, and spends the processor time that it takes.
    pub async fn meter<F: Future>(&self, future: F) -> F::Output {
        let mut future = pin!(future);
        loop {
            let turn = self.turn().await;
            let began = Instant::now();
            let polled = poll_fn(|context| Poll::Ready(future.as_mut().poll(context))).await;
            self.spend_processor(began.elapsed());
            drop(turn);
            if let Poll::Ready(output) = polled {
                return output;
            }
            // The future has this task's waker, and so ends this wait.
            let mut is_woken = false;
            poll_fn(|_| if std::mem::replace(&mut is_woken, true) { Poll::Ready(()) } else { Poll::Pending }).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NONE: Limits =
        Limits { quota_bytes: None, requests_per_second: 0, bytes_per_second: 0, cpu_percent: 0, watches: 0 };

    #[tokio::test]
    async fn calls_beyond_the_burst_wait_for_their_time() {
        let (share, began) = (Share::new(Limits { requests_per_second: 100, ..NONE }), Instant::now());
        for _ in 0..31 {
            assert!(share.admit().await);
        }
        assert!(began.elapsed() >= Duration::from_millis(300) - BURST);
    }

    #[tokio::test]
    async fn work_is_followed_by_a_pause() {
        let (share, began) = (Share::new(Limits { cpu_percent: 10, ..NONE }), Instant::now());
        let work = async {
            std::thread::sleep(Duration::from_millis(30));
            tokio::task::yield_now().await;
        };
        share.meter(work).await;
        assert!(began.elapsed() >= Duration::from_millis(300) - BURST);
    }

    #[test]
    fn debts_are_limited_and_zero_is_no_limit() {
        let share = Share::new(NONE);
        share.spend_bytes(usize::MAX);
        assert_eq!(share.debt(), Duration::ZERO);
        share.set_limits(Limits { bytes_per_second: 1, ..NONE });
        (0..3).for_each(|_| share.spend_bytes(usize::MAX));
        assert!(share.debt() > Duration::ZERO && share.debt() <= DEBT_MAX);
    }
}

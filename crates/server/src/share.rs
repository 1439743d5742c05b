//! A tenant's share of a member. A tenant that exceeds its limits is slowed down, and its calls fail only if thousands of
//! them pile up. Work that can take long leaves the threads that serve connections.

mod account;
mod lane;

use std::cell::Cell;
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use kontiki_store::tenants::{Breadth, Limits, run_yielding};
use kontiki_sync::{Mutex, MutexGuard};
use kontiki_world::{busy_time, cpu_time};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use self::account::{Account, SHORT_DEBT_MAX};
pub(crate) use self::lane::Lane;

/// Most calls that wait to begin in one lane.
const WAITING_MAX: usize = 5_000;
/// Most calls and streams of gRPC that have begun, over all connections. Each takes memory, also if its client does not read.
const OPEN_MAX: usize = 12_000;
/// How often a call checks whether a large debt has been paid, or forgiven because the limits have changed.
const POLL: Duration = Duration::from_millis(250);

/// How [`Share::meter`] runs a future.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Mode {
    lane: Lane,
    /// The future may compute for a long time, so the thread hands its other tasks to another thread first.
    may_block: bool,
    /// The future does not run at all while its lane is deep in debt. Otherwise it is only slowed down, so that the
    /// response to an expensive write is not held back until that write is paid for.
    waits_in_full: bool,
}

impl Mode {
    /// For a new call.
    pub fn of(lane: Lane) -> Mode {
        Mode { lane, may_block: false, waits_in_full: false }
    }

    /// For a task that the current call spawns. In a lane for long calls, such a task reads a range.
    pub fn inherited() -> Mode {
        let lane = MODE.get().lane;
        Mode { lane, may_block: lane.is_long(), waits_in_full: lane.is_long() }
    }
}

thread_local! {
    /// The mode of the future that this thread is polling.
    static MODE: Cell<Mode> = const { Cell::new(UNMETERED) };
}

/// The lane of the call that this thread is polling.
pub(crate) fn current_lane() -> Lane {
    MODE.get().lane
}

const UNMETERED: Mode = Mode { lane: Lane::Ordinary, may_block: false, waits_in_full: false };

/// The calls that wait in one lane.
#[derive(Debug)]
struct Queue {
    /// Those who wait for a debt to be paid go on one by one, in order.
    line: tokio::sync::Mutex<()>,
    /// Calls that have begun come first, so new ones join that line one at a time.
    entrance: tokio::sync::Mutex<()>,
    /// Held by the one call that may block a thread.
    thread: tokio::sync::Mutex<()>,
    waiting: Semaphore,
}

/// A tenant's share.
#[derive(Debug)]
pub(crate) struct Share {
    account: Mutex<Account>,
    queues: [Queue; Lane::COUNT],
    open: Semaphore,
    /// For the one read of each breadth that may run on a background thread.
    background: [Arc<Semaphore>; Breadth::COUNT],
    /// For the one write of each breadth that may cover a range of keys.
    range_write: [Arc<Semaphore>; Breadth::COUNT],
}

impl Share {
    pub fn new(limits: Limits) -> Share {
        let queue = |_| Queue {
            line: Default::default(),
            entrance: Default::default(),
            thread: Default::default(),
            waiting: Semaphore::new(WAITING_MAX),
        };
        Share {
            account: Mutex::new(Account::new(limits, Instant::now())),
            queues: std::array::from_fn(queue),
            open: Semaphore::new(OPEN_MAX),
            background: std::array::from_fn(|_| Arc::new(Semaphore::new(1))),
            range_write: std::array::from_fn(|_| Arc::new(Semaphore::new(1))),
        }
    }

    fn account(&self) -> MutexGuard<'_, Account> {
        let mut account = self.account.lock();
        account.settle(Instant::now());
        account
    }

    pub fn set_limits(&self, limits: Limits) {
        self.account().set_limits(limits);
    }

    /// Charges the lane of the current call.
    pub fn spend_bytes(&self, bytes: usize) {
        self.account().spend(MODE.get().lane, bytes as f64, |limits| limits.bytes_per_second as f64);
    }

    pub fn spend_processor(&self, lane: Lane, time: Duration) {
        self.account().spend(lane, time.as_secs_f64(), |limits| f64::from(limits.cpu_percent) / 100.0);
    }

    /// How long a call in this lane would have to wait.
    pub fn debt(&self, lane: Lane) -> Duration {
        self.account().time_to_pay(lane)
    }

    /// Only the lanes for long calls can owe this much.
    fn is_deep_in_debt(&self, lane: Lane) -> bool {
        self.account().debt(lane) > SHORT_DEBT_MAX
    }

    /// Waits until the lane's debt is paid. Others wait until the result is dropped.
    async fn turn(&self, lane: Lane, waits_in_full: bool) -> Option<tokio::sync::MutexGuard<'_, ()>> {
        while !self.debt(lane).is_zero() {
            let turn = self.queues[lane as usize].line.lock().await;
            if !self.is_deep_in_debt(lane) {
                let debt = self.debt(lane);
                if !debt.is_zero() {
                    tokio::time::sleep(debt).await;
                }
                return Some(turn);
            }
            // Nobody holds the line for the long time that this debt takes.
            drop(turn);
            tokio::time::sleep(POLL).await;
            if !waits_in_full {
                break;
            }
        }
        None
    }

    /// Waits until a lane has paid what it owes. This takes no lock, because [`Share::meter`] could need that
    /// lock to poll the caller.
    async fn until_paid(&self, lane: Lane) {
        while self.is_deep_in_debt(lane) {
            tokio::time::sleep(POLL).await;
        }
        let debt = self.debt(lane);
        if !debt.is_zero() {
            tokio::time::sleep(debt).await;
        }
    }

    /// Waits until the tenant may occupy a background thread, for as long as the result exists.
    pub async fn background_turn(&self, breadth: Breadth) -> Option<OwnedSemaphorePermit> {
        let turn = Arc::clone(&self.background[breadth as usize]).acquire_owned().await.ok();
        self.until_paid(Lane::of(breadth)).await;
        turn
    }

    /// Waits until the tenant's earlier range writes at this member have ended.
    pub async fn range_write_turn(&self, breadth: Breadth) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.range_write[breadth as usize]).acquire_owned().await.ok()
    }

    /// Counts a call for as long as the result exists. None if there are too many.
    pub fn open_call(&self) -> Option<tokio::sync::SemaphorePermit<'_>> {
        self.open.try_acquire().ok()
    }

    /// Waits until a new call may begin. False if too many wait.
    pub async fn admit(&self, lane: Lane) -> bool {
        let queue = &self.queues[lane as usize];
        let Ok(_waiting) = queue.waiting.try_acquire() else { return false };
        let _entrance = queue.entrance.lock().await;
        let _turn = self.turn(lane, true).await;
        self.account().spend(lane, 1.0, |limits| limits.requests_per_second.into());
        true
    }

    /// Moves the current call to another lane, and waits until it may begin there. False if too many wait.
    pub async fn move_to(&self, lane: Lane) -> bool {
        let mode = MODE.get();
        if mode.lane == lane {
            return true;
        }
        // Otherwise a flood of lists would use up the request rate of the calls behind them.
        self.account().refund_call(mode.lane);
        let is_admitted = self.admit(lane).await;
        if is_admitted {
            MODE.set(Mode { lane, ..MODE.get() });
        }
        is_admitted
    }

    /// Lets the rest of the current call compute for a long time without delaying other connections.
    pub async fn allow_blocking(&self) {
        let mode = MODE.get();
        if !mode.may_block {
            MODE.set(Mode { may_block: true, ..mode });
            tokio::task::yield_now().await; // the mode applies from the next poll on
        }
    }

    /// Runs long work on the current thread, and charges a lane for it.
    pub fn run_long<T>(&self, lane: Lane, work: impl FnOnce() -> T) -> T {
        let began = Instant::now();
        let used = cpu_time();
        let result = run_yielding(move || began.elapsed(), work);
        self.spend_processor(lane, cpu_time().saturating_sub(used));
        result
    }

    /// Runs a future only while its lane has no debt, and charges the CPU time that it takes.
    pub async fn meter<F: Future>(&self, mut mode: Mode, future: F) -> F::Output {
        let mut future = pin!(future);
        loop {
            let turn = self.turn(mode.lane, mode.waits_in_full).await;
            let thread = if mode.may_block { Some(self.queues[mode.lane as usize].thread.lock().await) } else { None };
            // The call that had the thread before may have run up a debt.
            if mode.waits_in_full && self.is_deep_in_debt(mode.lane) {
                continue;
            }
            let polled = poll_fn(|context| Poll::Ready(self.poll(&mut mode, future.as_mut(), context))).await;
            drop(thread);
            drop(turn);
            if let Poll::Ready(output) = polled {
                return output;
            }
            // The future has this task's waker, and so ends this wait.
            let mut is_woken = false;
            poll_fn(|_| if std::mem::replace(&mut is_woken, true) { Poll::Ready(()) } else { Poll::Pending }).await;
        }
    }

    /// Polls a future once. The future may change its mode.
    fn poll<F: Future>(
        &self,
        mode: &mut Mode,
        future: std::pin::Pin<&mut F>,
        context: &mut Context<'_>,
    ) -> Poll<F::Output> {
        MODE.set(*mode);
        let polled = if mode.may_block && Handle::current().runtime_flavor() == RuntimeFlavor::MultiThread {
            tokio::task::block_in_place(|| self.run_long(mode.lane, || future.poll(context)))
        } else {
            // Other tenants need this thread, so a wait for the disk costs as much as computing.
            let used = busy_time();
            let polled = future.poll(context);
            self.spend_processor(MODE.get().lane, busy_time().saturating_sub(used));
            polled
        };
        *mode = MODE.replace(UNMETERED);
        polled
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::account::BURST;
    use super::*;

    const NONE: Limits =
        Limits { quota_bytes: None, requests_per_second: 0, bytes_per_second: 0, cpu_percent: 0, watches: 0 };
    const PATIENCE: Duration = Duration::from_secs(30);

    pub fn compute_for(time: Duration) {
        let end = cpu_time() + time;
        while cpu_time() < end {}
    }

    #[tokio::test]
    async fn a_thread_that_waits_is_not_charged() {
        let share = Share::new(Limits { cpu_percent: 10, ..NONE });
        let wait = || std::thread::sleep(Duration::from_millis(100));
        share.meter(Mode::of(Lane::Ordinary), async { wait() }).await;
        share.run_long(Lane::Bulk, wait);
        assert_eq!([share.debt(Lane::Ordinary), share.debt(Lane::Bulk)], [Duration::ZERO; 2]);
    }

    #[tokio::test]
    async fn calls_beyond_the_burst_wait_for_their_time() {
        let (share, began) = (Share::new(Limits { requests_per_second: 100, ..NONE }), Instant::now());
        for _ in 0..31 {
            assert!(share.admit(Lane::Ordinary).await);
        }
        assert!(began.elapsed() >= Duration::from_millis(300) - BURST);
    }

    #[tokio::test]
    async fn work_is_followed_by_a_pause() {
        let (share, began) = (Share::new(Limits { cpu_percent: 10, ..NONE }), Instant::now());
        let work = async {
            compute_for(Duration::from_millis(31));
            tokio::task::yield_now().await;
        };
        share.meter(Mode::of(Lane::Ordinary), work).await;
        assert!(began.elapsed() >= Duration::from_millis(300) - BURST);
    }

    #[tokio::test]
    async fn a_debt_of_the_bulk_lane_stops_only_new_bulk_calls() {
        let share = Share::new(Limits { cpu_percent: 1, ..NONE });
        share.spend_processor(Lane::Bulk, Duration::from_secs(5));
        let others = async {
            assert!(share.admit(Lane::Vital).await);
            assert!(share.admit(Lane::Narrow).await);
            assert!(share.background_turn(Breadth::Narrow).await.is_some());
            assert!(share.admit(Lane::Ordinary).await);
            share.meter(Mode::of(Lane::Bulk), async {}).await;
        };
        tokio::select! {
            _ = share.meter(Mode::of(Lane::Ordinary), share.move_to(Lane::Bulk)) => panic!("a list began"),
            finished = tokio::time::timeout(PATIENCE, others) => finished.unwrap(),
        }
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn a_call_that_may_block_leaves_the_thread_to_others() {
        let share = Share::new(NONE);
        let call = async move {
            let work = async {
                share.allow_blocking().await;
                let (sender, receiver) = std::sync::mpsc::channel();
                tokio::spawn(async move { sender.send(()) });
                receiver.recv_timeout(PATIENCE)
            };
            share.meter(Mode::of(Lane::Ordinary), work).await
        };
        assert_eq!(tokio::spawn(call).await.unwrap(), Ok(()));
    }
}

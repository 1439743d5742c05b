//! A number of bytes that can be charged in three ways: fail at once, wait for room, or overdraw.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{Mutex, Notify};
use tokio::time::{Instant, timeout, timeout_at};
use tonic::Status;

/// A reservation fails if its queue has not moved for this long.
const STALL: Duration = Duration::from_millis(if cfg!(test) { 200 } else { 30_000 });
/// How often a waiter at the gate looks for itself. The head of the queue may be throttled, and not run for a long time.
const GATE_RECHECK: Duration = Duration::from_secs(1);

/// A limit for memory.
#[derive(Debug)]
pub struct Pool {
    limit: usize,
    /// Bulk work stops here, so that the rest stays free for small requests.
    bulk_limit: usize,
    /// The message of the error when there is no room.
    refusal: &'static str,
    used: AtomicUsize,
    /// Only the head of each queue waits for this, so a release wakes at most three tasks.
    released: Notify,
    /// The queues of reservations. Each holds the time at which it last moved.
    small: Mutex<Instant>,
    bulk: Mutex<Instant>,
    /// The queue of [`Pool::until_open`].
    gate: Mutex<()>,
}

/// The queue in which a reservation waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Priority {
    /// May use the whole pool, and never waits behind bulk work.
    Small,
    /// May use the pool up to its bulk limit.
    Bulk,
}

/// Bytes of a pool, which are released when this is dropped.
#[derive(Debug)]
pub struct Charge {
    pool: Arc<Pool>,
    bytes: usize,
}

impl Pool {
    /// An empty pool. `refusal` is the message of its error.
    pub fn new(limit: usize, bulk_limit: usize, refusal: &'static str) -> Arc<Pool> {
        let now = Instant::now();
        Arc::new(Pool {
            limit,
            bulk_limit,
            refusal,
            used: AtomicUsize::new(0),
            released: Notify::new(),
            small: Mutex::new(now),
            bulk: Mutex::new(now),
            gate: Mutex::new(()),
        })
    }

    /// The bytes that are charged.
    pub fn used(&self) -> usize {
        self.used.load(SeqCst)
    }

    /// Charges bytes without waiting.
    ///
    /// # Errors
    /// If they do not fit.
    pub fn try_charge(self: &Arc<Pool>, bytes: usize) -> Result<Charge, Status> {
        let mut charge = self.overdraw(0);
        charge.try_resize(bytes)?;
        Ok(charge)
    }

    /// Charges bytes that exist already, even beyond the limit. Their release must not depend on room in this pool, or
    /// the pool could stay closed forever.
    pub fn overdraw(self: &Arc<Pool>, bytes: usize) -> Charge {
        self.used.fetch_add(bytes, SeqCst);
        Charge { pool: Arc::clone(self), bytes }
    }

    /// Waits until the bytes fit, and charges them. Reservations of one priority are served in order.
    ///
    /// # Errors
    /// If no reservation of this priority has found room for a long time.
    pub async fn reserve(self: &Arc<Pool>, bytes: usize, priority: Priority) -> Result<Charge, Status> {
        let (queue, limit) = match priority {
            Priority::Small => (&self.small, self.limit),
            Priority::Bulk => (&self.bulk, self.bulk_limit),
        };
        let bytes = bytes.min(limit);
        let arrived = Instant::now();
        let mut moved = queue.lock().await;
        let deadline = arrived.max(*moved) + STALL;
        loop {
            // Created before the check, so that no release is missed.
            let released = self.released.notified();
            if self.add_within(bytes, limit) {
                *moved = Instant::now();
                return Ok(Charge { pool: Arc::clone(self), bytes });
            }
            timeout_at(deadline, released).await.map_err(|_| self.refuse())?;
        }
    }

    /// Waits until the pool is within its bulk limit.
    pub async fn until_open(&self) {
        while self.used() > self.bulk_limit {
            // Boxed, because idle streams would all have room for this future.
            let _ = Box::pin(timeout(GATE_RECHECK, self.queue_at_gate())).await;
        }
    }

    async fn queue_at_gate(&self) {
        let _head = self.gate.lock().await;
        loop {
            let released = self.released.notified();
            if self.used() <= self.bulk_limit {
                return;
            }
            released.await;
        }
    }

    /// Polls a future only while the pool is open. This is for results whose size and time are unknown, such as the
    /// next response of a watch. If the caller charges the result before it awaits anything, each thread overdraws the
    /// pool by at most one result.
    pub async fn gated<F: Future>(&self, mut future: Pin<&mut F>) -> F::Output {
        loop {
            self.until_open().await;
            if let Poll::Ready(output) = poll_fn(|context| Poll::Ready(future.as_mut().poll(context))).await {
                return output;
            }
            // The future has this task's waker, and so ends this wait.
            let mut is_woken = false;
            poll_fn(|_| if std::mem::replace(&mut is_woken, true) { Poll::Ready(()) } else { Poll::Pending }).await;
        }
    }

    fn add_within(&self, bytes: usize, limit: usize) -> bool {
        self.used.fetch_update(SeqCst, SeqCst, |used| used.checked_add(bytes).filter(|sum| *sum <= limit)).is_ok()
    }

    fn release(&self, bytes: usize) {
        if bytes > 0 {
            self.used.fetch_sub(bytes, SeqCst);
            self.released.notify_waiters();
        }
    }

    fn refuse(&self) -> Status {
        Status::resource_exhausted(self.refusal)
    }
}

impl Charge {
    /// The pool that is charged.
    pub fn pool(&self) -> &Arc<Pool> {
        &self.pool
    }

    /// Changes the number of bytes.
    ///
    /// # Errors
    /// If additional bytes do not fit. The charge is then unchanged.
    pub fn try_resize(&mut self, bytes: usize) -> Result<(), Status> {
        if bytes <= self.bytes {
            self.pool.release(self.bytes - bytes);
        } else if !self.pool.add_within(bytes - self.bytes, self.pool.limit) {
            return Err(self.pool.refuse());
        }
        self.bytes = bytes;
        Ok(())
    }

    /// As [`Charge::try_resize`], but never lowers the charge. This is for buffers that keep their capacity.
    ///
    /// # Errors
    /// As [`Charge::try_resize`].
    pub fn try_raise(&mut self, bytes: usize) -> Result<(), Status> {
        self.try_resize(bytes.max(self.bytes))
    }

    /// The same bytes, which keep this charge until their last slice is dropped.
    pub fn hold(self, bytes: Bytes) -> Bytes {
        keep_with(bytes, self)
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.pool.release(self.bytes);
    }
}

/// The same bytes, which keep `companion` until their last slice is dropped.
pub fn keep_with<T: Send + 'static>(bytes: Bytes, companion: T) -> Bytes {
    struct Kept<T> {
        bytes: Bytes,
        _companion: T,
    }
    impl<T> AsRef<[u8]> for Kept<T> {
        fn as_ref(&self) -> &[u8] {
            &self.bytes
        }
    }
    Bytes::from_owner(Kept { bytes, _companion: companion })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::pin::pin;

    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn a_slice_keeps_the_charge_of_its_bytes() {
        let pool = Pool::new(100, 80, "full");
        let slice = pool.try_charge(60).unwrap().hold(Bytes::from(vec![0; 60])).slice(..1);
        assert_eq!(pool.try_charge(41).unwrap_err().message(), "full");
        assert_eq!(pool.used(), 60);
        drop(slice);
        assert_eq!(pool.used(), 0);
    }

    #[tokio::test]
    async fn small_reservations_pass_bulk_ones_that_wait() {
        let pool = Pool::new(100, 80, "full");
        let first = pool.reserve(70, Priority::Bulk).await.unwrap();
        let mut second = pin!(pool.reserve(20, Priority::Bulk));
        assert!(second.as_mut().now_or_never().is_none());
        let _small = pool.reserve(30, Priority::Small).await.unwrap();
        drop(first);
        let _second = second.await.unwrap();
        assert_eq!(pool.used(), 50);
    }

    #[tokio::test]
    async fn a_queue_that_does_not_move_ends_in_an_error() {
        let pool = Pool::new(100, 80, "full");
        let _unread = pool.overdraw(100);
        assert_eq!(pool.reserve(1, Priority::Small).await.unwrap_err().code(), tonic::Code::ResourceExhausted);
    }

    #[tokio::test]
    async fn a_future_that_becomes_ready_waits_while_the_pool_is_overdrawn() {
        let pool = Pool::new(100, 80, "full");
        let (sender, receiver) = tokio::sync::oneshot::channel();
        let receiver = pin!(receiver);
        let mut gated = pin!(pool.gated(receiver));
        assert!(gated.as_mut().now_or_never().is_none());
        let unread = pool.overdraw(81);
        sender.send(7).unwrap();
        assert!(gated.as_mut().now_or_never().is_none());
        drop(unread);
        assert_eq!(gated.await, Ok(7));
    }
}

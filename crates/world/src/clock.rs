//! Clocks: the system's own, and the trait that a simulated one implements too.

use std::future::Future;
use std::pin::Pin;
use std::time::Duration;
#[cfg(unix)]
use std::time::Instant;

/// A future that completes at a given time.
pub type Sleep = Pin<Box<dyn Future<Output = ()> + Send>>;

/// A clock that never goes backwards.
pub trait Clock: Send + Sync + std::fmt::Debug {
    /// Time since a moment before the first call in this process.
    fn now(&self) -> Duration;

    /// Waits until this clock shows `at`.
    fn sleep_until(&self, at: Duration) -> Sleep;

    /// How long the calling thread has waited for a processor while it was ready to run; zero if that is not known.
    fn queued(&self) -> Duration {
        Duration::ZERO
    }

    /// Milliseconds since 1970 by the wall clock, which may jump in either direction. So no order of events may
    /// depend on it.
    fn time_of_day_ms(&self) -> u64;
}

/// Waits for a future, at most until the clock shows `until`. Returns `None` if the future was not ready by then.
pub async fn before<F: Future>(clock: &dyn Clock, until: Duration, future: F) -> Option<F::Output> {
    let mut future = std::pin::pin!(future);
    let mut late = clock.sleep_until(until);
    std::future::poll_fn(|context| {
        if let std::task::Poll::Ready(output) = future.as_mut().poll(context) {
            return std::task::Poll::Ready(Some(output));
        }
        late.as_mut().poll(context).map(|()| None)
    })
    .await
}

/// The operating system's monotonic clock.
#[cfg(unix)]
#[derive(Debug)]
pub struct RealClock {
    born: Instant,
}

#[cfg(unix)]
impl Default for RealClock {
    fn default() -> RealClock {
        RealClock { born: Instant::now() }
    }
}

#[cfg(unix)]
impl Clock for RealClock {
    fn now(&self) -> Duration {
        self.born.elapsed()
    }

    /// Must be awaited within a tokio runtime.
    fn sleep_until(&self, at: Duration) -> Sleep {
        let at = tokio::time::Instant::from_std(self.born + at);
        Box::pin(tokio::time::sleep_until(at))
    }

    fn queued(&self) -> Duration {
        crate::platform::current().thread_queued().unwrap_or_default()
    }

    fn time_of_day_ms(&self) -> u64 {
        crate::real::time_of_day_ms()
    }
}

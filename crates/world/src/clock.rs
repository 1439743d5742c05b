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

    /// How long the calling thread has computed or waited for reads of files. Only differences have a meaning. By default, it is
    /// the elapsed time.
    fn busy_time(&self) -> Duration {
        self.now()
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

    fn busy_time(&self) -> Duration {
        busy_time()
    }

    fn time_of_day_ms(&self) -> u64 {
        crate::real::time_of_day_ms()
    }
}

/// The CPU time that the calling thread has used, or up to 200 µs more. Successive results may therefore decrease a little.
///
/// The exact time needs a system call, which is too slow for every request. So the thread is assumed to keep running for a moment
/// after each one.
#[cfg(unix)]
#[must_use]
pub fn cpu_time() -> Duration {
    const ESTIMATED_MAX: Duration = Duration::from_micros(200);
    thread_local! {
        static MEASURED: std::cell::Cell<Option<(Instant, Duration)>> = const { std::cell::Cell::new(None) };
    }
    let now = Instant::now();
    match MEASURED.get() {
        Some((at, used)) if now - at < ESTIMATED_MAX => used + (now - at),
        Some(_) | None => {
            let used = crate::platform::thread_cpu_time();
            MEASURED.set(Some((Instant::now(), used)));
            used
        }
    }
}

/// [`cpu_time`], plus the time that the calling thread has waited for reads of files. Nobody else could use the thread then.
#[cfg(unix)]
#[must_use]
pub fn busy_time() -> Duration {
    cpu_time() + READ_WAITS.get()
}

#[cfg(unix)]
thread_local! {
    static READ_WAITS: std::cell::Cell<Duration> = const { std::cell::Cell::new(Duration::ZERO) };
}

/// Runs a read of a file, and adds the time that it has waited to [`busy_time`].
#[cfg(unix)]
pub(crate) fn count_read_wait<T>(read: impl FnOnce() -> T) -> T {
    let began = Instant::now();
    let used = cpu_time();
    let result = read();
    let waited = began.elapsed().saturating_sub(cpu_time().saturating_sub(used));
    READ_WAITS.set(READ_WAITS.get() + waited);
    result
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    #[test]
    fn a_wait_counts_as_busy_only_within_a_read() {
        let wait = || std::thread::sleep(Duration::from_millis(50));
        let began = busy_time();
        wait();
        assert!(busy_time().saturating_sub(began) < Duration::from_millis(25));
        count_read_wait(wait);
        assert!(busy_time() - began > Duration::from_millis(25));
    }
}

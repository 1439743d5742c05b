//! What backup code needs from its process: a clock, random numbers, and threads.
//!
//! Backup code blocks, because destinations and file formats are streams of bytes. It runs on threads of its own, so a slow
//! destination delays neither clients nor the end of the process. It must start threads and wait only through its [`Host`]. The
//! simulator then runs one thread at a time, and a run depends only on its seed. For the same reason, no lock may be held during
//! a wait or a call of a destination.

use std::fmt::Debug;
use std::future::{Future, poll_fn};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::Thread;
use std::time::{Duration, Instant};

use kontiki_sync::RwLock;
use kontiki_world::{Clock, Entropy, RealClock, RealEntropy};
use tokio::runtime::Handle;
use tokio::sync::{Notify, oneshot};

/// Why a wait ended without a result.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Interrupted {
    #[error("no response within {} s", .0.as_secs())]
    TimedOut(Duration),
    #[error("the process is stopping")]
    Stopped,
    #[error("cannot start a thread: {0}")]
    NoThread(String),
}

/// Starts threads, and lets them wait for futures.
pub trait Threads: Send + Sync + Debug {
    /// Starts a thread that nobody joins.
    fn spawn(&self, name: &str, work: Box<dyn FnOnce() + Send>) -> Result<(), Interrupted>;

    /// Blocks the calling thread until the future is ready, or at most for `timeout`.
    fn block_on(&self, future: Pin<&mut dyn Future<Output = ()>>, timeout: Option<Duration>)
    -> Result<(), Interrupted>;
}

impl dyn Threads {
    /// Like [`Threads::block_on`], for a future with a result.
    pub fn wait<T>(&self, future: impl Future<Output = T>, timeout: Option<Duration>) -> Result<T, Interrupted> {
        let mut output = None;
        self.block_on(pin!(async { output = Some(future.await) }), timeout)?;
        Ok(output.expect("the future has completed"))
    }
}

/// The threads of the operating system.
#[derive(Debug, Default)]
pub struct RealThreads {
    /// Drives the timers and sockets of the futures. Channels work without a runtime.
    runtime: Option<Handle>,
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

impl Threads for RealThreads {
    fn spawn(&self, name: &str, work: Box<dyn FnOnce() + Send>) -> Result<(), Interrupted> {
        match std::thread::Builder::new().name(name.to_owned()).spawn(work) {
            Ok(_) => Ok(()),
            Err(error) => Err(Interrupted::NoThread(error.to_string())),
        }
    }

    fn block_on(
        &self,
        future: Pin<&mut dyn Future<Output = ()>>,
        timeout: Option<Duration>,
    ) -> Result<(), Interrupted> {
        let _context = self.runtime.as_ref().map(Handle::enter);
        // Inside a task whose budget is used up, tokio's channels would wait for the task to yield, which it cannot do here.
        let mut future = pin!(tokio::task::unconstrained(future));
        let waker = Waker::from(Arc::new(Unpark(std::thread::current())));
        let began = Instant::now();
        while future.as_mut().poll(&mut Context::from_waker(&waker)).is_pending() {
            match timeout {
                None => std::thread::park(),
                Some(timeout) if began.elapsed() >= timeout => return Err(Interrupted::TimedOut(timeout)),
                Some(timeout) => std::thread::park_timeout(timeout.saturating_sub(began.elapsed())),
            }
        }
        Ok(())
    }
}

/// The process in which backup code runs. Clones stop together.
#[derive(Clone, Debug)]
pub struct Host {
    pub clock: Arc<dyn Clock>,
    pub entropy: Arc<dyn Entropy>,
    pub threads: Arc<dyn Threads>,
    stop: Arc<StopSignal>,
}

#[derive(Debug, Default)]
struct StopSignal {
    /// Futures are polled under the read lock. So once the flag is set, none of them touches a runtime that is shutting down.
    is_set: RwLock<bool>,
    changed: Notify,
}

impl Host {
    pub fn new(clock: Arc<dyn Clock>, entropy: Arc<dyn Entropy>, threads: Arc<dyn Threads>) -> Host {
        Host { clock, entropy, threads, stop: Arc::default() }
    }

    /// This machine. Futures use the tokio runtime of the caller, if it has one.
    pub fn real() -> Host {
        let threads = RealThreads { runtime: Handle::try_current().ok() };
        Host::new(Arc::new(RealClock::default()), Arc::new(RealEntropy), Arc::new(threads))
    }

    /// The monotonic clock.
    pub fn now(&self) -> Duration {
        self.clock.now()
    }

    /// Milliseconds since 1970.
    pub fn time_of_day_ms(&self) -> u64 {
        self.clock.time_of_day_ms()
    }

    /// Ends all present and future waits with [`Interrupted::Stopped`]. Call it before the runtime shuts down.
    pub fn stop(&self) {
        *self.stop.is_set.write() = true;
        self.stop.changed.notify_waiters();
    }

    pub fn is_stopped(&self) -> bool {
        *self.stop.is_set.read()
    }

    /// Blocks the calling thread until a future is ready.
    pub fn wait<T>(&self, future: impl Future<Output = T>) -> Result<T, Interrupted> {
        self.threads.wait(self.unless_stopped(future), None)?
    }

    /// The same for a task.
    pub async fn unless_stopped<T>(&self, future: impl Future<Output = T>) -> Result<T, Interrupted> {
        let mut future = pin!(future);
        let mut stopped = pin!(self.stop.changed.notified());
        let unless_stopped = poll_fn(|context| {
            let is_stopped = self.stop.is_set.read();
            if *is_stopped || stopped.as_mut().poll(context).is_ready() {
                return Poll::Ready(Err(Interrupted::Stopped));
            }
            future.as_mut().poll(context).map(Ok)
        });
        unless_stopped.await
    }

    /// Blocks the calling thread for some time.
    pub fn sleep(&self, time: Duration) -> Result<(), Interrupted> {
        self.wait(self.pause(time))
    }

    /// The same for a task.
    pub async fn pause(&self, time: Duration) {
        self.clock.sleep_until(self.now() + time).await;
    }

    /// Waits for a future, but at most for `time`.
    pub async fn within<T>(&self, time: Duration, future: impl Future<Output = T>) -> Option<T> {
        kontiki_world::before(&*self.clock, self.now() + time, future).await
    }

    /// Runs blocking work on a new thread. The work continues if the future is dropped.
    pub async fn unblock<T, E>(&self, work: impl FnOnce() -> Result<T, E> + Send + 'static) -> Result<T, E>
    where
        T: Send + 'static,
        E: From<Interrupted> + Send + 'static,
    {
        let (sender, receiver) = oneshot::channel();
        self.threads.spawn("backup-io", Box::new(move || drop(sender.send(work()))))?;
        receiver.await.map_err(|_| Interrupted::Stopped)?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_ends_with_its_future_its_timeout_or_the_host() {
        let host = Host::real();
        assert_eq!(host.wait(host.unblock(|| Ok::<_, Interrupted>(7))), Ok(Ok(7)));
        let timeout = Duration::from_millis(5);
        assert_eq!(host.threads.wait(std::future::pending::<()>(), Some(timeout)), Err(Interrupted::TimedOut(timeout)));
        std::thread::scope(|scope| {
            scope.spawn(|| host.stop());
            assert_eq!(host.wait(std::future::pending::<()>()), Err(Interrupted::Stopped));
        });
    }
}

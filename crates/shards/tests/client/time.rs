//! A clock that jumps to the next timer whenever nothing else can run.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use kontiki_world::{Clock, Sleep};

#[derive(Clone, Debug, Default)]
pub struct Time(Arc<Mutex<Timers>>);

#[derive(Debug, Default)]
struct Timers {
    now: Duration,
    waiting: BTreeMap<Duration, Vec<Waker>>,
}

struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Time {
    pub fn sleep(&self, millis: u64) -> Sleep {
        self.sleep_until(self.now() + Duration::from_millis(millis))
    }

    pub fn run<T>(&self, future: impl Future<Output = T>) -> T {
        let (mut future, woken) = (Box::pin(future), Arc::new(Woken(AtomicBool::new(false))));
        let waker = Waker::from(woken.clone());
        loop {
            if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
                return output;
            }
            while !woken.0.swap(false, Ordering::Relaxed) {
                let mut timers = self.0.lock().unwrap();
                let (at, wakers) = timers.waiting.pop_first().expect("the test waits for nothing");
                assert!(at < Duration::from_secs(3600), "the test does not end");
                timers.now = at;
                wakers.into_iter().for_each(Waker::wake);
            }
        }
    }
}

impl Clock for Time {
    fn now(&self) -> Duration {
        self.0.lock().unwrap().now
    }

    fn sleep_until(&self, at: Duration) -> Sleep {
        let time = self.clone();
        Box::pin(std::future::poll_fn(move |context| {
            let mut timers = time.0.lock().unwrap();
            if timers.now >= at {
                return Poll::Ready(());
            }
            let wakers = timers.waiting.entry(at).or_default();
            if !wakers.iter().any(|waker| waker.will_wake(context.waker())) {
                wakers.push(context.waker().clone());
            }
            Poll::Pending
        }))
    }

    fn time_of_day_ms(&self) -> u64 {
        0
    }
}

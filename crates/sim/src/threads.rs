//! Runs blocking code, such as that of backups, in virtual time.
//!
//! Each thread of the code is a real thread, and also a task of the [executor](crate::executor). The two pass a baton: the thread
//! runs only while its task is being polled, and hands the baton back whenever it waits. So one thread runs at a time, in an order
//! that depends only on the seed.
//!
//! When a process ends, its tasks are dropped. A thread cannot be killed, so it then runs to its end at once, and all its waits
//! fail. It can no longer affect the run, because every simulated operation begins with a wait.

use std::cell::RefCell;
use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::thread::JoinHandle;
use std::time::Duration;

use kontiki_backups::{Interrupted, Threads};

use crate::executor::{Scope, Spawner};

/// Unoptimised futures need a large stack. Only the part that is used takes memory.
const STACK_BYTES: usize = 16 << 20;

type Work = Box<dyn FnOnce() + Send>;

thread_local! {
    /// The baton of this thread, if it is a simulated one.
    static BATON: RefCell<Option<Arc<Baton>>> = const { RefCell::new(None) };
}

/// The threads of one simulated process.
#[derive(Debug)]
pub struct SimThreads {
    spawner: Spawner,
    scope: Scope,
    has_ended: Arc<AtomicBool>,
}

impl SimThreads {
    pub fn new(spawner: &Spawner, scope: Scope) -> Arc<SimThreads> {
        Arc::new(SimThreads { spawner: spawner.clone(), scope, has_ended: Arc::default() })
    }
}

impl Threads for SimThreads {
    fn spawn(&self, _name: &str, work: Work) -> Result<(), Interrupted> {
        if self.has_ended.load(Relaxed) {
            return Err(Interrupted::Stopped);
        }
        let task =
            Lockstep { work: Some(work), thread: None, baton: Arc::default(), has_ended: Arc::clone(&self.has_ended) };
        self.spawner.spawn_in(self.scope, Box::pin(task));
        Ok(())
    }

    fn block_on(
        &self,
        mut future: Pin<&mut dyn Future<Output = ()>>,
        timeout: Option<Duration>,
    ) -> Result<(), Interrupted> {
        let baton = BATON.with_borrow(Clone::clone).expect("only a simulated thread may block");
        let mut late = timeout.map(|timeout| (timeout, self.spawner.sleep(timeout)));
        loop {
            let waker = baton.state().waker.clone().ok_or(Interrupted::Stopped)?;
            let mut context = Context::from_waker(&waker);
            if future.as_mut().poll(&mut context).is_ready() {
                return Ok(());
            }
            if let Some((timeout, sleep)) = &mut late
                && Pin::new(sleep).poll(&mut context).is_ready()
            {
                return Err(Interrupted::TimedOut(*timeout));
            }
            baton.pass(Holder::Executor);
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Holder {
    #[default]
    Executor,
    Thread,
    /// The thread has ended, and the executor continues.
    Nobody,
}

#[derive(Default)]
struct BatonState {
    holder: Holder,
    /// That of the task. `None` once the task has been dropped.
    waker: Option<Waker>,
}

#[derive(Default)]
struct Baton {
    state: Mutex<BatonState>,
    passed: Condvar,
}

impl Baton {
    fn state(&self) -> MutexGuard<'_, BatonState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn give(&self, to: Holder) {
        self.state().holder = to;
        self.passed.notify_one();
    }

    fn wait_while_held_by(&self, other: Holder) -> Holder {
        let state = self.passed.wait_while(self.state(), |state| state.holder == other);
        state.unwrap_or_else(PoisonError::into_inner).holder
    }

    /// Lets the other side run until it hands the baton back, or ends.
    fn pass(&self, to: Holder) -> Holder {
        self.give(to);
        self.wait_while_held_by(to)
    }
}

/// The task of a thread.
struct Lockstep {
    work: Option<Work>,
    thread: Option<JoinHandle<()>>,
    baton: Arc<Baton>,
    has_ended: Arc<AtomicBool>,
}

fn start_thread(work: Work, baton: Arc<Baton>) -> JoinHandle<()> {
    // A bug is planted only in one thread.
    #[cfg(feature = "planted")]
    let bug = (1..=u8::MAX).find(|bug| kontiki_raft::planted::planted(*bug)).unwrap_or(0);
    let run = move || {
        #[cfg(feature = "planted")]
        kontiki_raft::planted::plant(bug);
        BATON.set(Some(Arc::clone(&baton)));
        baton.wait_while_held_by(Holder::Executor);
        let outcome = catch_unwind(AssertUnwindSafe(work));
        baton.give(Holder::Nobody);
        if let Err(panic) = outcome {
            resume_unwind(panic);
        }
    };
    std::thread::Builder::new().stack_size(STACK_BYTES).spawn(run).expect("the system has a thread for the simulator")
}

impl Lockstep {
    /// Lets the thread run. Returns true if it has ended, and passes its panic on.
    fn resume(&mut self, waker: Option<Waker>) -> bool {
        let former = std::mem::replace(&mut self.baton.state().waker, waker);
        drop(former);
        if self.baton.pass(Holder::Thread) != Holder::Nobody {
            return false;
        }
        if let Some(Err(panic)) = self.thread.take().map(JoinHandle::join)
            && !std::thread::panicking()
        {
            resume_unwind(panic);
        }
        true
    }
}

impl Future for Lockstep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        if let Some(work) = self.work.take() {
            self.thread = Some(start_thread(work, Arc::clone(&self.baton)));
        }
        if self.resume(Some(context.waker().clone())) { Poll::Ready(()) } else { Poll::Pending }
    }
}

impl Drop for Lockstep {
    fn drop(&mut self) {
        if self.work.is_some() || self.thread.is_some() {
            self.has_ended.store(true, Relaxed);
        }
        if self.thread.is_some() {
            assert!(self.resume(None), "a thread without a task never waits");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::executor::Executor;

    #[test]
    fn threads_wait_in_virtual_time_and_end_with_their_process() {
        let mut executor = Executor::default();
        let spawner = executor.spawner().clone();
        let threads: Arc<dyn Threads> = SimThreads::new(&spawner, Scope(1));
        let events: Arc<Mutex<Vec<String>>> = Arc::default();
        for (name, seconds) in [("slow", 5), ("fast", 2)] {
            let (spawner, own, events) = (spawner.clone(), Arc::clone(&threads), Arc::clone(&events));
            let work = move || {
                let mut outcome = Ok(());
                while outcome != Err(Interrupted::Stopped) {
                    outcome = own.wait(spawner.sleep(Duration::from_secs(seconds)), Some(Duration::from_secs(3)));
                    events.lock().unwrap().push(format!("{name} {} {outcome:?}", spawner.now().as_secs()));
                }
            };
            threads.spawn(name, Box::new(work)).unwrap();
        }
        for second in 0..5 {
            executor.advance(Duration::from_secs(second));
            while executor.run_ready() {}
        }
        executor.end(Scope(1));
        let expected = [
            "fast 2 Ok(())",
            "slow 3 Err(TimedOut(3s))",
            "fast 4 Ok(())",
            "slow 4 Err(Stopped)",
            "fast 4 Err(Stopped)",
        ];
        assert_eq!(*events.lock().unwrap(), expected);
        assert_eq!(threads.spawn("late", Box::new(|| ())), Err(Interrupted::Stopped));
    }
}

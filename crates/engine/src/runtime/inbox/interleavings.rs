//! The inbox under many thread schedules. Timed waits never expire here, so a missed wakeup is a deadlock.

use kontiki_sync::{explore, thread};

use super::tests::{Inline, Machine, Watch, event};
use super::*;

const SCHEDULES: usize = 3_000;
const NEVER: Duration = Duration::from_secs(3_600);

#[derive(Default)]
struct Counts {
    events: usize,
    ticks: usize,
    is_dropped: bool,
}

/// An engine whose groups are quiesced.
struct Quiesced {
    seen: Arc<(Mutex<Counts>, Condvar)>,
    /// Whether an event wakes a group, whose tick is then due at once.
    wakes: bool,
    is_tick_due: bool,
    is_busy: bool,
}

impl Turns<Machine> for Quiesced {
    fn turn(
        &mut self,
        _: Duration,
        events: Vec<Event<Machine>>,
        _: &mut dyn Outbox<Machine>,
    ) -> Result<bool, EngineError> {
        let mut counts = self.seen.0.lock();
        counts.events += events.len();
        counts.ticks += usize::from(self.is_tick_due);
        self.is_tick_due = self.wakes && !events.is_empty();
        self.is_busy = events.len() > 1;
        self.seen.1.notify_all();
        Ok(false)
    }

    fn next_tick(&self) -> Duration {
        if self.is_tick_due { Duration::ZERO } else { NEVER }
    }

    fn log_bytes(&self) -> u64 {
        0
    }

    fn is_busy(&self) -> bool {
        self.is_busy
    }
}

impl Drop for Quiesced {
    fn drop(&mut self) {
        self.seen.0.lock().is_dropped = true;
    }
}

/// Runs each sender on its own thread, and closes the inbox as soon as `is_done`.
fn run(wakes: bool, senders: &[fn(&Inbox<Machine>)], is_done: fn(&Counts) -> bool) {
    let inbox = Arc::<Inbox<Machine>>::default();
    let seen = Arc::<(Mutex<Counts>, Condvar)>::default();
    inbox.install(Driver {
        engine: Box::new(Quiesced { seen: Arc::clone(&seen), wakes, is_tick_due: false, is_busy: false }),
        outbox: Box::new(Inline(Arc::clone(&inbox))),
        clock: Arc::new(Watch::default()),
        timings: Arc::default(),
        failed: None,
    });
    thread::scope(|scope| {
        scope.spawn(|| inbox.run());
        for sender in senders {
            scope.spawn(|| sender(&inbox));
        }
        drop(seen.1.wait_while(seen.0.lock(), |counts| !is_done(counts)));
        inbox.close();
    });
    assert!(seen.0.lock().is_dropped);
}

fn post_twice(inbox: &Inbox<Machine>) {
    inbox.post(event());
    inbox.post(event());
}

fn post_and_turn(inbox: &Inbox<Machine>) {
    inbox.post_and_turn(event());
}

fn add_and_turn(inbox: &Inbox<Machine>) {
    inbox.add(event());
    inbox.turn();
}

#[test]
fn every_event_is_handled_without_waiting_for_a_tick() {
    explore(SCHEDULES, || run(false, &[post_twice, post_twice, post_and_turn, add_and_turn], |seen| seen.events == 6));
}

#[test]
fn a_tick_that_another_thread_moves_forward_is_not_missed() {
    explore(SCHEDULES, || run(true, &[post_and_turn], |seen| seen.ticks == 1));
}

#[test]
fn closing_during_a_turn_ends_the_thread_and_drops_the_engine() {
    explore(SCHEDULES, || run(true, &[post_twice, post_and_turn, add_and_turn], |_| true));
}

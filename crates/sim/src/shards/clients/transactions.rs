//! How clients begin and end transactions of all kinds, and sometimes die in the middle.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::task::Poll;

use kontiki_shards::{Transaction, TxnError, TxnOptions};
use kontiki_txn::{KeyError, Timestamp};

use super::worker::Worker;
use crate::shards::checks::isolation::Fate;

/// A client that dies during a commit does so within this many steps. A call to a store has three or four.
const STEPS_MAX: u64 = 20;

impl Worker {
    /// The options of a transaction that writes.
    pub fn draw_options(&mut self) -> TxnOptions {
        let random = &mut self.random;
        TxnOptions {
            pessimistic: random.one_in(3),
            one_phase: random.one_in(2),
            async_commit: random.one_in(2),
            any_replica: random.one_in(4),
            at: None,
        }
    }

    /// The options of a transaction that only reads, often in the past. A few ask for what may have been collected; they
    /// must be refused, or get the right values all the same.
    pub fn draw_reader(&mut self) -> TxnOptions {
        let (state, random) = (self.site.state(), &mut self.random);
        let at = match random.below(8) {
            0 => state.past.get(random.below(state.past.len() as u64) as usize).copied(),
            1 => Some(state.safe_point).filter(|at| *at > Timestamp::ZERO),
            2 | 3 => state.past.iter().rev().nth(random.below(20) as usize).copied(),
            _ => None,
        };
        TxnOptions { at, any_replica: random.one_in(2), ..TxnOptions::default() }
    }

    /// Begins a transaction. Garbage collection stays behind it until [`Worker::unpin`].
    pub async fn begin(&self, options: TxnOptions) -> Option<Transaction> {
        let acknowledged = {
            let mut state = self.site.state();
            let oldest = options.at.unwrap_or(state.timestamps.newest());
            if oldest >= state.safe_point {
                state.pins.insert(self.number, oldest);
            }
            state.newest_commit
        };
        let transaction = self.client.begin(options).await.ok()?;
        let start = transaction.start();
        if options.at.is_none() {
            self.site.state().past.push(start);
            if start < acknowledged {
                let what =
                    format!("a transaction begins at {start}, after a commit at {acknowledged} was acknowledged");
                self.site.fail("timestamps", what);
            }
        }
        Some(transaction)
    }

    pub fn unpin(&self) {
        self.site.state().pins.remove(&self.number);
    }

    /// Takes note of the reason for which a transaction cannot go on.
    pub fn failed(&self, start: Timestamp, error: &TxnError) {
        self.say(format_args!("fails in {start}: {error}"));
        let TxnError::Key(error) = error else { return };
        match **error {
            KeyError::TooOld { .. } if self.site.state().pins.contains_key(&self.number) => {
                self.site.fail("garbage collection", format!("nobody has asked for this safe point: {error}"));
            }
            KeyError::TooOld { .. } => self.site.reach("shards: read too old"),
            KeyError::Conflict { .. } => self.site.reach("shards: conflict"),
            KeyError::Deadlock { .. } => self.site.reach("shards: deadlock"),
            _ => {}
        }
    }

    /// Ends a transaction: commits it if its work has succeeded, unless the client changes its mind or dies.
    pub async fn end(&mut self, transaction: Transaction, work: Result<(), TxnError>) -> Fate {
        let start = transaction.start();
        if let Err(error) = &work {
            self.failed(start, error);
        }
        if work.is_err() || self.random.one_in(16) {
            if !self.random.one_in(4) {
                let _ = transaction.rollback().await; // if this fails, the locks expire
            }
            return Fate::Aborted;
        }
        let steps = if self.random.one_in(8) { 1 + self.random.below(STEPS_MAX) } else { u64::MAX };
        let fate = match for_steps(steps, transaction.commit()).await {
            Some(Ok(commit)) => {
                self.site.reach("shards: commit");
                let mut state = self.site.state();
                state.newest_commit = state.newest_commit.max(commit);
                Fate::Committed(commit)
            }
            Some(Err(error)) => {
                self.failed(start, &error);
                if error.is_undetermined() { Fate::Unknown } else { Fate::Aborted }
            }
            None => {
                self.site.reach("shards: client died in a commit");
                Fate::Unknown
            }
        };
        self.say(format_args!("ends {start}: {fate:?}"));
        fate
    }
}

/// Lets a future make so many steps, and drops it if it has not ended by then.
async fn for_steps<F: Future>(mut steps: u64, future: F) -> Option<F::Output> {
    let mut future = pin!(future);
    poll_fn(|context| {
        let Some(left) = steps.checked_sub(1) else { return Poll::Ready(None) };
        steps = left;
        future.as_mut().poll(context).map(Some)
    })
    .await
}

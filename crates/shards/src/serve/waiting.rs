//! Writes that wait for a lock, and the search for deadlocks among them.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use kontiki_txn::{KeyError, Reply, Timestamp, Wait, Write};
use kontiki_world::before;
use tokio::sync::oneshot::{self, error::TryRecvError};

use crate::api::{Error, Response};
use crate::question::{Answer, Question};
use crate::replica::lock_waits::WaitKind;
use crate::serve::core::Core;
use crate::serve::routing::RequestContext;

/// Longest wait for a lock.
const LOCK_WAIT_MAX: Duration = Duration::from_secs(5);
/// A client may call every key its primary one. So a wait for a first lock is also reported if one holder keeps that for so long.
const SUSPECT_AFTER: Duration = Duration::from_millis(250);

/// The transaction of a write that can wait.
fn waiter_of(write: &Write) -> Option<(Timestamp, WaitKind)> {
    match write {
        // The primary key is the first one that a transaction locks.
        Write::Acquire(acquire) if matches!(&acquire.keys[..], [(key, _)] if *key == acquire.primary) => {
            Some((acquire.start, WaitKind::FirstLock))
        }
        Write::Acquire(acquire) => Some((acquire.start, WaitKind::FurtherLock)),
        Write::Prewrite(prewrite) => Some((prewrite.start, WaitKind::Prewrite)),
        _ => None,
    }
}

impl Core {
    pub(super) async fn write_when_free(
        &self,
        context: &RequestContext,
        write: &Write,
        millis: u64,
    ) -> Result<Reply, Error> {
        let Some((waiter, mut kind)) = waiter_of(write) else { return self.write(context, write).await };
        let (since, keys) = (self.now(), write.keys());
        let timeout = Duration::from_millis(millis).min(LOCK_WAIT_MAX);
        let until = (since + timeout).min(since + context.deadline.saturating_sub(since) / 2);
        loop {
            let (latched, outcome) = self.evaluate(context, write).await?;
            let refusal = if let Reply::Refused(errors) = &outcome.reply { errors.first() } else { None };
            // A commit stays one whoever leads, so no quorum has to confirm this. The key is idle until the client is back.
            if kind != WaitKind::Prewrite && matches!(refusal, Some(KeyError::Conflict { .. })) {
                return Ok(outcome.reply);
            }
            // No lock can come or go while the latches are held, so the wake-up is not missed.
            let queued = {
                let (now, waits) = (self.now(), &mut context.replica.state().lock_waits);
                let wait = match refusal {
                    _ if now >= until => None,
                    Some(KeyError::Locked(lock)) => Some(Wait { waiter, holder: lock.start, key: lock.key.clone() }),
                    None if kind != WaitKind::Prewrite => waits.reserved(&keys, waiter, now),
                    _ => None,
                };
                if wait.is_some() || outcome.changes.is_empty() {
                    waits.pass(&keys, waiter, now);
                }
                wait.map(|wait| (waits.add(wait.clone(), kind, since), wait))
            };
            let Some((mut woken, wait)) = queued else { return self.conclude(context, write, latched, outcome).await };
            drop(latched);
            self.counts.lock_waits.fetch_add(1, Relaxed);
            // A reservation ends by itself, so a wait for one closes no circle.
            let is_reported = kind != WaitKind::FirstLock && refusal.is_some();
            let question = Question::Wait(wait.clone(), until.saturating_sub(self.now()).as_millis() as u64);
            if is_reported && let Some(Answer::Deadlock(chain)) = self.ask(&self.placement, &question, until).await {
                let holder = context.replica.state().lock_waits.review(&wait, self.now()).map(|(holder, _)| holder);
                if woken.try_recv() == Err(TryRecvError::Closed) || holder != Some(wait.holder) {
                    continue;
                }
                self.counts.deadlocks.fetch_add(1, Relaxed);
                return Ok(Reply::Refused(vec![KeyError::Deadlock { wait, chain }]));
            }
            if self.await_turn(context, (&wait, kind, is_reported), woken, until).await {
                kind = WaitKind::FurtherLock;
            }
            if is_reported {
                // The question is sent at once, and nobody waits for the answer.
                self.ask(&self.placement, &Question::WaitEnded(wait), Duration::ZERO).await;
            }
        }
    }

    /// Returns when a request should look at its keys again. One that can be in a deadlock also does that when the detector
    /// does not know whom it waits for. True if a wait for a first lock has become suspect.
    async fn await_turn(
        &self,
        context: &RequestContext,
        (wait, kind, is_reported): (&Wait, WaitKind, bool),
        mut woken: oneshot::Receiver<()>,
        until: Duration,
    ) -> bool {
        let review = || context.replica.state().lock_waits.review(wait, self.now());
        let mut reviewed = review();
        let mut held = (wait.holder, self.now());
        while let Some((holder, next)) = reviewed {
            if holder != held.0 {
                held = (holder, self.now());
            } else if kind == WaitKind::FirstLock && self.now() >= held.1 + SUSPECT_AFTER {
                return true;
            }
            if before(&*self.clock, next.min(until), &mut woken).await.is_some() || self.now() >= until {
                break;
            }
            reviewed =
                review().filter(|(holder, _)| kind == WaitKind::FirstLock || is_reported && *holder == wait.holder);
        }
        false
    }

    pub(super) fn lock_waits(&self) -> Response {
        let (mut waits, now) = (Vec::new(), self.now());
        for replica in self.ranges() {
            let state = replica.state();
            waits.extend(
                state.lock_waits.all().map(|(wait, since)| (wait, now.saturating_sub(since).as_millis() as u64)),
            );
        }
        Response::Waits(waits)
    }
}

//! Callers that wait for a result, found by a token.
//!
//! A node has one list for all its groups, so a group without callers needs no memory here. Whoever stops waiting is
//! removed from the list at once: because the result has come, because time is up, or because the future was dropped.

use std::collections::BTreeMap;

use kontiki_sync::Mutex;
use tokio::sync::oneshot;

use crate::call_error::CallError;

/// Most callers that may wait at the same time.
const CALLERS_MAX: usize = 50_000;
/// With more callers than this, it is faster to handle their requests together.
const FEW_CALLERS: usize = 2;
/// Most bytes that their requests may have together.
const BYTES_MAX: usize = 256 << 20;

/// Callers that wait for a `T`.
#[derive(Debug)]
pub struct Waiting<T>(Mutex<Callers<T>>);

#[derive(Debug)]
struct Callers<T> {
    by_token: BTreeMap<u64, Caller<T>>,
    next_token: u64,
    /// The sum of the bytes of all callers.
    bytes: usize,
    /// It is under the same lock as the callers, so nobody can begin to wait after the others were told of the stop.
    stopped: bool,
}

#[derive(Debug)]
struct Caller<T> {
    sender: oneshot::Sender<T>,
    /// Length of the request.
    bytes: usize,
}

impl<T> Callers<T> {
    fn remove(&mut self, token: u64) -> Option<oneshot::Sender<T>> {
        let caller = self.by_token.remove(&token)?;
        self.bytes -= caller.bytes;
        debug_assert!(self.bytes == 0 || !self.by_token.is_empty(), "bytes are counted only for callers that wait");
        Some(caller.sender)
    }
}

impl<T> Waiting<T> {
    /// Tokens begin at a random number in each life of a process. So an entry of the log that was proposed before a
    /// restart finds nobody.
    pub fn new(first_token: u64) -> Waiting<T> {
        let callers = Callers { by_token: BTreeMap::new(), next_token: first_token, bytes: 0, stopped: false };
        Waiting(Mutex::new(callers))
    }

    /// Adds a caller whose request has this many bytes.
    pub fn expect(&self, bytes: usize) -> Result<Expected<'_, T>, CallError> {
        self.expect_after_gap(0, bytes)
    }

    /// The same, but leaves out `gap` tokens before the caller's.
    pub fn expect_after_gap(&self, gap: u64, bytes: usize) -> Result<Expected<'_, T>, CallError> {
        let (sender, receiver) = oneshot::channel();
        let mut callers = self.0.lock();
        if callers.stopped {
            return Err(CallError::Stopped);
        }
        if callers.by_token.len() >= CALLERS_MAX || callers.bytes.saturating_add(bytes) > BYTES_MAX {
            return Err(CallError::Overloaded);
        }
        let token = callers.next_token.wrapping_add(gap);
        callers.next_token = token.wrapping_add(1);
        callers.bytes += bytes;
        let former = callers.by_token.insert(token, Caller { sender, bytes });
        debug_assert!(former.is_none(), "a token belongs to one caller");
        Ok(Expected { waiting: self, token, receiver })
    }

    /// Gives results to callers. Tokens for which nobody waits are ignored.
    pub fn answer(&self, results: impl IntoIterator<Item = (u64, T)>) {
        // A caller may begin its next request as soon as it has its result, so the lock is free by then.
        let mut callers = self.0.lock();
        let found = results.into_iter().filter_map(|(token, result)| Some((callers.remove(token)?, result)));
        let found: Vec<_> = found.collect();
        drop(callers);
        for (sender, result) in found {
            let _ = sender.send(result); // the caller may have gone at this moment
        }
    }

    /// True if many callers are waiting, so that their requests should be handled together.
    pub fn is_busy(&self) -> bool {
        self.0.lock().by_token.len() > FEW_CALLERS
    }

    /// The token of the next caller.
    pub fn next_token(&self) -> u64 {
        self.0.lock().next_token
    }

    /// A token that no caller gets.
    pub fn unused_token(&self) -> u64 {
        let mut callers = self.0.lock();
        callers.next_token = callers.next_token.wrapping_add(1);
        callers.next_token.wrapping_sub(1)
    }

    /// True if a caller waits that has come before the one with this token.
    pub fn has_any_before(&self, token: u64) -> bool {
        self.0.lock().by_token.keys().any(|other| token.wrapping_sub(*other).cast_signed() > 0)
    }

    /// Ends all waiting, and refuses new callers.
    pub fn stop(&self) {
        let mut callers = self.0.lock();
        callers.stopped = true;
        callers.bytes = 0;
        let ended = std::mem::take(&mut callers.by_token);
        drop(callers);
        drop(ended);
    }
}

/// A caller's place. Dropping it removes the caller.
#[derive(Debug)]
pub struct Expected<'w, T> {
    waiting: &'w Waiting<T>,
    token: u64,
    receiver: oneshot::Receiver<T>,
}

impl<T> Expected<'_, T> {
    /// Identifies the caller in [`Waiting::answer`].
    pub fn token(&self) -> u64 {
        self.token
    }

    /// Waits for the result. `None` if the node has stopped.
    pub async fn result(&mut self) -> Option<T> {
        (&mut self.receiver).await.ok()
    }
}

impl<T> Drop for Expected<'_, T> {
    fn drop(&mut self) {
        // Whoever ends the wait has removed the caller already.
        if !self.receiver.is_terminated() {
            self.waiting.0.lock().remove(self.token);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Number of callers, and the bytes of their requests.
    fn held<T>(waiting: &Waiting<T>) -> (usize, usize) {
        let callers = waiting.0.lock();
        (callers.by_token.len(), callers.bytes)
    }

    #[tokio::test]
    async fn a_result_finds_its_caller() {
        let waiting = Waiting::new(u64::MAX); // the next token is 0
        let (mut one, mut two) = (waiting.expect(5).unwrap(), waiting.expect(5).unwrap());
        assert_ne!(one.token(), two.token());
        waiting.answer([(two.token(), "two"), (one.token(), "one"), (77, "nobody's")]);
        assert_eq!((one.result().await, two.result().await), (Some("one"), Some("two")));
        assert_eq!(held(&waiting), (0, 0));
    }

    #[tokio::test]
    async fn whoever_stops_waiting_leaves_nothing_behind() {
        let waiting = Waiting::<()>::new(0);
        let expected = waiting.expect(5).unwrap();
        assert_eq!(held(&waiting), (1, 5));
        drop(expected);
        assert_eq!(held(&waiting), (0, 0));

        let mut late = waiting.expect(5).unwrap();
        waiting.stop();
        assert_eq!(late.result().await, None);
        drop(late);
        assert_eq!(waiting.expect(1).unwrap_err(), CallError::Stopped);
    }

    #[test]
    fn callers_and_their_bytes_are_limited() {
        let waiting = Waiting::<()>::new(0);
        let large = waiting.expect(BYTES_MAX - 1).unwrap();
        let small = waiting.expect(1).unwrap();
        assert_eq!(waiting.expect(1).unwrap_err(), CallError::Overloaded);
        drop((large, small));
        let all: Vec<_> = (0..CALLERS_MAX).map(|_| waiting.expect(0).unwrap()).collect();
        assert_eq!(waiting.expect(0).unwrap_err(), CallError::Overloaded);
        drop(all);
        waiting.expect(0).unwrap();
    }
}

//! Reads of a group: functions that wait until they may see the state machine.
//!
//! A read is linearizable because it only joins a batch that has not begun. The leader's commit index for the batch is then
//! noted after the read was asked for, and the read runs when that index is applied here. A read that comes while a batch is
//! being confirmed waits for the next one.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use kontiki_sync::Mutex;
use tokio::sync::oneshot;

use crate::call_error::{CallError, Cause};
use crate::panics::catch;

/// Most reads of a group that may wait for the next batch.
pub const READS_MAX: usize = 50_000;

/// A read of a state machine `M`.
pub trait Read<M>: Send {
    /// False if the caller has stopped waiting.
    fn is_awaited(&self) -> bool;

    /// Reads, and gives the caller the result.
    fn run(self: Box<Self>, machine: &M);
}

/// Reads by their number.
pub type Reads<M> = BTreeMap<u64, Box<dyn Read<M>>>;

struct Question<F, T> {
    read: F,
    sender: oneshot::Sender<Result<T, CallError>>,
}

impl<M, T: Send, F: FnOnce(&M) -> T + Send> Read<M> for Question<F, T> {
    fn is_awaited(&self) -> bool {
        !self.sender.is_closed()
    }

    fn run(self: Box<Self>, machine: &M) {
        let Question { read, sender } = *self;
        if !sender.is_closed() {
            let _ = sender.send(guarded(|| read(machine))); // the caller may have gone at this moment
        }
    }
}

/// Runs a read. It changes nothing, so its panic concerns only its caller.
pub fn guarded<T>(read: impl FnOnce() -> T) -> Result<T, CallError> {
    catch(|| Ok(read())).map_err(|panic| CallError::ReadPanicked { source: Cause::new(panic) })
}

/// A batch of one read that needs no confirmation, and its result.
pub fn alone<M, T: Send + 'static>(
    read: impl FnOnce(&M) -> T + Send + 'static,
) -> (Reads<M>, oneshot::Receiver<Result<T, CallError>>) {
    let (sender, receiver) = oneshot::channel();
    let read: Box<dyn Read<M>> = Box::new(Question { read, sender });
    (Reads::from([(0, read)]), receiver)
}

/// The reads of a group that are in no batch yet. Only a pointer while there are none.
pub struct Gathering<M>(Mutex<Option<Box<Reads<M>>>>);

/// Numbers the reads of all groups, so that these need no counter.
static NEXT: AtomicU64 = AtomicU64::new(0);

impl<M> Default for Gathering<M> {
    fn default() -> Gathering<M> {
        Gathering(Mutex::new(None))
    }
}

impl<M> Gathering<M> {
    /// Adds a read.
    pub fn add<T: Send + 'static>(
        &self,
        read: impl FnOnce(&M) -> T + Send + 'static,
    ) -> Result<Asked<'_, M, T>, CallError> {
        let (sender, receiver) = oneshot::channel();
        let mut gathered = self.0.lock();
        if gathered.get_or_insert_default().len() >= READS_MAX {
            return Err(CallError::Overloaded);
        }
        let number = NEXT.fetch_add(1, Relaxed);
        gathered.get_or_insert_default().insert(number, Box::new(Question { read, sender }));
        Ok(Asked { gathering: self, number, receiver })
    }

    /// Takes all reads, as a batch.
    pub fn take(&self) -> Reads<M> {
        self.0.lock().take().map(|reads| *reads).unwrap_or_default()
    }

    /// Returns the reads of a batch that could not be confirmed. Those for which nobody waits any more are dropped.
    pub fn put_back(&self, mut batch: Reads<M>) {
        batch.retain(|_, read| read.is_awaited());
        let mut gathered = self.0.lock();
        let reads = gathered.get_or_insert_default();
        debug_assert!(batch.keys().all(|number| !reads.contains_key(number)), "a number belongs to one read");
        reads.append(&mut batch);
    }
}

/// The place of a caller that has asked for a read. Dropping it withdraws the read if it is in no batch yet. A batch
/// drops it by itself.
pub struct Asked<'g, M, T> {
    gathering: &'g Gathering<M>,
    number: u64,
    receiver: oneshot::Receiver<Result<T, CallError>>,
}

impl<M, T> Asked<'_, M, T> {
    /// Waits for the result. `None` if the node has stopped.
    pub async fn result(&mut self) -> Option<Result<T, CallError>> {
        (&mut self.receiver).await.ok()
    }
}

impl<M, T> Drop for Asked<'_, M, T> {
    fn drop(&mut self) {
        let withdrawn = self.gathering.0.lock().as_mut().and_then(|reads| reads.remove(&self.number));
        drop(withdrawn); // after the lock, because it runs code of the caller
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn reads_wait_in_batches() {
        let gathering = Gathering::<u8>::default();
        let mut first = gathering.add(|machine| *machine).unwrap();
        let batch = gathering.take();
        let mut second = gathering.add(|machine| u32::from(*machine) + 1).unwrap();
        gathering.put_back(batch);
        let batch = gathering.take();
        assert_eq!(batch.len(), 2);
        batch.into_values().for_each(|read| read.run(&7));
        assert_eq!((first.result().await, second.result().await), (Some(Ok(7)), Some(Ok(8))));
    }

    #[test]
    fn a_read_that_nobody_awaits_is_dropped() {
        let gathering = Gathering::<u8>::default();
        drop(gathering.add(|_| ()).unwrap());
        assert!(gathering.take().is_empty());

        let asked = gathering.add(|_| ()).unwrap();
        let batch = gathering.take();
        drop(asked);
        gathering.put_back(batch);
        assert!(gathering.take().is_empty());
    }
}

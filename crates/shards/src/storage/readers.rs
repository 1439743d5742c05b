//! Numbers the changes of rows, and tracks the oldest moment that a view still shows.

use std::collections::VecDeque;
use std::sync::Arc;

use kontiki_sync::Mutex;
use kontiki_sync::atomic::{AtomicU64, Ordering::SeqCst};

/// Numbers the changes.
pub type Sequence = u64;

/// The moments at which rows are being read.
pub struct Readers {
    last_change: AtomicU64,
    /// How many pins each sequence has, in ascending order. No count is zero.
    pins: Mutex<VecDeque<(Sequence, usize)>>,
    oldest: AtomicU64,
}

/// Keeps the contents that the rows had at one moment in the memtables.
pub struct Pin {
    readers: Arc<Readers>,
    pub sequence: Sequence,
}

impl Default for Readers {
    fn default() -> Readers {
        Readers { last_change: AtomicU64::new(0), pins: Mutex::default(), oldest: AtomicU64::new(Sequence::MAX) }
    }
}

impl Readers {
    /// The number of a new change.
    pub fn next_sequence(&self) -> Sequence {
        self.last_change.fetch_add(1, SeqCst) + 1
    }

    /// Every view sees all changes up to this one.
    pub fn oldest(&self) -> Sequence {
        self.oldest.load(SeqCst)
    }

    /// Pins the present moment. This protects only rows that nobody changes during the call.
    pub fn pin(self: &Arc<Readers>) -> Pin {
        let mut pins = self.pins.lock();
        let sequence = self.last_change.load(SeqCst);
        match pins.back_mut() {
            Some((newest, count)) if *newest == sequence => *count += 1,
            Some(_) => pins.push_back((sequence, 1)),
            None => {
                pins.push_back((sequence, 1));
                self.oldest.store(sequence, SeqCst);
            }
        }
        Pin { readers: Arc::clone(self), sequence }
    }
}

impl Clone for Pin {
    fn clone(&self) -> Pin {
        let mut pins = self.readers.pins.lock();
        let place = pins.partition_point(|(sequence, _)| *sequence < self.sequence);
        pins[place].1 += 1;
        Pin { readers: Arc::clone(&self.readers), sequence: self.sequence }
    }
}

impl Drop for Pin {
    fn drop(&mut self) {
        let mut pins = self.readers.pins.lock();
        let place = pins.partition_point(|(sequence, _)| *sequence < self.sequence);
        pins[place].1 -= 1;
        if pins[place].1 == 0 {
            pins.remove(place);
            self.readers.oldest.store(pins.front().map_or(Sequence::MAX, |(sequence, _)| *sequence), SeqCst);
        }
    }
}

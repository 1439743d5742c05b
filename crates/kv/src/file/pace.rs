//! The pace of a checkpoint: it is written as slowly as possible, so that other threads have the processors.

use crate::memory::memtable::{Memtable, SharedMemtable};

/// How many rows are written between two checks of the pace.
const ROWS: usize = if cfg!(test) { 4 } else { 128 };

/// The pace of a checkpoint.
pub(crate) struct Pace<'r> {
    /// Gives other threads time.
    rest: &'r mut dyn FnMut(),
    /// What commands write meanwhile.
    active: SharedMemtable,
    /// How many bytes that may be when the checkpoint is done.
    bytes_max: usize,
    /// Rows to write: one for each version, and one for each key.
    rows: usize,
    written: usize,
    /// The number of written rows at which the pace is checked again.
    next: usize,
}

impl<'r> Pace<'r> {
    /// Plans to write `frozen` before `active` has half as many bytes.
    pub(crate) fn new(frozen: &Memtable, active: SharedMemtable, rest: &'r mut dyn FnMut()) -> Pace<'r> {
        let rows = frozen.changes() + frozen.keys();
        Pace { rest, active, bytes_max: frozen.bytes() / 2, rows, written: 0, next: ROWS }
    }

    /// Adds rows that were not known at the beginning.
    pub(crate) fn expect(&mut self, rows: usize) {
        self.rows += rows;
    }

    /// Counts rows that are about to be written, or were just written.
    pub(crate) fn step(&mut self, rows: usize) {
        self.written += rows;
        if self.written >= self.next {
            self.next = self.written + ROWS;
            if self.is_ahead() {
                (self.rest)();
            }
        }
    }

    fn is_ahead(&self) -> bool {
        let come = self.active.read().bytes();
        come as u128 * self.rows as u128 <= self.bytes_max as u128 * self.written as u128
    }
}

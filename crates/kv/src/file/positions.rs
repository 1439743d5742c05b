//! A cache of where the log has large values that were read recently.
//!
//! If values do not fit into memory, a list would search two tables for each of them: `revisions`, and then `values`.
//! Their positions take a few hundred times less memory than the values. A value is still compared with its checksum
//! whenever it is read.

use kontiki_sync::RwLock;

use crate::rows::place::ChangePosition;
use crate::rows::segment::LogPointer;

/// The number of slots, which take less than 2 MiB.
const SLOTS: usize = if cfg!(test) { 32 } else { 1 << 15 };
/// An odd distance between the slots of one revision's changes, so that they seldom take those of the next revisions.
const SUB_STRIDE: usize = 20_251;

/// Each version has one slot, which it shares with others. The slots are allocated with the first position.
#[derive(Default)]
pub(crate) struct LogPositions(RwLock<Vec<Option<Entry>>>);

#[derive(Clone, Copy)]
struct Entry {
    place: ChangePosition,
    value: LogPointer,
}

impl LogPositions {
    /// Where the value of the version at a place was found. Its segment may have been released since.
    pub(crate) fn get(&self, place: ChangePosition) -> Option<LogPointer> {
        let entry = self.0.read().get(slot(place)).copied().flatten()?;
        (entry.place == place).then_some(entry.value)
    }

    pub(crate) fn add(&self, place: ChangePosition, value: LogPointer) {
        let mut slots = self.0.write();
        slots.resize(SLOTS, None);
        slots[slot(place)] = Some(Entry { place, value });
    }
}

fn slot((main, sub): ChangePosition) -> usize {
    (main as usize).wrapping_add((sub as usize).wrapping_mul(SUB_STRIDE)) % SLOTS
}

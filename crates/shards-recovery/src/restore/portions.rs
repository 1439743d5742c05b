//! Passes the items of a restore on in portions of bounded size.

use kontiki_txn::Fault;

use crate::error::BackupError;

/// A portion has about this many bytes, and each item counts at least a thousandth of that.
const PORTION_BYTES: usize = 1 << 20;

/// Takes the next item. Returns false if no more are wanted.
pub type Sink<'s, T> = &'s mut dyn FnMut(T) -> bool;

/// Passes items on in portions. Returns false if no more are wanted.
pub(super) fn in_portions<T>(
    items: impl Iterator<Item = Result<T, Fault>>,
    bytes: impl Fn(&T) -> usize,
    send: Sink<'_, Vec<T>>,
) -> Result<bool, BackupError> {
    let mut portion = Vec::new();
    let mut sum = 0;
    for item in items {
        let item = item.map_err(BackupError::Row)?;
        sum += bytes(&item).max(PORTION_BYTES >> 10);
        if sum > PORTION_BYTES && !portion.is_empty() {
            sum = bytes(&item);
            if !send(std::mem::take(&mut portion)) {
                return Ok(false);
            }
        }
        portion.push(item);
    }
    Ok(portion.is_empty() || send(portion))
}

//! Writes a frozen memtable to the tree, on several threads if it is large.

use std::thread;

use kontiki_lsm::{Error, FlushPart, Version};
use kontiki_sync::Mutex;

use crate::storage::memtable::Memtable;

/// How many deletions ahead of the current one the disk is asked for the deleted rows.
const DELETIONS_AHEAD: usize = 256;

/// Writes the rows of all parts on top of `saved`, on at most this many threads including the caller's.
pub fn write_parts(rows: &Memtable, saved: &Version, parts: &mut [FlushPart], threads: usize) -> Result<(), Error> {
    let threads = threads.min(parts.len());
    let queue = Mutex::new(parts.iter_mut());
    let work = || loop {
        let Some(part) = queue.lock().next() else { return Ok(()) };
        write_part(rows, saved, part)?;
    };
    if threads <= 1 {
        return work();
    }
    thread::scope(|scope| {
        // If a thread cannot be started, the others do its work.
        let spawn = |_| thread::Builder::new().name("kontiki-flush".to_owned()).spawn_scoped(scope, work).ok();
        let helpers: Vec<_> = (1..threads).filter_map(spawn).collect();
        let mut outcome = work();
        for helper in helpers {
            let other = helper.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
            // A full disk must not hide an error that has to stop the store.
            if other.is_err() && matches!(outcome, Ok(()) | Err(Error::Full { .. })) {
                outcome = other;
            }
        }
        outcome
    })
}

/// The tree looks up the row of every deletion. Those rows are old and rarely cached, and fetching them one at a time would
/// take longer than it takes to fill the next memtable.
fn write_part(rows: &Memtable, saved: &Version, part: &mut FlushPart) -> Result<(), Error> {
    let (start, end) = part.bounds();
    let mut deleted_keys = Vec::new();
    rows.for_each_newest(&start, end.as_deref(), |key, value| {
        if value.is_none() {
            deleted_keys.push(key.to_vec());
        }
        Ok::<_, Error>(())
    })?;
    let mut unfetched = deleted_keys.into_iter();
    let mut prefetch = |count| unfetched.by_ref().take(count).for_each(|key| saved.prefetch(&key, false));
    prefetch(DELETIONS_AHEAD);
    rows.for_each_newest(&start, end.as_deref(), |key, value| {
        if value.is_none() {
            prefetch(1);
        }
        part.add(key, value)
    })?;
    part.close()
}

//! Writes a frozen memtable to the tree, on several threads if it is large.

use std::thread;

use kontiki_lsm::{Error, FlushPart};
use kontiki_sync::Mutex;

use crate::storage::memtable::Memtable;

/// Writes the rows of all parts, on at most this many threads including the caller's.
pub fn write_parts(rows: &Memtable, parts: &mut [FlushPart], threads: usize) -> Result<(), Error> {
    let threads = threads.min(parts.len());
    let queue = Mutex::new(parts.iter_mut());
    let work = || loop {
        let Some(part) = queue.lock().next() else { return Ok(()) };
        let (start, end) = part.bounds();
        rows.for_each_newest(&start, end.as_deref(), |key, value| part.add(key, value))?;
        part.close()?;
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

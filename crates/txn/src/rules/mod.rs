//! The rules of all requests.
//!
//! A transaction has the same fate at all its keys, because one thing decides it:
//!
//! - With two phases, the lock of the primary key. A commit and a rollback both remove it, and writes of one key run one after
//!   the other, so only the first succeeds (`finish.rs`, `status.rs`). The other keys follow what the primary key says.
//! - With an asynchronous commit, whether all keys get their locks. Whoever finds a key without one leaves a rollback there,
//!   which refuses a prewrite that is still on its way (`check_secondaries` in `status.rs`).
//! - With one phase, the one write that has all keys (`prewrite.rs`).

mod acquire;
mod finish;
mod garbage;
mod prewrite;
mod read;
mod status;

pub use status::COMMIT_DELAY_MS_MAX;

pub use garbage::find_garbage;
pub use read::read;

use std::collections::BTreeSet;

use crate::batch::{Batch, Stop};
use crate::reply::Reply;
use crate::request::{Bounds, Write};
use crate::snapshot::{Change, Fault, Snapshot};
use crate::versions::Entry;

/// The result of a write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    /// The reply, which may be sent once the changes are durable.
    pub reply: Reply,
    /// The changes, at most one for each row. They must take effect all at once.
    pub changes: Vec<Change>,
}

/// Decides what a request changes, and what its reply is.
///
/// No other write may use its [keys](Write::keys) from the moment of the snapshot until the changes are applied.
///
/// # Errors
/// If rows cannot be read or are damaged. A request that breaks a rule is not an error: its reply is
/// [`Reply::Refused`].
pub fn write(rows: &dyn Snapshot, write: &Write, bounds: Bounds) -> Result<Outcome, Fault> {
    let mut batch = Batch::default();
    match decide(rows, &mut batch, write, bounds) {
        Ok(reply) => {
            let changes = batch.into_changes();
            debug_assert!(changes_only_own_keys(write, &changes), "the caller protects only the keys of the write");
            Ok(Outcome { reply, changes })
        }
        Err(Stop::Refused(errors)) => Ok(Outcome { reply: Reply::Refused(errors), changes: Vec::new() }),
        Err(Stop::Fault(fault)) => Err(fault),
    }
}

fn changes_only_own_keys(write: &Write, changes: &[Change]) -> bool {
    let keys: BTreeSet<&[u8]> = write.keys().into_iter().map(|key| &key[..]).collect();
    changes.iter().all(|change| crate::key::decode(&change.key).is_some_and(|(key, _)| keys.contains(&key[..])))
}

fn decide(rows: &dyn Snapshot, batch: &mut Batch, write: &Write, bounds: Bounds) -> Result<Reply, Stop> {
    let entry = |key| Entry::new(rows, key);
    let done = match write {
        Write::Prewrite(request) => return prewrite::prewrite(rows, batch, request, bounds),
        Write::Acquire(request) => return acquire::acquire(rows, batch, request, bounds.safe_point),
        Write::Heartbeat { primary, start, ttl } => return status::heartbeat(batch, &entry(primary), *start, *ttl),
        Write::CheckStatus(request) => {
            return status::check(batch, &entry(&request.primary), request).map(Reply::Status);
        }
        Write::CheckSecondaries { keys, start } => {
            return Ok(Reply::Secondaries(status::check_secondaries(rows, batch, keys, *start)?));
        }
        Write::Commit { keys, start, commit } => {
            keys.iter().try_for_each(|key| finish::commit(batch, &entry(key), *start, *commit, bounds.safe_point))
        }
        Write::Rollback { keys, start } => {
            keys.iter().try_for_each(|key| finish::roll_back(batch, &entry(key), *start))
        }
        Write::Cleanup { key, start, now } => finish::clean_up(batch, &entry(key), *start, *now),
        Write::Release { keys, start, for_update } => {
            keys.iter().try_for_each(|key| acquire::release(batch, &entry(key), *start, *for_update))
        }
        Write::Resolve { keys, fates } => {
            let fates = fates.iter().copied().collect();
            keys.iter().try_for_each(|key| finish::resolve(batch, &entry(key), &fates))
        }
        Write::CollectGarbage { keys } => {
            keys.iter().try_for_each(|key| Ok(garbage::collect(batch, &entry(key), bounds.safe_point)?))
        }
    };
    done.map(|()| Reply::Done)
}

//! Keeps a transaction alive, and lets others find out what has become of it.

use bytes::Bytes;

use crate::batch::{Batch, Stop};
use crate::record::Lock;
use crate::reply::{KeyError, Kind, Reply, Secondaries, Status};
use crate::request::CheckStatus;
use crate::snapshot::{Fault, Snapshot};
use crate::timestamp::Timestamp;
use crate::versions::{Entry, Fate};

pub(super) fn heartbeat(batch: &mut Batch, entry: &Entry<'_>, start: Timestamp, ttl: u64) -> Result<Reply, Stop> {
    let mut lock = entry.lock_of(start)?.ok_or_else(|| KeyError::NotFound { primary: entry.key.clone(), start })?;
    if lock.ttl < ttl {
        lock.ttl = ttl;
        batch.lock(entry, &lock);
    }
    Ok(Reply::Ttl(lock.ttl))
}

pub(super) fn check(batch: &mut Batch, entry: &Entry<'_>, request: &CheckStatus) -> Result<Status, Stop> {
    let Some(lock) = entry.lock_of(request.start)? else { return check_without_lock(batch, entry, request) };
    let pessimistic = lock.kind == Kind::Pessimistic;
    if request.verify_primary && lock.primary != entry.key {
        if !pessimistic || request.met_pessimistic {
            return Err(KeyError::NotPrimary(lock.info(&entry.key)).into());
        }
        // A prewritten lock names this key, so the pessimistic lock is from before the primary key was chosen anew.
        batch.unlock(entry);
        return check_without_lock(batch, entry, request);
    }
    let expired = lock.start.has_expired(lock.ttl, request.now);
    // Earlier releases let a late request lock the key again after the transaction had ended.
    if (pessimistic || expired)
        && let Some(fate) = entry.fate(request.start)?
    {
        match fate {
            Fate::Committed(_) => batch.unlock(entry),
            Fate::RolledBack => batch.roll_back_lock(entry, &lock)?,
        }
        return Ok(status_of(fate));
    }
    // Only all keys together show whether an asynchronous commit has happened.
    if lock.secondaries.is_some() && !request.force_two_phases {
        return Ok(Status::Locked { lock: lock.info(&entry.key), pushed: false });
    }
    if !expired {
        Ok(push(batch, entry, lock, request))
    } else if pessimistic && request.met_pessimistic {
        batch.unlock(entry);
        Ok(Status::ExpiredPessimistic)
    } else {
        batch.roll_back_lock(entry, &lock)?;
        Ok(Status::Expired)
    }
}

/// A client sends its commit within this many milliseconds after it got the timestamp.
pub const COMMIT_DELAY_MS_MAX: u64 = 10_000;

fn end_of_millisecond(at: Timestamp) -> Timestamp {
    Timestamp(at.0 | ((1 << Timestamp::LOGICAL_BITS) - 1))
}

/// False for a client that has set no lower bound. It could not handle the refusal of its commit, so its transaction gives way only
/// to readers that are [`COMMIT_DELAY_MS_MAX`] old. The bound that it then gets is the end of a millisecond, which shows its origin.
fn expects_push(lock: &Lock) -> bool {
    lock.min_commit != Timestamp::ZERO && lock.min_commit != end_of_millisecond(lock.min_commit)
}

/// Makes a living transaction commit after the reader, so that the reader does not have to wait.
fn push(batch: &mut Batch, entry: &Entry<'_>, mut lock: Lock, request: &CheckStatus) -> Status {
    let reader = request.reader;
    if reader != Timestamp::MAX && reader >= lock.start && lock.min_commit <= reader {
        if expects_push(&lock) {
            lock.min_commit = reader.next().max(request.now);
            batch.lock(entry, &lock);
        } else if reader.physical().saturating_add(COMMIT_DELAY_MS_MAX) <= request.now.physical() {
            lock.min_commit = end_of_millisecond(reader.next());
            batch.lock(entry, &lock);
        }
    }
    // A reader of the latest value only needs to know that the transaction has not committed yet.
    let pushed = reader == Timestamp::MAX || (reader != Timestamp::ZERO && lock.min_commit > reader);
    Status::Locked { lock: lock.info(&entry.key), pushed }
}

fn check_without_lock(batch: &mut Batch, entry: &Entry<'_>, request: &CheckStatus) -> Result<Status, Stop> {
    match entry.fate(request.start)? {
        Some(fate) => Ok(status_of(fate)),
        None if !request.rollback_if_missing => {
            Err(KeyError::NotFound { primary: entry.key.clone(), start: request.start }.into())
        }
        None if request.met_pessimistic => Ok(Status::MissingPessimistic),
        None => {
            batch.roll_back(entry, request.start, true)?;
            Ok(Status::Missing)
        }
    }
}

fn status_of(fate: Fate) -> Status {
    match fate {
        Fate::Committed(commit) => Status::Committed(commit),
        Fate::RolledBack => Status::RolledBack,
    }
}

pub(super) fn check_secondaries(
    rows: &dyn Snapshot,
    batch: &mut Batch,
    keys: &[Bytes],
    start: Timestamp,
) -> Result<Secondaries, Fault> {
    let mut locks = Vec::with_capacity(keys.len());
    for key in keys {
        let entry = Entry::new(rows, key);
        // This comes before the lock, which could be from a late request and suggest another timestamp for the commit.
        if let Some(Fate::Committed(commit)) = entry.fate(start)? {
            return Ok(Secondaries::Committed(commit));
        }
        match entry.lock_of(start)? {
            Some(lock) if lock.kind != Kind::Pessimistic => {
                locks.push(lock.info(key));
                continue;
            }
            Some(_) => batch.unlock(&entry),
            None => {}
        }
        // This rollback decides the whole transaction, so it is protected.
        batch.roll_back(&entry, start, true)?;
        return Ok(Secondaries::RolledBack);
    }
    Ok(Secondaries::Locked(locks))
}

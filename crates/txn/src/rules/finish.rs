//! Ends a transaction at one key, with a commit or a rollback.

use std::collections::BTreeMap;

use crate::batch::{Batch, Stop};
use crate::record::Lock;
use crate::reply::{KeyError, Kind};
use crate::timestamp::Timestamp;
use crate::versions::{Entry, Fate};

pub(super) fn commit(
    batch: &mut Batch,
    entry: &Entry<'_>,
    start: Timestamp,
    commit: Timestamp,
    safe_point: Timestamp,
) -> Result<(), Stop> {
    check_order(start, commit)?;
    if let Some(lock) = entry.lock_of(start)? {
        return commit_lock(batch, entry, lock, commit);
    }
    match entry.fate(start)? {
        Some(Fate::Committed(_)) => Ok(()),
        // Its commit may have been collected, so the client must not conclude that it has failed.
        None if start < safe_point => Err(KeyError::TooOld { at: start, safe_point }.into()),
        Some(Fate::RolledBack) | None => Err(KeyError::LockNotFound { key: entry.key.clone(), start }.into()),
    }
}

fn check_order(start: Timestamp, commit: Timestamp) -> Result<(), Stop> {
    if commit <= start {
        let reason = format!(
            "transaction {start} cannot commit at {commit}: the commit timestamp must be later than the start timestamp"
        );
        return Err(KeyError::Invalid(reason).into());
    }
    Ok(())
}

fn commit_lock(batch: &mut Batch, entry: &Entry<'_>, lock: Lock, commit: Timestamp) -> Result<(), Stop> {
    let Lock { start, min_commit, .. } = lock;
    // Readers before `min_commit` have passed this lock, so a commit below it would change what they have read.
    if commit < min_commit {
        // Earlier releases let a late prewrite lock a committed key again, with a bound above that commit.
        if matches!(entry.fate(start)?, Some(Fate::Committed(_))) {
            batch.unlock(entry);
            return Ok(());
        }
        return Err(KeyError::CommitTooEarly { key: entry.key.clone(), start, commit, min_commit }.into());
    }
    batch.unlock(entry);
    // A pessimistic lock that was never prewritten is not part of the commit.
    if lock.kind != Kind::Pessimistic {
        batch.commit(entry, lock, commit)?;
    }
    Ok(())
}

pub(super) fn roll_back(batch: &mut Batch, entry: &Entry<'_>, start: Timestamp) -> Result<(), Stop> {
    end(batch, entry, start, entry.lock_of(start)?, false)
}

pub(super) fn clean_up(batch: &mut Batch, entry: &Entry<'_>, start: Timestamp, now: Timestamp) -> Result<(), Stop> {
    match entry.lock_of(start)? {
        Some(lock) if now != Timestamp::ZERO && !start.has_expired(lock.ttl, now) => {
            Err(KeyError::Locked(lock.info(&entry.key)).into())
        }
        lock => end(batch, entry, start, lock, true),
    }
}

fn end(batch: &mut Batch, entry: &Entry<'_>, start: Timestamp, lock: Option<Lock>, protect: bool) -> Result<(), Stop> {
    match (entry.fate(start)?, lock) {
        (Some(Fate::Committed(commit)), _) => Err(KeyError::Committed { key: entry.key.clone(), start, commit }.into()),
        (_, Some(lock)) => Ok(batch.roll_back_lock(entry, &lock)?),
        // The prewrite may still be on its way, and only a recorded rollback can refuse it.
        (_, None) => Ok(batch.roll_back(entry, start, protect)?),
    }
}

pub(super) fn resolve(
    batch: &mut Batch,
    entry: &Entry<'_>,
    fates: &BTreeMap<Timestamp, Option<Timestamp>>,
) -> Result<(), Stop> {
    let Some(lock) = entry.lock()? else { return Ok(()) };
    match fates.get(&lock.start) {
        None => {}
        Some(Some(_)) if lock.kind == Kind::Pessimistic => batch.unlock(entry),
        Some(Some(commit)) => {
            check_order(lock.start, *commit)?;
            commit_lock(batch, entry, lock, *commit)?;
        }
        // Such a lock is from a late request, too. The value belongs to the commit.
        Some(None) if matches!(entry.fate(lock.start)?, Some(Fate::Committed(_))) => batch.unlock(entry),
        Some(None) => batch.roll_back_lock(entry, &lock)?,
    }
    Ok(())
}

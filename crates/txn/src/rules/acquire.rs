//! Takes and gives up pessimistic locks.

use bytes::Bytes;

use crate::batch::{Batch, Stop};
use crate::record::{Lock, Record};
use crate::reply::{Acquired, ConflictReason, KeyError, Kind, Reply};
use crate::request::Acquire;
use crate::snapshot::Snapshot;
use crate::timestamp::Timestamp;
use crate::versions::{Entry, Fate};

pub(super) fn acquire(
    rows: &dyn Snapshot,
    batch: &mut Batch,
    request: &Acquire,
    safe_point: Timestamp,
) -> Result<Reply, Stop> {
    if request.start < safe_point {
        return Err(KeyError::TooOld { at: request.start, safe_point }.into());
    }
    if request.only_if_exists && !request.values {
        return Err(KeyError::Invalid(
            "a lock request that sets lock_only_if_exists must also set return_values".into(),
        )
        .into());
    }
    let results = request.keys.iter().map(|(key, absent)| acquire_key(batch, &Entry::new(rows, key), request, *absent));
    results.collect::<Result<_, _>>().map(Reply::Acquired)
}

fn acquire_key(batch: &mut Batch, entry: &Entry<'_>, request: &Acquire, absent: bool) -> Result<Acquired, Stop> {
    let (key, start) = (&entry.key, request.start);
    let own = match entry.lock()? {
        Some(lock) if lock.start != start => return Err(KeyError::Locked(lock.info(key)).into()),
        Some(lock) if lock.kind != Kind::Pessimistic => {
            let reason = format!("transaction {start} has already prewritten key {key:?}, so it cannot lock it again");
            return Err(KeyError::Invalid(reason).into());
        }
        own => own,
    };
    let newest = entry.newest()?;
    let unseen = newest.clone().filter(|record| record.commit > request.for_update);
    let conflict = match &own {
        // A repeated request gets the same result as the one that took the lock.
        Some(lock) => lock.for_update.filter(|at| request.force && *at > request.for_update),
        None => {
            if let Some(record) = unseen.as_ref().filter(|_| !request.force) {
                return Err(conflict_with(record, key, request));
            }
            // A copy of this request can arrive after the transaction has ended, and a forced one overlooks its commit.
            if newest.as_ref().is_some_and(|record| record.commit >= start) {
                match entry.fate(start)? {
                    Some(Fate::RolledBack) => {
                        return Err(KeyError::PessimisticLockLost { key: key.clone(), start }.into());
                    }
                    Some(Fate::Committed(commit)) => {
                        return Err(KeyError::Committed { key: key.clone(), start, commit }.into());
                    }
                    None => {}
                }
            }
            unseen.as_ref().map(|record| record.commit)
        }
    };

    let wants_value = request.values || conflict.is_some();
    let put = if wants_value || request.existence || absent {
        entry.newest_change(newest)?.filter(|record| record.kind == Kind::Put)
    } else {
        None
    };
    let exists = put.is_some();
    let skipped = request.only_if_exists && !exists && own.is_none();
    // Without a lock, the client must not rely on a version that is too new for it.
    if let Some(record) = unseen.filter(|_| conflict.is_some() && (skipped || absent && exists)) {
        return Err(conflict_with(&record, key, request));
    }
    if absent && exists {
        return Err(KeyError::Exists { key: key.clone() }.into());
    }

    let for_update = Some(conflict.unwrap_or(request.for_update));
    if !skipped && own.as_ref().is_none_or(|lock| lock.for_update < for_update) {
        let (ttl, min_commit) = own.map(|lock| (lock.ttl, lock.min_commit)).unwrap_or_default();
        let lock = Lock {
            kind: Kind::Pessimistic,
            start,
            primary: request.primary.clone(),
            ttl: ttl.max(request.ttl),
            size: 0,
            for_update,
            min_commit: min_commit.max(request.min_commit),
            secondaries: None,
            value: None,
        };
        batch.lock(entry, &lock);
    }
    let value = put.filter(|_| wants_value).map(|record| entry.value(record.start, record.value)).transpose()?;
    Ok(Acquired { exists, value: value.unwrap_or_default(), conflict })
}

fn conflict_with(record: &Record, key: &Bytes, request: &Acquire) -> Stop {
    Stop::from(KeyError::Conflict {
        key: key.clone(),
        primary: request.primary.clone(),
        start: request.start,
        other_start: record.start,
        other_commit: record.commit,
        reason: ConflictReason::PessimisticRetry,
    })
}

pub(super) fn release(
    batch: &mut Batch,
    entry: &Entry<'_>,
    start: Timestamp,
    for_update: Timestamp,
) -> Result<(), Stop> {
    if entry.lock_of(start)?.is_some_and(|lock| lock.kind == Kind::Pessimistic && lock.for_update <= Some(for_update)) {
        batch.unlock(entry);
    }
    Ok(())
}

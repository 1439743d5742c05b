//! The first phase of a commit, which for a commit in one phase is also the last.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::batch::{Batch, Stop};
use crate::record::{Lock, Record, SHORT_VALUE_MAX};
use crate::reply::{ConflictReason, KeyError, Kind, Reply};
use crate::request::{Bounds, Guard, Mutation, MutationKind, Prewrite};
use crate::snapshot::Snapshot;
use crate::timestamp::Timestamp;
use crate::versions::{Entry, Fate};

/// A key that the transaction may write.
struct Checked<'a> {
    entry: Entry<'a>,
    mutation: &'a Mutation,
    /// The lock that the transaction has already: a pessimistic one, or that of an earlier try.
    own: Option<Lock>,
}

impl Checked<'_> {
    fn earlier_try(&self) -> Option<&Lock> {
        self.own.as_ref().filter(|lock| lock.kind != Kind::Pessimistic)
    }
}

pub(super) fn prewrite(
    rows: &dyn Snapshot,
    batch: &mut Batch,
    request: &Prewrite,
    bounds: Bounds,
) -> Result<Reply, Stop> {
    let start = request.start;
    if start < bounds.safe_point {
        return Err(KeyError::TooOld { at: start, safe_point: bounds.safe_point }.into());
    }
    if start == Timestamp::MAX {
        return Err(KeyError::Invalid("a transaction that starts at the maximum timestamp is read-only".into()).into());
    }
    // Of two mutations of one key, the later one counts.
    let mutations: BTreeMap<&Bytes, &Mutation> = request.mutations.iter().map(|each| (&each.key, each)).collect();
    let (mut keys, mut locks, mut assertion) = (Vec::with_capacity(mutations.len()), Vec::new(), None);
    for (key, mutation) in mutations {
        let entry = Entry::new(rows, key);
        let errors = match check(&entry, request, mutation) {
            Ok(own) => {
                keys.push(Checked { entry, mutation, own });
                continue;
            }
            Err(Stop::Refused(errors)) => errors,
            Err(fault) => return Err(fault),
        };
        // The response to an earlier try may have been lost, and the transaction may have committed since.
        if let Some(Fate::Committed(commit)) = entry.fate(start)? {
            return Ok(Reply::Prewritten {
                min_commit: request.secondaries.is_some().then_some(commit),
                committed: request.one_phase.then_some(commit),
            });
        }
        match errors.first() {
            // The client can resolve all locks at once.
            Some(KeyError::Locked(_)) => locks.extend(errors),
            // A conflict on another key can be the reason why an assertion is wrong, so it is reported first.
            Some(KeyError::Assertion { .. }) => assertion = assertion.or(Some(errors)),
            _ => return Err(Stop::Refused(errors)),
        }
    }
    if let Some(errors) = assertion.or((!locks.is_empty()).then_some(locks)) {
        return Err(Stop::Refused(errors));
    }
    keys.retain(|key| key.mutation.kind != MutationKind::CheckAbsent);
    write(batch, request, keys, bounds.newest_read)
}

/// Checks whether the transaction may write a key, and returns the lock that it has there.
fn check(entry: &Entry<'_>, request: &Prewrite, mutation: &Mutation) -> Result<Option<Lock>, Stop> {
    let (key, start) = (&entry.key, request.start);
    let pessimistic = request.for_update.is_some();
    let needs_lock = pessimistic && mutation.guard == Guard::Lock;
    let lost = || Stop::from(KeyError::PessimisticLockLost { key: key.clone(), start });
    let invalid = |what| Stop::from(KeyError::Invalid(format!("transaction {start} {what} key {key:?}")));
    if pessimistic && mutation.kind == MutationKind::CheckAbsent {
        return Err(invalid("is pessimistic, so it must take a lock to check the absence of"));
    }

    let own = entry.lock()?;
    match own {
        Some(lock) if lock.start != start && needs_lock => return Err(lost()),
        Some(lock) if lock.start != start => {
            // Another key protects this one, so the lock is a leftover that the client can resolve at once.
            let ttl = if pessimistic { 0 } else { lock.ttl };
            return Err(KeyError::Locked(Lock { ttl, ..lock }.info(key)).into());
        }
        Some(ref lock) if lock.kind != Kind::Pessimistic => return Ok(own),
        Some(_) if !pessimistic => return Err(invalid("is optimistic, but has a pessimistic lock on")),
        Some(ref lock) if mutation.locked_at.is_some_and(|at| lock.for_update != Some(at)) => return Err(lost()),
        // A lost lock does no harm if nothing has happened to the key since the transaction began.
        None if needs_lock && entry.newest()?.is_some_and(|newest| newest.commit >= start) => return Err(lost()),
        Some(_) | None => {}
    }
    // A copy of this request can arrive after the transaction has ended. An optimistic one then has a conflict with its own
    // commit or rollback, but the others do not look that far back.
    if (pessimistic || request.skip_conflict_check) && entry.fate(start)?.is_some() {
        let (key, primary, reason) = (key.clone(), request.primary.clone(), ConflictReason::SelfRolledBack);
        // After a commit, the caller replies with that instead.
        return Err(KeyError::Conflict { key, primary, start, other_start: start, other_commit: start, reason }.into());
    }

    let looks_for_conflicts = match (pessimistic, mutation.guard) {
        (false, _) => !request.skip_conflict_check,
        (true, Guard::Lock) => false,
        (true, Guard::None) => request.is_retry,
        (true, Guard::Check) => true,
    };
    let asserted = mutation.exists.filter(|_| request.asserts);
    let must_be_absent = matches!(mutation.kind, MutationKind::Insert | MutationKind::CheckAbsent);
    if looks_for_conflicts {
        let newest = check_conflicts(entry, request, mutation.guard)?;
        if must_be_absent && entry.newest_change(newest)?.is_some_and(|record| record.kind == Kind::Put) {
            return Err(KeyError::Exists { key: key.clone() }.into());
        }
    }
    if let Some(exists) = asserted {
        let change = entry.newest_change(entry.newest()?)?;
        if exists != change.as_ref().is_some_and(|record| record.kind == Kind::Put) {
            check_conflicts(entry, request, mutation.guard)?;
            let (other_start, other_commit) = change.map(|record| (record.start, record.commit)).unwrap_or_default();
            return Err(KeyError::Assertion { key: key.clone(), start, exists, other_start, other_commit }.into());
        }
    }
    Ok(own)
}

/// Looks for versions that the transaction has not seen. Returns the newest one that it has seen.
fn check_conflicts(entry: &Entry<'_>, request: &Prewrite, guard: Guard) -> Result<Option<Record>, Stop> {
    let start = request.start;
    for record in entry.records(Timestamp::MAX) {
        let record = record?;
        let reason = match request.for_update {
            _ if record.rolls_back(start) => ConflictReason::SelfRolledBack,
            None if record.commit > start => ConflictReason::Optimistic,
            Some(_) if guard == Guard::Check && record.commit > start => ConflictReason::LazyCheck,
            Some(for_update) if record.commit > for_update => {
                if record.kind == Kind::Rollback {
                    continue;
                }
                return Err(KeyError::PessimisticLockLost { key: entry.key.clone(), start }.into());
            }
            Some(_) | None => return Ok(Some(record)),
        };
        let (key, primary) = (entry.key.clone(), request.primary.clone());
        let (other_start, other_commit) = (record.start, record.commit);
        return Err(KeyError::Conflict { key, primary, start, other_start, other_commit, reason }.into());
    }
    Ok(None)
}

/// The timestamp that the range chooses for the commit, or `None` if the transaction needs a second phase.
///
/// It is after every read that could not see the new locks, so that such a read has the same result when it is repeated. And
/// it is after `for_update`, so that the new version comes after the one that a pessimistic transaction has read.
fn choose_commit(request: &Prewrite, keys: &[Checked<'_>], newest_read: Timestamp) -> Option<Timestamp> {
    if !request.one_phase && request.secondaries.is_none() {
        return None;
    }
    let mut commit = request.min_commit.max(request.start.next());
    for key in keys {
        if let Some(lock) = key.earlier_try() {
            // Others may have acted on that lock already, so its choice stands.
            lock.secondaries.as_ref().and(request.secondaries.as_ref())?;
            commit = commit.max(lock.min_commit);
            continue;
        }
        let own = key.own.as_ref();
        let for_update = request.for_update.max(own.and_then(|lock| lock.for_update)).unwrap_or_default();
        let pushed = own.map(|lock| lock.min_commit).unwrap_or_default();
        commit = commit.max(newest_read.max(for_update).next()).max(pushed);
        if commit > request.max_commit.unwrap_or(Timestamp::MAX) || commit == Timestamp::MAX {
            return None;
        }
    }
    Some(commit)
}

fn write(batch: &mut Batch, request: &Prewrite, keys: Vec<Checked<'_>>, newest_read: Timestamp) -> Result<Reply, Stop> {
    let chosen = choose_commit(request, &keys, newest_read);
    // Others may have seen the lock of an earlier try, and must then learn the fate from the primary key.
    let committed = chosen.filter(|_| request.one_phase && keys.iter().all(|key| key.earlier_try().is_none()));
    let min_commit = chosen.filter(|_| request.secondaries.is_some());
    for Checked { entry, mutation, own } in keys.into_iter().filter(|key| key.earlier_try().is_none()) {
        debug_assert!(chosen.is_none_or(|commit| commit > newest_read), "a commit is after the reads that missed it");
        let kind = match mutation.kind {
            MutationKind::Put | MutationKind::Insert => Kind::Put,
            MutationKind::Delete => Kind::Delete,
            MutationKind::Lock | MutationKind::CheckAbsent => Kind::Lock,
        };
        let mut lock = Lock {
            kind,
            start: request.start,
            primary: request.primary.clone(),
            ttl: request.ttl,
            size: request.size,
            for_update: request.for_update,
            min_commit: min_commit.unwrap_or(request.min_commit),
            secondaries: None,
            value: (kind == Kind::Put).then(|| mutation.value.clone()),
        };
        if let Some(long) = lock.value.take_if(|value| value.len() > SHORT_VALUE_MAX) {
            batch.set_value(&entry, request.start, Some(long));
        }
        if let Some(commit) = committed {
            batch.commit(&entry, lock, commit)?;
            if own.is_some() {
                batch.unlock(&entry);
            }
            continue;
        }
        if let Some(own) = own {
            // Heartbeats and readers may have raised these.
            lock.ttl = lock.ttl.max(own.ttl);
            lock.min_commit = lock.min_commit.max(own.min_commit);
            lock.for_update = lock.for_update.max(own.for_update);
        }
        if min_commit.is_some() {
            lock.secondaries =
                if entry.key == request.primary { request.secondaries.clone() } else { Some(Vec::new()) };
        }
        batch.lock(&entry, &lock);
    }
    Ok(Reply::Prewritten { min_commit, committed })
}

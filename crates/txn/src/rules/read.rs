//! Reads of values, locks and histories.

use bytes::Bytes;

use crate::key;
use crate::record::{self, Lock, Record};
use crate::reply::{ConflictReason, KeyError, Kind, Pair, Reply, Version};
use crate::request::{Isolation, Read, View};
use crate::snapshot::{Column, Fault, Snapshot};
use crate::timestamp::Timestamp;
use crate::values::Values;
use crate::versions::{self, Entry, Walk};

/// Answers a request that changes nothing.
///
/// # Errors
/// If rows cannot be read or are damaged.
pub fn read(rows: &dyn Snapshot, read: &Read, safe_point: Timestamp) -> Result<Reply, Fault> {
    match read {
        Read::Get { view, .. } | Read::Scan { view, .. } if view.at < safe_point => {
            Ok(Reply::Refused(vec![KeyError::TooOld { at: view.at, safe_point }]))
        }
        Read::Get { keys, view } => {
            let pairs = keys.iter().filter_map(|key| get(Entry::new(rows, key), view).transpose());
            pairs.collect::<Result<_, _>>().map(Reply::Pairs)
        }
        Read::Scan { start, end, limit, reverse, keys_only, view } => {
            scan(rows, &bounds(start, end), *limit as usize, *reverse, *keys_only, view).map(Reply::Pairs)
        }
        Read::Locks { start, end, until, limit } => locks(rows, &bounds(start, end), *until, *limit as usize),
        Read::History(key) => history(&Entry::new(rows, key)),
    }
}

/// The row keys for the bounds of a span.
fn bounds(start: &[u8], end: &[u8]) -> [Vec<u8>; 2] {
    [key::encode(start), if end.is_empty() { Vec::new() } else { key::encode(end) }]
}

/// What decides the result for a key.
enum Seen {
    Nothing,
    Put { start: Timestamp, commit: Timestamp, short: Option<Bytes> },
    Obstacle(Box<KeyError>),
}

impl Seen {
    fn newer(entry: &Entry<'_>, view: &View, other_start: Timestamp, other_commit: Timestamp, primary: Bytes) -> Seen {
        let (key, start, reason) = (entry.key.clone(), view.at, ConflictReason::NewerVersion);
        Seen::Obstacle(Box::new(KeyError::Conflict { key, primary, start, other_start, other_commit, reason }))
    }

    /// A scan passes its position among the long values.
    fn into_pair(
        self,
        entry: Entry<'_>,
        keys_only: bool,
        values: Option<&mut Values<'_>>,
    ) -> Result<Option<Pair>, Fault> {
        let found = match self {
            Seen::Nothing => return Ok(None),
            Seen::Put { commit, .. } if keys_only => Ok((Bytes::new(), commit)),
            Seen::Put { start, commit, short } => match values {
                Some(values) if short.is_none() => Ok((values.get(&entry, start)?, commit)),
                Some(_) | None => Ok((entry.value(start, short)?, commit)),
            },
            Seen::Obstacle(error) => Err(error),
        };
        Ok(Some(Pair { key: entry.key, found }))
    }
}

/// What a lock means for a read. `None` if the versions decide.
fn see_lock(entry: &Entry<'_>, lock: Lock, view: &View) -> Option<Seen> {
    if !matches!(lock.kind, Kind::Put | Kind::Delete) || view.resolved.contains(&lock.start) {
        return None;
    }
    match view.isolation {
        Isolation::ReadCommitted => None,
        Isolation::CheckNewer => Some(Seen::newer(entry, view, lock.start, Timestamp::ZERO, lock.primary)),
        // A commit is after the start and not before `min_commit`, so this one will be after the read.
        Isolation::Snapshot if lock.start > view.at || lock.min_commit > view.at => None,
        // While its primary key is locked, a transaction with two phases has not committed.
        Isolation::Snapshot if view.at == Timestamp::MAX && lock.primary == entry.key && lock.secondaries.is_none() => {
            None
        }
        Isolation::Snapshot if view.committed.contains(&lock.start) => Some(match lock.kind {
            Kind::Put => Seen::Put { start: lock.start, commit: Timestamp::ZERO, short: lock.value },
            _ => Seen::Nothing,
        }),
        Isolation::Snapshot => Some(Seen::Obstacle(Box::new(KeyError::Locked(lock.info(&entry.key))))),
    }
}

/// What these versions, the newest first, mean for a read. `None` if older ones decide.
fn see_records(
    entry: &Entry<'_>,
    records: impl Iterator<Item = Result<Record, Fault>>,
    view: &View,
) -> Result<Option<Seen>, Fault> {
    for record in records {
        let Record { commit, kind, start, value, .. } = record?;
        if commit > view.at {
            if view.isolation == Isolation::CheckNewer {
                return Ok(Some(Seen::newer(entry, view, start, commit, Bytes::new())));
            }
        } else if kind == Kind::Put {
            return Ok(Some(Seen::Put { start, commit, short: value }));
        } else if kind == Kind::Delete {
            return Ok(Some(Seen::Nothing));
        }
    }
    Ok(None)
}

fn look_up(entry: &Entry<'_>, view: &View) -> Result<Seen, Fault> {
    let from = if view.isolation == Isolation::CheckNewer { Timestamp::MAX } else { view.at };
    Ok(see_records(entry, entry.records(from), view)?.unwrap_or(Seen::Nothing))
}

fn get(entry: Entry<'_>, view: &View) -> Result<Option<Pair>, Fault> {
    let seen = match entry.lock()?.and_then(|lock| see_lock(&entry, lock, view)) {
        Some(seen) => seen,
        None => look_up(&entry, view)?,
    };
    seen.into_pair(entry, false, None)
}

/// Goes through the locks and the versions side by side. A key with an obstacle counts toward the limit.
fn scan(
    rows: &dyn Snapshot,
    [start, end]: &[Vec<u8>; 2],
    limit: usize,
    reverse: bool,
    keys_only: bool,
    view: &View,
) -> Result<Vec<Pair>, Fault> {
    let mut walk = Walk::new(rows, start, end, reverse)?;
    let mut locks = versions::scan(rows, Column::Lock, start, end, reverse);
    let mut next_lock = locks.next().transpose()?;
    let mut values = Values::new(rows, start, end, reverse);
    let mut pairs = Vec::new();
    while pairs.len() < limit {
        let candidates = walk.peek()?.into_iter().chain(next_lock.as_ref().map(|(encoded, _)| encoded.clone()));
        let Some(encoded) = (if reverse { candidates.max() } else { candidates.min() }) else { break };
        let entry = Entry::of_encoded(rows, encoded)?;
        let mut seen = None;
        if let Some((encoded, content)) = next_lock.take_if(|(encoded, _)| *encoded == entry.encoded) {
            seen = see_lock(&entry, Lock::decode(&encoded, &content)?, view);
            next_lock = locks.next().transpose()?;
        }
        let complete = walk.take(&entry.encoded)?;
        if seen.is_none() {
            seen = see_records(&entry, walk.taken(), view)?;
        }
        let seen = match seen {
            Some(seen) => seen,
            None if complete => Seen::Nothing,
            None => look_up(&entry, view)?,
        };
        pairs.extend(seen.into_pair(entry, keys_only, Some(&mut values))?);
    }
    Ok(pairs)
}

fn locks(rows: &dyn Snapshot, [start, end]: &[Vec<u8>; 2], until: Timestamp, limit: usize) -> Result<Reply, Fault> {
    let mut locks = Vec::new();
    for row in versions::scan(rows, Column::Lock, start, end, false) {
        let (encoded, content) = row?;
        let lock = Lock::decode(&encoded, &content)?;
        if lock.start <= until {
            locks.push(lock.info(&record::decode_key(&encoded)?));
            if locks.len() == limit {
                break;
            }
        }
    }
    Ok(Reply::Locks(locks))
}

fn history(entry: &Entry<'_>) -> Result<Reply, Fault> {
    let versions = entry.records(Timestamp::MAX).map(|record| {
        let Record { commit, kind, start, value, .. } = record?;
        let value = if kind == Kind::Put { entry.value(start, value)? } else { Bytes::new() };
        Ok(Version { kind, start, commit, value })
    });
    Ok(Reply::History(entry.lock()?.map(|lock| lock.info(&entry.key)), versions.collect::<Result<_, Fault>>()?))
}

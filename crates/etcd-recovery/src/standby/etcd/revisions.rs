//! Turns each revision of the source into one write to etcd.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use kontiki_code_size::{ColdSort, CollectTree};
use kontiki_kv::standby::{Refusal, Replay, Revision};
use kontiki_kv::{
    Command, Compare, CompareResult, CompareTarget, DeleteRangeRequest, KeyRange, KeyValue, PutRequest, RangeRequest,
    RequestOp, TxnRequest,
};

use super::leases;
use crate::standby::error::{StandbyError, shown};
use crate::standby::pair::Pair;
use crate::standby::remote::{CallError, Changed, Remote};
use crate::standby::scope;

/// The default of etcd's `--max-txn-ops`.
const OPERATIONS_MAX: usize = 128;
/// With its default settings, etcd gives up a request after this time.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(7);

pub(in crate::standby) async fn replay<R: Remote>(pair: &Pair<R>, batch: &Replay) -> Result<(), StandbyError> {
    let etcd = &pair.standby;
    for revision in &batch.revisions {
        let puts = revision.changes.iter().filter(|change| change.version != 0 && change.lease != 0);
        for lease in puts.map(|put| put.lease).collect_set() {
            leases::ensure(pair, lease).await?;
        }
        let number = revision.revision;
        let command = command_for(etcd, revision).await.map_err(StandbyError::at_standby)?;
        pair.etcd_revision_max.set(number);
        let difference = match etcd.write(&command).await {
            Ok(Changed { revision, succeeded: true }) if revision == number => continue,
            // An earlier request for this revision has arrived after all. The caller reads etcd's revision again.
            Ok(Changed { revision, succeeded: false }) if revision >= number => return Err(Refusal::Superseded.into()),
            Err(CallError::AlreadyDone) => return Err(Refusal::Superseded.into()),
            Ok(Changed { succeeded: false, .. }) => {
                format!("etcd has a different version of key {}", shown(&revision.changes[0].key))
            }
            Ok(Changed { revision, .. }) => format!(
                "etcd stored the change as revision {revision} instead, because a client has written to etcd or one of \
                 its leases has expired"
            ),
            Err(CallError::Rejected(reason)) => return Err(StandbyError::EtcdRejects(number, reason)),
            Err(error) => {
                // The request may still be applied. Its conditions stop it only until its key has changed again.
                pair.sleep(REQUEST_TIMEOUT).await;
                return Err(StandbyError::at_standby(error));
            }
        };
        return Err(StandbyError::Diverged { revision: number, difference });
    }
    Ok(())
}

async fn command_for(etcd: &impl Remote, revision: &Revision) -> Result<Command, CallError> {
    let changes = &revision.changes;
    let compare = guard(&changes[0], revision.revision);
    let keys: BTreeSet<&Bytes> = changes.iter().map(|change| &change.key).collect_set();
    if changes.len() <= OPERATIONS_MAX && keys.len() == changes.len() {
        let success = changes.iter().map(operation).collect();
        return Ok(Command::Txn(TxnRequest { compare, success, failure: Vec::new() }));
    }
    // Only a range deletion or the end of a lease can have changed so many keys, or one key twice.
    if let Some(id) = revoked_lease(etcd, changes).await? {
        return Ok(Command::LeaseRevoke { id });
    }
    let puts: BTreeSet<&Bytes> = changes.iter().filter(|change| change.version != 0).map(|put| &put.key).collect_set();
    let count =
        async |range| Ok(etcd.range(&RangeRequest { range, count_only: true, ..RangeRequest::default() }).await?.count);
    // etcd lets a transaction delete a key that it has put only if the two operations are in different nested
    // transactions. These are the ones before the current one.
    let mut nested = Vec::new();
    let nest = |success| RequestOp::Txn(TxnRequest { success, ..TxnRequest::default() });
    let mut success = Vec::new();
    let mut later_puts = puts.clone();
    let continues_deletion =
        |one: &KeyValue, next: &KeyValue| one.version == 0 && next.version == 0 && one.key < next.key;
    for run in changes.chunk_by(continues_deletion) {
        if run[0].version == 0 {
            if run.iter().any(|it| puts.contains(&it.key) && !later_puts.contains(&it.key)) {
                nested.push(nest(std::mem::take(&mut success)));
            }
            success.extend(deletions(run, &puts, &later_puts, &count).await?.into_iter().map(delete));
        } else {
            later_puts.remove(&run[0].key);
            success.push(operation(&run[0]));
        }
    }
    if !nested.is_empty() {
        nested.push(nest(success));
        success = nested;
    }
    Ok(Command::Txn(TxnRequest { compare, success, failure: Vec::new() }))
}

/// Conditions that hold before a revision, but not after it, so that a repeated request has no effect.
fn guard(first: &KeyValue, revision: i64) -> Vec<Compare> {
    let compare = |result, target| Compare { range: single(&first.key), result, target };
    let version = match first.version {
        0 => compare(CompareResult::Greater, CompareTarget::Version(0)),
        version => compare(CompareResult::Equal, CompareTarget::Version(version - 1)),
    };
    vec![version, compare(CompareResult::Less, CompareTarget::ModRevision(revision))]
}

fn single(key: &Bytes) -> KeyRange {
    KeyRange { key: key.clone(), range_end: Bytes::new() }
}

fn delete(range: KeyRange) -> RequestOp {
    RequestOp::DeleteRange(DeleteRangeRequest { range, prev_kv: false })
}

fn operation(change: &KeyValue) -> RequestOp {
    let KeyValue { key, value, lease, version, .. } = change.clone();
    if version == 0 {
        delete(single(&key))
    } else {
        RequestOp::Put(PutRequest { key, value, lease, ..PutRequest::default() })
    }
}

/// The lease whose keys are exactly those that these changes delete.
async fn revoked_lease(etcd: &impl Remote, changes: &[KeyValue]) -> Result<Option<i64>, CallError> {
    if changes.iter().any(|change| change.version != 0) {
        return Ok(None);
    }
    let first = etcd.range(&RangeRequest { range: single(&changes[0].key), ..RangeRequest::default() }).await?;
    let Some(id) = first.kvs.first().map(|kv| kv.lease).filter(|id| *id != 0) else { return Ok(None) };
    let mut attached = etcd.lease(id, true).await?.keys;
    attached.cold_sort();
    Ok(attached.iter().eq(changes.iter().map(|change| &change.key)).then_some(id))
}

/// Few ranges that have exactly these keys, which are sorted. `puts` are the keys that the same revision puts, and
/// `later_puts` those that it puts after these deletions. `count` counts the keys before that revision.
async fn deletions(
    keys: &[KeyValue],
    puts: &BTreeSet<&Bytes>,
    later_puts: &BTreeSet<&Bytes>,
    count: &impl AsyncFn(KeyRange) -> Result<i64, CallError>,
) -> Result<Vec<KeyRange>, CallError> {
    // A transaction can put a key that it has deleted only if the range has no end, so the source has used such a range.
    let (mut keys, tail) = keys.split_at(keys.iter().position(|it| later_puts.contains(&it.key)).unwrap_or(keys.len()));
    let range_of =
        |keys: &[KeyValue]| KeyRange { key: keys[0].key.clone(), range_end: scope::after(&keys[keys.len() - 1].key) };
    let mut ranges = Vec::new();
    while !keys.is_empty() {
        // The longest run that no other key interrupts.
        let mut fits = 1;
        let mut too_many = keys.len() + 1;
        while too_many - fits > 1 {
            let middle = fits.midpoint(too_many);
            let range = range_of(&keys[..middle]);
            let has_put = puts.range::<&Bytes, _>(&range.key..&range.range_end).next().is_some();
            if !has_put && count(range).await? == middle as i64 {
                fits = middle;
            } else {
                too_many = middle;
            }
        }
        ranges.push(range_of(&keys[..fits]));
        keys = &keys[fits..];
    }
    ranges.extend(tail.first().map(|first| KeyRange { key: first.key.clone(), range_end: Bytes::from_static(&[0]) }));
    Ok(ranges)
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    /// Each character is a key. A key is put before the deletions, unless it is written in upper case. A range is shown as its first and its last key.
    fn ranges(existing: &str, deleted: &str, put: &str) -> Vec<String> {
        let key = |byte: u8| Bytes::from(vec![byte]);
        let deleted: Vec<KeyValue> =
            deleted.bytes().map(|it| KeyValue { key: key(it), ..KeyValue::default() }).collect();
        let later: Vec<Bytes> = put.bytes().filter(u8::is_ascii_uppercase).map(|it| key(it + 32)).collect();
        let put: Vec<Bytes> = put.to_lowercase().bytes().map(key).collect();
        let count = async |range: KeyRange| {
            Ok(existing.bytes().map(key).filter(|it| range.key <= it && it < &range.range_end).count() as i64)
        };
        let ranges = deletions(&deleted, &put.iter().collect(), &later.iter().collect(), &count)
            .now_or_never()
            .and_then(Result::ok);
        let shown = |range: KeyRange| format!("{}-{}", range.key.escape_ascii(), range.range_end[..1].escape_ascii());
        ranges.into_iter().flatten().map(shown).collect()
    }

    #[test]
    fn deletions_spare_the_keys_that_stay_and_those_that_the_revision_creates() {
        assert_eq!(ranges("abcdef", "abdef", ""), ["a-b", "d-f"]);
        assert_eq!(ranges("abc", "abc", "z"), ["a-c"]);
        assert_eq!(ranges("abde", "abde", "c"), ["a-b", "d-e"]);
        assert_eq!(ranges("ayz", "k", "k"), ["k-k"]);
        assert_eq!(ranges("abcde", "acde", "D"), ["a-a", "c-c", "d-\\x00"]);
    }
}

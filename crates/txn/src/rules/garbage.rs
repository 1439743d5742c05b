//! Finds and removes versions that nobody can read any more.
//!
//! Only versions before the safe point are removed. One at the safe point can be the rollback of a transaction that is
//! still allowed to prewrite.

use bytes::Bytes;

use crate::batch::Batch;
use crate::record::Record;
use crate::reply::Kind;
use crate::snapshot::{Fault, Snapshot};
use crate::timestamp::Timestamp;
use crate::versions::{Entry, Walk};

/// One request removes at most this many versions of a key.
const VERSIONS_MAX: usize = 256;
/// It removes fewer if their row keys together would be longer than this.
const KEY_BYTES_MAX: usize = 64 << 10;

fn old_records<'a>(entry: &Entry<'a>, safe_point: Timestamp) -> impl Iterator<Item = Result<Record, Fault>> + use<'a> {
    entry.records(safe_point).filter(move |record| is_old(record, safe_point))
}

fn is_old(record: &Result<Record, Fault>, safe_point: Timestamp) -> bool {
    record.as_ref().map_or(true, |record| record.commit < safe_point)
}

pub(super) fn collect(batch: &mut Batch, entry: &Entry<'_>, safe_point: Timestamp) -> Result<(), Fault> {
    let mut allowed = (KEY_BYTES_MAX / entry.encoded.len()).clamp(2, VERSIONS_MAX);
    let mut visible: Option<Record> = None;
    for record in old_records(entry, safe_point) {
        let record = record?;
        if allowed == 0 {
            return Ok(());
        } else if visible.is_none() && record.is_change() {
            // A read at the safe point still sees this one. No read is earlier, so none sees those behind it.
            visible = Some(record);
        } else {
            batch.remove(entry, &record);
            allowed -= 1;
        }
    }
    // A deletion goes last, because it hides the older values.
    if let Some(deletion) = visible.filter(|record| record.kind == Kind::Delete) {
        batch.remove(entry, &deletion);
    }
    Ok(())
}

/// True if these versions, which are before the safe point, are anything but a single put.
fn has_garbage(mut old: impl Iterator<Item = Result<Record, Fault>>) -> Result<bool, Fault> {
    Ok(old.next().transpose()?.is_some_and(|first| first.kind != Kind::Put || old.next().is_some()))
}

/// Finds keys for which [`Write::CollectGarbage`](crate::Write::CollectGarbage) would remove something.
///
/// It looks at about `rows_max` rows from the row key `from` on. It returns the keys, not encoded, and the row key to
/// continue from, which is `None` at the end. A key with very many old versions needs several requests, and is found
/// again until they are all gone.
///
/// # Errors
/// If rows cannot be read or are damaged.
pub fn find_garbage(
    rows: &dyn Snapshot,
    from: &[u8],
    safe_point: Timestamp,
    rows_max: usize,
) -> Result<(Vec<Bytes>, Option<Bytes>), Fault> {
    let mut walk = Walk::new(rows, from, &[], false)?;
    let (mut keys, mut seen) = (Vec::new(), 0);
    while let Some(encoded) = walk.peek()? {
        if seen >= rows_max.max(1) {
            return Ok((keys, Some(encoded)));
        }
        let complete = walk.take(&encoded)?;
        seen += walk.taken().len();
        let found = has_garbage(walk.taken().filter(|record| is_old(record, safe_point)))?;
        if found || !complete {
            let entry = Entry::of_encoded(rows, encoded)?;
            if found || has_garbage(old_records(&entry, safe_point))? {
                keys.push(entry.key);
            }
        }
    }
    Ok((keys, None))
}

//! Compares the rows of the replicas of a range. Checksums cannot find a row that was wrong before it was written.
//!
//! The leader proposes an entry, at which every replica keeps a view of its rows. Each works out their digest in its own time,
//! and tells the leader, who answers with those of the others. A replica that a majority contradicts is [repaired](super::repairs).

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use kontiki_txn::Fault;

use crate::api::{Column, RangeId, Row, StoreId};
use crate::command::Command;
use crate::jobs::Job;
use crate::question::{Answer, Question};
use crate::replica::{Mismatch, Replica};
use crate::serve::core::Core;
use crate::storage::RangeRows;
use crate::storage::meta::Kind;

/// A store begins a comparison after at least and at most so many reports.
const PAUSE_REPORTS: (u32, u32) = (2, 60);
/// So many reports are waited for the digests of the others.
const WAIT_REPORTS: u32 = 10;
/// A checkpoint can come between two such parts.
const PART_BYTES: usize = 1 << 20;

/// Goes through the ranges that this store leads, in the time in which the scrub reads everything once.
pub async fn propose(core: Arc<Core>) {
    let (engine, interval, mut last) = (core.settings.engine, core.settings.report_interval, RangeId::PLACEMENT);
    if engine.scrub_cpu_permille == 0 {
        return std::future::pending().await;
    }
    loop {
        core.jobs.round(Job::DigestProposals);
        let is_shared = |replica: &Arc<Replica>| {
            replica.state().led_by(core.id()).is_some_and(|record| !record.other_voters(core.id()).is_empty())
        };
        let count = core.ranges().iter().filter(|replica| is_shared(replica)).count() as u32;
        core.pause((engine.scrub_round / count.max(1)).clamp(interval * PAUSE_REPORTS.0, interval * PAUSE_REPORTS.1))
            .await;
        let led: Vec<_> = core.ranges().into_iter().filter(is_shared).collect();
        let Some(next) = led.iter().find(|replica| replica.id > last).or(led.first()) else { continue };
        last = next.id;
        if let Some(context) = core.own_context(next)
            && let Err(error) = core.propose(&context, &Command::Expire { keys: Vec::new(), now: 0 }, None).await
        {
            tracing::debug!(range = last.0, %error, "cannot run the replica consistency check");
        }
    }
}

pub async fn compare(core: Arc<Core>) {
    loop {
        core.jobs.idle_until(Job::Digests, core.undigested.bell.notified()).await;
        let replicas: Vec<_> = core.undigested.take().into_iter().filter_map(|id| core.replica(id)).collect();
        futures_util::future::join_all(replicas.iter().map(|replica| compare_one(&core, replica))).await;
    }
}

async fn compare_one(core: &Core, replica: &Replica) -> Option<()> {
    let (index, rows) = replica.state().to_digest.take()?;
    let (store, digest) = (core.id(), digest(core, rows).await?);
    let voters = replica.state().record.as_ref()?.descriptor(replica.id).voters;
    let (until, mut pause) = (core.now() + core.settings.report_interval * WAIT_REPORTS, core.settings.engine.tick);
    let digests = loop {
        let answer = core.ask(replica, &Question::Digest { store, index, digest }, core.deadline()).await?;
        let Answer::Digests(mut digests) = answer else { return None };
        digests.retain(|(store, _)| voters.contains(store));
        if digests.len() == voters.len() || has_majority(&digests, digest, voters.len()) || core.now() >= until {
            break digests;
        }
        core.pause(pause).await;
        pause = (2 * pause).min(core.settings.report_interval);
    };
    let mismatch = judge(&digests, digest, voters.len())?;
    core.counts.comparisons.fetch_add(1, Relaxed);
    let has_changed = record(core, replica, mismatch);
    if let Some(mismatch) = mismatch {
        core.counts.mismatches.fetch_add(1, Relaxed);
        tracing::error!(
            range = replica.id.0,
            index,
            ?mismatch,
            ?digests,
            "consistency check failed: this replica's data differs from other replicas"
        );
        core.found_corruption.notify_one();
    }
    if has_changed {
        core.save_now().await.ok()?; // otherwise the next checkpoint has it
    }
    Some(())
}

/// Keeps the result with the replica, because the next comparison after a restart may be hours away. Returns whether it changed.
fn record(core: &Core, replica: &Replica, mismatch: Option<Mismatch>) -> bool {
    let mut state = replica.state();
    let mismatch = mismatch.filter(|_| state.record.is_some());
    let has_changed = std::mem::replace(&mut state.mismatch, mismatch).is_some() != mismatch.is_some();
    if has_changed {
        core.storage.writer().set(Kind::Mismatch.of(replica.id), mismatch.map(|_| Bytes::new()));
    }
    has_changed
}

fn has_majority(digests: &[(StoreId, u64)], digest: u64, voters: usize) -> bool {
    2 * digests.iter().filter(|(_, other)| *other == digest).count() > voters
}

/// What is wrong with a replica that has this digest, if anything. `None` if too few have reported to tell.
fn judge(digests: &[(StoreId, u64)], own: u64, voters: usize) -> Option<Option<Mismatch>> {
    match digests.iter().map(|(_, digest)| *digest).find(|digest| has_majority(digests, *digest, voters)) {
        Some(right) => Some((right != own).then_some(Mismatch::Outvoted)),
        None => digests.iter().any(|(_, other)| *other != own).then_some(Some(Mismatch::Undecided)),
    }
}

/// The number of rows in the high half, and their CRC-32C in the low one. `None` if they cannot be read.
async fn digest(core: &Core, rows: RangeRows) -> Option<u64> {
    let (mut sums, mut after) = ((0, 0), None);
    loop {
        let rows = rows.clone();
        let part = core.in_background(move |_| Ok(add_part(&rows, after.as_ref(), sums))).await?;
        (sums, after) = part.map_err(|fault| core.fail(fault)).ok()?;
        if after.is_none() {
            return Some(u64::from(sums.0) << 32 | u64::from(sums.1));
        }
    }
}

type Position = (Column, Bytes);

/// Adds the rows after a position, and returns the last of them.
fn add_part(
    rows: &RangeRows,
    after: Option<&Position>,
    sums: (u32, u32),
) -> Result<((u32, u32), Option<Position>), Fault> {
    let (page, (mut count, mut crc)) = (rows.page(after, PART_BYTES)?, sums);
    for Row { column, key, value } in &page {
        let head = [*column as u32, key.len() as u32, value.len() as u32].map(u32::to_le_bytes);
        crc = [head.as_flattened(), key, value].into_iter().fold(crc, crc32c::crc32c_append);
        count = count.wrapping_add(1);
    }
    Ok(((count, crc), page.last().map(|row| (row.column, row.key.clone()))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_majority_can_call_a_replica_wrong() {
        let judge = |digests: &[u64], voters| {
            let named: Vec<_> = (1..).map(StoreId).zip(digests.iter().copied()).collect();
            judge(&named, digests[0], voters)
        };
        assert_eq!(judge(&[7], 3), None);
        assert_eq!(judge(&[7, 7, 8], 3), Some(None));
        assert_eq!(judge(&[8, 7, 7], 3), Some(Some(Mismatch::Outvoted)));
        assert_eq!(judge(&[8, 7], 3), Some(Some(Mismatch::Undecided)));
        assert_eq!(judge(&[8, 7, 7], 5), Some(Some(Mismatch::Undecided)));
    }
}

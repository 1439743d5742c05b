//! Begins splits and merges, and measures ranges for them.

use std::time::Duration;

use bytes::Bytes;
use kontiki_code_size::ColdSort;
use kontiki_txn::key;

use crate::api::{Column, Error, KEY_BYTES_MAX, RangeId, RangeInfo, Response};
use crate::command::Command;
use crate::machine::apply::ROW_OVERHEAD;
use crate::raw_value;
use crate::serve::bounds::encoded_bound;
use crate::serve::budget::Budgeted;
use crate::serve::core::Core;
use crate::serve::routing::RequestContext;

/// A larger range is not merged, because all its rows are in one entry.
pub const MERGE_BYTES_MAX: u64 = 8 << 20;
/// Limit for the new ranges of one split.
const PARTS_MAX: usize = 10_000;
/// A measurement pauses after so many bytes.
const PAGE_BYTES: usize = 256 << 10;
/// A range of the usual size has so many possible bounds.
const SAMPLES: u64 = 256;

/// What a range contains.
pub struct Measurement {
    pub bytes: u64,
    /// The part of them that is in raw keys of API version 1.
    pub plain_bytes: u64,
    /// Possible bounds in order, each with the bytes for which it stands.
    samples: Vec<(Bytes, u64)>,
}

impl Measurement {
    /// Bounds that divide the range into parts of about this size.
    pub fn bounds(&self, part_bytes: u64) -> Vec<Bytes> {
        let parts = (self.bytes / part_bytes.max(1)).clamp(2, SAMPLES);
        let (mut bounds, mut before) = (Vec::new(), 0);
        for (key, bytes) in &self.samples {
            if before * parts >= self.bytes * (bounds.len() as u64 + 1) {
                bounds.push(key.clone());
            }
            before += bytes;
        }
        bounds
    }
}

/// A bound at or before a key that does not separate the versions of a transaction's key.
fn bound(key: &Bytes) -> Bytes {
    key::decode(key).map_or_else(|| key.clone(), |(_, rest)| key.slice(..key.len() - rest.len()))
}

impl Core {
    /// Reads a whole range, deletes the raw values that have expired, and records its size.
    pub async fn measure(&self, context: &RequestContext) -> Result<Measurement, Error> {
        let (rows, at) = self.rows(context, |record| record.usage.written)?;
        let (now, step) = (self.second_of_expiry().unwrap_or(0), self.settings.range_bytes / SAMPLES);
        let (mut found, mut after, mut expires) =
            (Measurement { bytes: 0, plain_bytes: 0, samples: Vec::new() }, None::<(Column, Bytes)>, None);
        loop {
            let read = move |source: &Budgeted| source.rows.page(after.as_ref(), PAGE_BYTES);
            let page = self.read_from_disk(Budgeted::new(rows.clone()), self.deadline(), read).await?;
            let mut expired = Vec::new();
            for row in &page {
                let expiry =
                    matches!(row.column, Column::Plain | Column::Encoded).then(|| raw_value::expiry(&row.value));
                if expiry.flatten().is_some_and(|second| second <= now) {
                    expired.push((row.column, row.key.clone()));
                    continue;
                }
                expires = expires.into_iter().chain(expiry.flatten()).min();
                let bytes = (row.key.len() + row.value.len()) as u64 + ROW_OVERHEAD;
                found.bytes += bytes;
                found.plain_bytes += if row.column == Column::Plain { bytes } else { 0 };
                match found.samples.last_mut().filter(|(key, bytes)| *bytes < step && *key <= row.key) {
                    Some((_, sum)) => *sum += bytes,
                    None => found.samples.push((bound(&row.key), bytes)),
                }
            }
            if !expired.is_empty() {
                self.counts.collected.fetch_add(expired.len() as u64, std::sync::atomic::Ordering::Relaxed);
                self.propose(&self.renewed(context), &Command::Expire { keys: expired, now }, None).await?;
            }
            let is_full = page.iter().map(|row| row.key.len() + row.value.len()).sum::<usize>() >= PAGE_BYTES;
            let Some(last) = page.last().filter(|_| is_full) else { break };
            after = Some((last.column, last.key.clone()));
            self.pause(Duration::from_micros(100)).await;
        }
        if self.needs_encoded_bounds(context)? {
            found.samples.iter_mut().for_each(|(key, _)| *key = encoded_bound(std::mem::take(key)));
        }
        found.samples.cold_sort();
        // No bound comes between the samples of one key.
        found.samples.dedup_by(|(key, bytes), (kept, sum)| {
            *sum += if key == kept { *bytes } else { 0 };
            key == kept
        });
        self.propose(&self.renewed(context), &Command::Measured { bytes: found.bytes, at, expires }, None).await?;
        Ok(found)
    }

    /// The same context with new time, for a step of long work.
    pub fn renewed(&self, context: &RequestContext) -> RequestContext {
        RequestContext {
            replica: context.replica.clone(),
            span: context.span.clone(),
            deadline: self.deadline(),
            ..*context
        }
    }

    /// Splits a range, and returns all its parts.
    pub async fn split(&self, context: &RequestContext, keys: Vec<Bytes>) -> Result<Vec<RangeInfo>, Error> {
        if keys.len() > PARTS_MAX || keys.iter().any(|key| key.len() > 2 * KEY_BYTES_MAX) {
            return Err(Error::Invalid(format!(
                "a split accepts at most {PARTS_MAX} keys of up to {KEY_BYTES_MAX} bytes each"
            )));
        }
        if let Some(key) = keys.iter().find(|key| !context.span.contains(key)) {
            context.check_key(&key.slice(..key.len().min(KEY_BYTES_MAX)), key)?;
        }
        let mut keys: Vec<Bytes> = keys.iter().map(bound).filter(|key| *key > context.span.start).collect();
        keys.cold_sort();
        keys.dedup();
        if keys.is_empty() {
            let descriptor = self.rows(context, |record| record.descriptor(context.replica.id))?.1;
            return Ok(vec![RangeInfo { descriptor, leader: Some(self.id()), ..RangeInfo::default() }]);
        }
        loop {
            // After a crash, the ID of a range shows which entry has made it. So no two entries may have the same one.
            let ids = self.new_ids(keys.len() as u64, context.deadline).await?.map(RangeId);
            match self.propose(context, &Command::Split(keys.iter().cloned().zip(ids).collect()), None).await {
                Ok(Response::Ranges(parts)) => return Ok(parts),
                Ok(other) => unreachable!("a split has the response {other:?}"),
                Err(Error::Busy) if self.now() < context.deadline => self.pause(self.settings.engine.tick).await,
                Err(error) => return Err(error),
            }
        }
    }

    /// Splits a range, and waits a moment until placement knows the parts, because the caller will probably look for them.
    pub(super) async fn split_and_report(&self, context: &RequestContext, keys: Vec<Bytes>) -> Result<Response, Error> {
        let parts = self.split(context, keys).await?;
        let is_known = |part: &RangeInfo| {
            let (table, new) = (self.table(), &part.descriptor);
            table.ranges.at(&new.span.start).is_some_and(|known| known.descriptor.epoch.version >= new.epoch.version)
        };
        let until = self.now() + self.settings.election_timeout();
        self.wait_for(&self.table_changed, until, || parts.iter().rev().all(is_known).then_some(())).await;
        Ok(Response::Ranges(parts))
    }

    /// Freezes a range that has at most so many bytes. The stores then merge it into the one before.
    pub async fn merge(&self, context: &RequestContext, bytes_max: u64) -> Result<Response, Error> {
        let id = context.replica.id;
        if context.span.start.is_empty() {
            return Err(Error::Invalid(format!(
                "range {id} is the first range, so there is no preceding range to merge it into: merge the next range \
                 instead"
            )));
        }
        // The merged range would take the later safe point, also for the keyspace that keeps its versions longer.
        if self.policy().is_bound(&context.span.start) {
            return Err(Error::Invalid(format!(
                "cannot merge range {id}: it starts at the boundary of a keyspace that has its own limits, \
                 permissions, service safe point or GC safe point"
            )));
        }
        let leader = self.table().ranges.before(&context.span.start).and_then(|before| before.leader);
        if !leader.is_some_and(|leader| self.is_up(leader)) {
            return Err(Error::Unavailable(format!(
                "the range before range {id} currently has no leader: try again later"
            )));
        }
        let usage = self.rows(context, |record| record.usage)?.1;
        if usage.is_guess || usage.bytes_max() > bytes_max / 2 {
            let bytes = self.measure(context).await?.bytes;
            if bytes > bytes_max {
                return Err(Error::Invalid(format!(
                    "range {id} holds {bytes} bytes, but only ranges of up to {bytes_max} bytes can be merged: split \
                     it, and merge the parts one at a time"
                )));
            }
        }
        self.propose(&self.renewed(context), &Command::Freeze(bytes_max), None).await
    }
}

//! Snapshots of a range: the parts that are sent, and the area that receives them.
//!
//! The last step of receiving writes the replica's new record beside the rows, durably. So installing a snapshot only
//! changes memory, and never makes the engine wait for the file. After a crash the start installs it again.

use std::sync::Arc;

use bytes::Bytes;
use kontiki_engine::{MachineError, SnapshotSource};
use kontiki_raft::{LogPosition, SnapshotMeta};
use kontiki_sync::Mutex;
use kontiki_txn::Fault;
use serde::{Deserialize, Serialize};

use crate::api::{Column, RangeId, Row};
use crate::codec::{decode, encode, encode_after};
use crate::record::{Bounds, Record, Usage};
use crate::replica::Replica;
use crate::shared::StoreContext;
use crate::storage::{Area, Layout, RangeRows, Writer, meta, row_key};

/// The content of a part. Before it are a checksum and the number of the part.
#[derive(Serialize, Deserialize)]
enum Part {
    Head { range: RangeId, index: u64, bounds: Bounds, usage: Usage },
    Rows(Vec<Row>),
    End,
}

/// The row of an area that has received a whole snapshot. Until then the row is empty.
#[derive(Serialize, Deserialize)]
pub struct Staged {
    pub range: RangeId,
    pub incarnation: u64,
    /// The two rows of the record.
    pub record: (Bytes, Bytes),
}

/// Replaces the state of a replica with the snapshot in an area.
pub fn replace(writer: &mut Writer<'_>, id: RangeId, area: Area, former: Option<&Record>, record: &Record) {
    if let Some(former) = former {
        former.discard(id, writer);
    }
    record.save(id, writer);
    writer.set(meta::staged(area), None);
}

/// Gives up the snapshot in an area.
pub fn abandon(writer: &mut Writer<'_>, area: Area) {
    writer.set(meta::staged(area), None);
    writer.discard([area.all()]);
}

/// A snapshot that is being sent.
pub struct Source {
    shared: Arc<StoreContext>,
    id: RangeId,
    head: Option<Part>,
    /// `None` after the last part.
    rows: Option<RangeRows>,
    after: Option<(Column, Bytes)>,
    sent: u64,
}

impl Source {
    pub fn new(shared: &Arc<StoreContext>, id: RangeId, record: &Record) -> Source {
        let head =
            Part::Head { range: id, index: record.applied.index.0, bounds: record.bounds.clone(), usage: record.usage };
        let rows = Some(record.rows(shared.storage.view()));
        Source { shared: Arc::clone(shared), id, head: Some(head), rows, after: None, sent: 0 }
    }

    fn next(&mut self, bytes: usize) -> Result<Option<Part>, Fault> {
        let (None, Some(rows)) = (&self.head, &self.rows) else { return Ok(self.head.take()) };
        let page = rows.page(self.after.as_ref(), bytes)?;
        let Some(last) = page.last() else {
            self.rows = None;
            return Ok(Some(Part::End));
        };
        self.after = Some((last.column, last.key.clone()));
        Ok(Some(Part::Rows(page)))
    }
}

impl SnapshotSource for Source {
    fn next_rows(&mut self, bytes_max: usize) -> Result<Option<Bytes>, MachineError> {
        // Without its end, the receiver gives the snapshot up. The store decides by itself what becomes of a damaged replica.
        let next = self.next(bytes_max).unwrap_or_else(|fault| {
            tracing::debug!(range = self.id.0, error = %self.shared.fail(fault), "cannot read a snapshot");
            self.rows = None;
            None
        });
        Ok(next.map(|part| {
            let mut bytes = Vec::from(encode_after(vec![0; 4], &(self.sent, part)));
            let checksum = crc32c::crc32c(&bytes[4..]);
            bytes[..4].copy_from_slice(&checksum.to_le_bytes());
            self.sent += 1;
            bytes.into()
        }))
    }

    fn reads_in_background(&self) -> bool {
        true
    }
}

/// A snapshot that is being received. Unless it is installed, its rows become garbage when this is dropped.
pub struct Staging {
    shared: Arc<StoreContext>,
    replica: Arc<Replica>,
    meta: SnapshotMeta,
    area: Area,
    progress: Mutex<Progress>,
}

#[derive(Default)]
struct Progress {
    parts: u64,
    record: Option<Record>,
    buffer: Vec<(Vec<u8>, Bytes)>,
    buffered: usize,
    has_end: bool,
    /// True if rows were refused, or have found no space.
    has_gap: bool,
    /// True while the disk has rows that belong to no replica.
    is_written: bool,
    is_whole: bool,
}

impl Staging {
    pub fn new(shared: &Arc<StoreContext>, replica: &Arc<Replica>, meta: SnapshotMeta) -> Result<Staging, Fault> {
        let area = shared.storage.new_area()?;
        Ok(Staging { shared: Arc::clone(shared), replica: Arc::clone(replica), meta, area, progress: Mutex::default() })
    }

    pub fn position(&self) -> LogPosition {
        self.meta.position
    }

    /// Takes a part. False if it is damaged or not the next one, or if the disk is full.
    pub fn take(&self, bytes: &[u8]) -> Result<bool, Fault> {
        let mut progress = self.progress.lock();
        let checked = bytes.split_first_chunk().filter(|(sum, rest)| u32::from_le_bytes(**sum) == crc32c::crc32c(rest));
        let part = checked.and_then(|(_, rest)| decode::<(u64, Part)>(rest, "a snapshot chunk").ok());
        let Some((_, part)) = part.filter(|(number, _)| *number == progress.parts) else { return Ok(false) };
        progress.parts += 1;
        match part {
            Part::Head { range, index, bounds, usage }
                if (range, index) == (self.replica.id, self.position().index.0) =>
            {
                let (configuration, layout) = (Arc::clone(&self.meta.configuration), Arc::new(Layout::new(self.area)));
                progress.record = Some(Record { bounds, usage, applied: self.position(), configuration, layout });
            }
            Part::Head { .. } => return Ok(false),
            Part::Rows(rows) => {
                for Row { column, key, value } in rows {
                    let key = row_key(self.area, column, &key);
                    if progress.buffer.last().is_some_and(|(last, _)| *last >= key) {
                        progress.has_gap = true;
                        return Ok(false);
                    }
                    progress.buffered += key.len() + value.len();
                    progress.buffer.push((key, value));
                }
            }
            Part::End => progress.has_end = true,
        }
        if progress.buffered >= self.shared.thresholds.snapshot_buffer_bytes {
            self.write(&mut progress, None)
        } else {
            Ok(true)
        }
    }

    /// Makes the snapshot durable. False if it is not whole, or if the disk is full.
    pub fn finish(&self) -> Result<bool, Fault> {
        // The snapshot will replace the log, from which ranges that were split off would be recovered. Installing it saves any
        // later split. It locks the replica before the progress, so this must not lock them in the other order.
        let last_split = self.replica.state().last_split;
        let mut progress = self.progress.lock();
        let Some(record) = progress.record.as_ref().filter(|_| progress.has_end && !progress.has_gap) else {
            return Ok(false);
        };
        let staged =
            Staged { range: self.replica.id, incarnation: self.replica.incarnation.0, record: record.encode() };
        progress.is_whole = self.shared.storage.save(last_split)? && self.write(&mut progress, Some(&staged))?;
        Ok(progress.is_whole)
    }

    fn write(&self, progress: &mut Progress, staged: Option<&Staged>) -> Result<bool, Fault> {
        let mut rows = std::mem::take(&mut progress.buffer);
        rows.insert(0, (meta::staged(self.area), staged.map(encode).unwrap_or_default()));
        (progress.buffered, progress.is_written) = (0, true);
        let is_written = self.shared.storage.save_apart(&rows)?;
        progress.has_gap |= !is_written; // later parts may be waiting already
        Ok(!progress.has_gap)
    }

    /// Replaces the former state, and returns the new record. `None` if the snapshot is not whole.
    pub fn install(&self, former: Option<&Record>) -> Option<Record> {
        let progress = &mut *self.progress.lock();
        let record = progress.record.take_if(|_| progress.is_whole)?;
        replace(&mut self.shared.storage.writer(), self.replica.id, self.area, former, &record);
        progress.is_written = false;
        Some(record)
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        if self.progress.lock().is_written {
            abandon(&mut self.shared.storage.writer(), self.area);
        }
    }
}

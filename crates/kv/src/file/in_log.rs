//! Finds large values in the log, so that a checkpoint need not copy them.
//!
//! The log's bytes are read and compared with the value, so the state refers only to what is really there. A segment is
//! kept only if at least half of it consists of such values.

use std::collections::BTreeMap;

use memchr::memmem;

use kontiki_code_size::CollectTree;

use crate::error::KvError;
use crate::file::base::Base;
use crate::file::value_log::{Held, KeptSegments, LogPart};
use crate::memory::memtable::Memtable;
use crate::rows::place::ChangePosition;
use crate::rows::segment::LogPointer;
use crate::rows::stored::StoredVersion;

/// Longer parts of the log are not read.
const PART_BYTES_MAX: u64 = 16 << 20;
/// A value is searched by its first bytes.
const HEAD_BYTES: usize = 32;
/// The search gives up after this many places that begin with the same bytes.
const HEADS_MAX: usize = 16;

/// Where the log has the values of a checkpoint.
#[derive(Debug, Default)]
pub(crate) struct InLog {
    /// By the place in history of their versions, in order.
    values: Vec<(ChangePosition, LogPointer)>,
    /// The segments that are kept for them, with their lengths. They are not released while this exists.
    segments: BTreeMap<u64, (Held, u64)>,
}

/// Parts of the log that have entries with large values, in order, each with the index of the first such entry.
#[derive(Debug, Default)]
pub(crate) struct Parts(Vec<(u64, LogPart)>);

impl Parts {
    /// The parts that have the large values of a layer. `part` returns the part that has an entry, or none if the entry
    /// is not durable. It is called once for each part.
    pub(crate) fn of_layer(memtable: &Memtable, part: impl Fn(u64) -> Option<LogPart>) -> Parts {
        let mut parts = Parts::default();
        for index in memtable.large_entries() {
            if parts.0.last().is_none_or(|(_, part)| part.last < index) {
                parts.0.extend(part(index).map(|part| (index, part)));
            }
        }
        parts
    }

    /// The part that has an entry.
    fn of(&self, index: u64) -> Option<LogPart> {
        let at = self.0.partition_point(|(_, part)| part.last < index);
        self.0.get(at).filter(|(first, _)| *first <= index).map(|(_, part)| *part)
    }
}

impl InLog {
    /// Searches parts of the log for the large values of a layer. Segments that have them are kept, durably.
    pub(crate) fn find(base: &Base, memtable: &Memtable, parts: &Parts) -> Result<InLog, KvError> {
        let large: Vec<(&StoredVersion, LogPart)> =
            memtable.large().filter_map(|(index, version)| Some((version, parts.of(index)?))).collect();
        let kept = base.file().kept();
        let segments = keep(base, &large);
        if segments.is_empty() {
            return Ok(InLog::default());
        }
        kept.sync()?;
        let (mut reading, mut values) = (PartReader::default(), Vec::new());
        for (version, part) in large.into_iter().filter(|(_, part)| segments.contains_key(&part.segment)) {
            if let Some((_, value)) = version.parts()?
                && let Some(logged) = reading.find(kept, part, value)
            {
                values.push((version.place, logged));
            }
        }
        Ok(InLog { values, segments })
    }

    /// Where the log has the value of the version at a place in history.
    pub(crate) fn get(&self, place: ChangePosition) -> Option<LogPointer> {
        let at = self.values.binary_search_by_key(&place, |(of, _)| *of).ok()?;
        Some(self.values[at].1)
    }

    /// The segments that are kept for these values.
    pub(crate) fn segments(&self) -> impl Iterator<Item = &u64> {
        self.segments.keys()
    }

    /// Length of a segment that is kept for these values.
    pub(crate) fn length(&self, segment: u64) -> u64 {
        self.segments.get(&segment).map_or(0, |(_, length)| *length)
    }
}

/// Keeps the segments that are worth it. If one cannot be kept, its values are copied.
fn keep(base: &Base, large: &[(&StoredVersion, LogPart)]) -> BTreeMap<u64, (Held, u64)> {
    let mut found: BTreeMap<u64, (u64, u64)> = BTreeMap::new();
    for (version, part) in large {
        found.entry(part.segment).or_insert((part.segment_bytes, 0)).1 += version.len() as u64;
    }
    let is_worth_it = |segment: &u64, length: u64, bytes: u64| 2 * bytes >= length || base.segments().contains(segment);
    let worthy = found.into_iter().filter(|(segment, (length, bytes))| is_worth_it(segment, *length, *bytes));
    let kept = base.file().kept();
    worthy.filter_map(|(segment, (length, _))| Some((segment, (kept.adopt(segment).ok()?, length)))).collect_map()
}

/// The part of the log that is being searched.
#[derive(Default)]
struct PartReader {
    part: Option<LogPart>,
    /// The first `len` bytes are the part. The buffer only grows, so that it is not filled with zeros for every part.
    bytes: Vec<u8>,
    len: usize,
    /// The position after the last value that was found: the values are in the order in which they were written.
    at: usize,
}

impl PartReader {
    /// Finds a value in a part of the log. None if it is not there, or if the part cannot be read.
    fn find(&mut self, kept: &KeptSegments, part: LogPart, value: &[u8]) -> Option<LogPointer> {
        if self.part != Some(part) {
            self.part = Some(part);
            self.at = 0;
            self.len = if part.bytes <= PART_BYTES_MAX { part.bytes as usize } else { 0 };
            self.bytes.resize(self.len.max(self.bytes.len()), 0);
            if kept.read_part(part, &mut self.bytes[..self.len]).is_err() {
                self.len = 0;
            }
        }
        let rest = &self.bytes[self.at..self.len];
        let head = &value[..value.len().min(HEAD_BYTES)];
        let start = memmem::find_iter(rest, head).take(HEADS_MAX).find(|start| rest[*start..].starts_with(value))?;
        let offset = part.offset + (self.at + start) as u64;
        self.at += start + value.len();
        let (segment, bytes, checksum) = (part.segment, value.len() as u64, crc32c::crc32c(value));
        Some(LogPointer { segment, offset, bytes, checksum })
    }
}

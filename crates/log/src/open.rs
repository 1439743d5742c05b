//! Opening a log: reads all segments, and rebuilds the state of every group from their batches.

pub(crate) mod judge;
pub(crate) mod ledger;
pub(crate) mod plan;
pub(crate) mod repair;
pub(crate) mod scan;
pub(crate) mod walk;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use kontiki_raft::GroupId;
use kontiki_world::Disk;

use crate::error::{Damage, LogError, io};
use crate::finding::Finding;
use crate::format::names::{ledger_bytes, ledger_bytes_max};
use crate::format::record::{Body, Nonsense, Record};
use crate::format::{LedgerRow, Part, SEGMENT_HEADER_BYTES};
use crate::gaps::Gap;
use crate::group::{EntryStorage, GroupLog};
use crate::log::Log;
use crate::open::ledger::Rows;
use crate::open::plan::Plan;
use crate::open::scan::{Found, Listing};
use crate::open::walk::{Batch, Next, Walk, Walked};
use crate::segments::Segment;
use crate::segments::files::SegmentFiles;
use crate::types::{Identity, Options, Recovered};

impl Log {
    /// Opens the log in `dir`, or creates one if the directory is missing or empty. Returns the log and the state of
    /// every group in it. Entries whose payloads are lost are gaps of their groups. [`Log::findings`] lists the
    /// problems that were found.
    ///
    /// # Errors
    /// `Foreign`, `OlderFormat` and `NewerFormat` if the log belongs to another member or release. `Damaged` if durable
    /// data is lost and the log cannot know what it was. In these cases nothing on disk is changed.
    pub fn open(
        disk: Arc<dyn Disk>,
        dir: &Path,
        identity: Identity,
        options: Options,
    ) -> Result<(Log, BTreeMap<GroupId, Recovered>), LogError> {
        let segment_bytes = options.segment_bytes.clamp(SEGMENT_BYTES_MIN, SEGMENT_BYTES_MAX);
        let options = Options { segment_bytes, ..options };
        disk.create_dir_all(dir).map_err(io("create", dir))?;
        let mut listing = scan::list(disk.as_ref(), dir, Some(identity))?;
        let shared = EntryStorage::new(options.cache_bytes);
        let mut log = Log::new(disk, dir.to_path_buf(), identity, options, shared);
        let plans = log.replay_needed(&mut listing, &mut |_, _| ())?;
        log.repair(&listing, plans)?;
        let recovered = log.groups.iter().map(|(group, log)| (*group, log.recovered())).collect();
        Ok((log, recovered))
    }

    /// Replays the segments that make up the log.
    ///
    /// A directory that was copied over an earlier copy of itself also has segments that the log has removed in between.
    /// They are all older than the log's own segments, which hold every vote and every entry that is not compacted. If a
    /// segment that is needed is really lost, entries are missing from the segments after it, and replay fails.
    pub(crate) fn replay_needed(
        &mut self,
        listing: &mut Listing,
        seen: &mut dyn FnMut(&Found, &Batch<'_>),
    ) -> Result<Vec<Plan>, LogError> {
        let replayed = self.replay_readable(listing, seen);
        match (replayed, listing.interruption.take()) {
            (Err(LogError::Damaged { damage: Damage::MissingEntries { .. }, .. }), Some(cause)) => Err(cause),
            (Ok(plans), Some(LogError::Damaged { file, offset, damage })) => {
                self.findings.push(Finding::Needless { file, offset, damage });
                Ok(plans)
            }
            (replayed, _) => replayed,
        }
    }

    /// Replays all segments. If the contents of a batch are unknown, the segments after it may still hold everything
    /// that is needed, because the first batch of each segment has the state of every group.
    fn replay_readable(
        &mut self,
        listing: &mut Listing,
        seen: &mut dyn FnMut(&Found, &Batch<'_>),
    ) -> Result<Vec<Plan>, LogError> {
        let refused = match self.replay(&listing.segments, seen) {
            Err(error @ LogError::Damaged { damage: Damage::Identity { .. }, .. }) => error,
            result => return result,
        };
        for start in 1..listing.segments.len() {
            self.groups.clear();
            self.findings.clear();
            self.shared = EntryStorage::new(self.options.cache_bytes);
            self.settled = 0;
            if let Ok(plans) = self.replay(&listing.segments[start..], seen) {
                listing.skip(start);
                if let LogError::Damaged { file, offset, damage } = refused {
                    self.findings.push(Finding::Needless { file, offset, damage });
                }
                return Ok(plans);
            }
        }
        Err(refused)
    }

    /// Replays these segments, oldest first, and gives each batch to `seen`. Returns the repairs that each segment
    /// needs.
    pub(crate) fn replay(
        &mut self,
        segments: &[Found],
        seen: &mut dyn FnMut(&Found, &Batch<'_>),
    ) -> Result<Vec<Plan>, LogError> {
        let Some(oldest) = segments.first() else { return Ok(Vec::new()) };
        self.shared.segments.begin_at(oldest.header.first_sequence);
        let mut plans = Vec::new();
        for position in 0..segments.len() {
            plans.push(self.replay_segment(segments, position, seen)?);
        }
        let missing = self.groups.iter().filter_map(|(group, log)| Some((*group, log.missing()?)));
        if let Some((group, Gap { first, last })) = missing.min_by_key(|(group, _)| *group) {
            let damage = Damage::MissingEntries { group, first, last };
            return Err(LogError::Damaged { file: self.dir.clone(), offset: 0, damage });
        }
        self.judge_losses();
        Ok(plans)
    }

    /// Replays the segment at `position`. Returns the repairs that it needs.
    fn replay_segment(
        &mut self,
        segments: &[Found],
        position: usize,
        seen: &mut dyn FnMut(&Found, &Batch<'_>),
    ) -> Result<Plan, LogError> {
        let (found, after) = (&segments[position], &segments[position + 1..]);
        let oldest = segments[0].header.first_sequence;
        // Only entries that can still be in the cache at the end are put into it.
        let behind = after.iter().map(|found| found.header.bytes).fold(0, u64::saturating_add);
        let keep = behind < self.options.cache_bytes;
        let next = after.first().map(|next| next.header.first_sequence);
        self.begin_found(found);
        let (mut bytes, bad_log) = found.log.read(&found.names.log, found.header.bytes);
        let ledger_max = ledger_bytes_max(found.header.bytes);
        let (ledger, bad_ledger) = found.ledger.read(&found.names.ledger, ledger_max);
        let rows = Rows::read(&ledger, &found.header);
        let mut walked = Walked { ledger: found.header.encode(Part::Ledger).to_vec(), ..Walked::default() };
        let mut at = Next { sequence: found.header.first_sequence, offset: SEGMENT_HEADER_BYTES as u64 };
        for _ in 0..READS_MAX {
            let walk = Walk { found, bytes: &bytes, rows: &rows, next, unreadable: [&bad_log, &bad_ledger] };
            at = walk.run(&mut walked, at, |batch| {
                seen(found, &batch);
                self.replay_batch(&batch, keep, batch.header.sequence == oldest)
            })?;
            if next.is_some() || !found.reread(&mut bytes, at.offset) {
                break;
            }
        }
        walked.findings.extend(walked.cut.take());
        let mut damage = rows.damage.clone();
        if next.is_none() {
            damage = unreadable(&bad_ledger).or(damage);
        }
        if let Some(segment) = self.shared.segments.current_mut() {
            // A write to a page that cannot be read in part fails, and a failed write is final. The newest ledger is
            // written again, so damage to it does not matter.
            segment.closed |= !bad_log.is_empty() || next.is_some() && !bad_ledger.is_empty();
        }
        let plan = Plan::new(found, &mut walked, &bytes, &ledger, damage, next.is_some());
        self.findings.extend(bad_log.into_iter().chain(bad_ledger));
        self.findings.append(&mut walked.findings);
        Ok(plan)
    }

    fn begin_found(&mut self, found: &Found) {
        let names = found.names.clone();
        let mut segment = Segment::new(found.header, names.log, names.ledger, 0);
        segment.short = matches!(found.log.damage, Some(Damage::MissingFile | Damage::Shortened { .. }));
        segment.closed = segment.short;
        segment.files = SegmentFiles { log: found.log.file.clone(), ledger: found.ledger.file.clone() };
        self.shared.segments.push(segment);
    }

    fn replay_batch(&mut self, batch: &Batch<'_>, keep: bool, is_oldest: bool) -> Result<(), Nonsense> {
        let mut appended = Vec::new();
        for (record, damage) in batch.records.iter().zip(&batch.damage) {
            match record {
                Record::Entries(body) => {
                    let whole = damage.is_none().then(|| &batch.bytes[body.range.clone()]);
                    self.replay_entries(body, whole, keep)?;
                    appended.push(body.group);
                }
                Record::HardState(group, hard_state) => self.group(*group).set_hard_state(*hard_state),
                Record::Compacted(group, position) => {
                    let log = self.groups.entry(*group).or_default();
                    log.compact(*position, &mut self.shared).map_err(|misfit| format!("{group}: {misfit}"))?;
                }
                Record::Reset(group, position) => {
                    self.groups.entry(*group).or_default().reset(*position, &mut self.shared);
                }
                Record::Head(group, head) if is_oldest => {
                    self.groups.insert(*group, Box::new(GroupLog::from_head(*head)));
                }
                Record::Head(group, head) => {
                    let found = self.group(*group).head();
                    if found != *head {
                        return Err(format!(
                            "the batch records the state of {group} as {head:?}, but replaying the log gives \
                             {found:?}"
                        ));
                    }
                }
            }
        }
        let row = LedgerRow::bytes_for(batch.header.head_bytes()) as u32;
        self.shared.segments.place(batch.header.length, row);
        self.shared.segments.set_checksum(batch.header.sequence, batch.checksum);
        if let Some(segment) = self.shared.segments.current_mut()
            && segment.header.first_sequence == batch.header.sequence
        {
            segment.ledger_bytes = ledger_bytes(segment.header.bytes, u64::from(row));
        }
        self.settle(batch.header.sequence, appended.into_iter());
        Ok(())
    }

    /// `whole` is the record's payloads, or `None` if they are damaged.
    fn replay_entries(&mut self, body: &Body, whole: Option<&[u8]>, keep: bool) -> Result<(), Nonsense> {
        let misfit = |misfit| format!("{}: {misfit}", body.group);
        let log = self.groups.entry(body.group).or_default();
        let shared = &mut self.shared;
        let span = body.span();
        if body.mended {
            log.replace(body.term, span, body.payload_bytes(), shared).map_err(misfit)?;
        } else {
            log.append(body.term, body.first, body.count, body.payload_bytes(), shared).map_err(misfit)?;
        }
        let sequence = shared.segments.staged_sequence();
        match whole {
            None => {
                log.lose(span, Some(sequence), sequence, &mut shared.cache);
            }
            Some(bytes) if keep && !body.mended => {
                body.entries(&Bytes::copy_from_slice(bytes), |entry| log.keep(entry, &mut shared.cache))?;
            }
            // The cache holds no repaired or lost entries, so it must begin after them.
            Some(_) => log.forget_cached(span.last, &mut shared.cache),
        }
        Ok(())
    }

    fn group(&mut self, group: GroupId) -> &mut GroupLog {
        self.groups.entry(group).or_default()
    }

    /// Marks losses of entries that were later replaced or compacted: these are not needed.
    fn judge_losses(&mut self) {
        for finding in &mut self.findings {
            if let Finding::Lost { group, first, last, needed, .. } = finding {
                let gap = self.groups.get(group).and_then(|log| log.gaps().at_or_after(*first));
                *needed = gap.is_some_and(|gap| gap.first <= *last);
            }
        }
    }
}

/// The first unreadable part of a file, as damage.
fn unreadable(findings: &[Finding]) -> Option<(u64, Damage)> {
    findings.iter().find_map(|finding| match finding {
        Finding::Unreadable { offset, error, .. } => Some((*offset, Damage::Unreadable(error.clone()))),
        _ => None,
    })
}

/// How often the end of the log is read if the result differs each time.
const READS_MAX: usize = 4;

const SEGMENT_BYTES_MIN: u64 = 4096;
const SEGMENT_BYTES_MAX: u64 = 1 << 30;

//! Writing batches, and taking note of what is durable.

use std::sync::Arc;

use kontiki_raft::planted::planted;
use kontiki_raft::{GroupId, Ticket};
use kontiki_world::entropy;

use crate::bug;
use crate::format::names::{FileKind, ledger_bytes};
use crate::format::record::Head;
use crate::format::{LedgerRow, SEGMENT_HEADER_BYTES, SegmentHeader};
use crate::group::cache::Evictable;
use crate::log::Log;
use crate::segments::Segment;
use crate::segments::files::{OpenFile, SegmentNames};
use crate::write::job::{Dead, InFlight, Target, Unremoved, WriteDone, WriteJob, Written};
use crate::write::staged::{Batch, StagedAlone};

impl Log {
    /// What is staged for the next write, if this is only entries of one group, without a vote.
    #[must_use]
    pub fn staged_alone(&self) -> Option<StagedAlone> {
        self.staged.alone()
    }

    /// Returns a job that writes everything staged. `None` if nothing is staged, while another write is running, and
    /// after a failed write. Also `None` while the disk has no space for the batch; the log tries again when
    /// [`Log::start_reserve`] has found space or has tried to.
    pub fn start_write(&mut self) -> Option<WriteJob> {
        if self.in_flight.is_some() || self.has_failed() {
            return None;
        }
        let is_full = self.is_full();
        if let Some(stalled) = self.stalled.take_if(|stalled| !is_full || stalled.is_due()) {
            return Some(self.resume(stalled));
        }
        if self.stalled.is_some() {
            return None;
        }
        self.begin_erasure();
        self.relocate_entries();
        let fits = self.fits_current();
        if (self.staged.is_empty() && !self.erasure_needs_write()) || (!fits && is_full) {
            return None;
        }
        Some(self.write_staged(!fits))
    }

    /// The job that writes everything staged: to a new segment if `fresh`, otherwise to the current one.
    fn write_staged(&mut self, fresh: bool) -> WriteJob {
        if fresh {
            let heads = self.groups.iter().map(|(group, log)| (*group, self.staged.head_before(*group, log)));
            let mut heads: Vec<(GroupId, Head)> = heads.filter(|(_, head)| *head != Head::default()).collect();
            heads.sort_unstable_by_key(|(group, _)| *group);
            self.staged.put_heads(heads.iter().map(|(group, head)| (*group, head)));
        }
        let sequence = self.shared.segments.staged_sequence();
        let (batch, touched) = self.staged.finish(sequence, std::mem::take(&mut self.buffer));
        let row = LedgerRow::bytes_for(batch.header.head_bytes()) as u32;
        let target = if fresh { self.begin_segment(sequence, batch.header.length, row) } else { self.current_target() };
        let lent = if matches!(target, Target::Fresh { spare: None, .. }) { self.lend() } else { Vec::new() };
        self.shared.segments.place(batch.header.length, row);
        let dead = self.take_dead();
        self.job(InFlight { sequence, touched }, batch, target, dead, lent)
    }

    pub(crate) fn job(
        &mut self,
        in_flight: InFlight,
        batch: Batch,
        target: Target,
        dead: Vec<Dead>,
        lent: Vec<SegmentNames>,
    ) -> WriteJob {
        self.in_flight = Some(in_flight);
        let seal = self.shared.segments.current().expect("the batch was placed in it").seal();
        let (disk, dir, failed) = (Arc::clone(&self.disk), self.dir.clone(), Arc::clone(&self.failed));
        let restores = std::mem::take(&mut self.damaged);
        let restores = restores.into_iter().filter_map(|damaged| damaged.locate(&self.shared.segments)).collect();
        WriteJob { disk, dir, batch, seal, target, dead, lent, restores, failed }
    }

    /// True if the staged batch fits into the current segment.
    pub(crate) fn fits_current(&self) -> bool {
        self.shared.segments.has_room(self.staged.padded_len() as u64, self.staged.row_len() as u64)
    }

    fn current_target(&self) -> Target {
        let segment = self.shared.segments.current().expect("there is room in a current segment");
        let [log, ledger] =
            [(&segment.files.log, &segment.path), (&segment.files.ledger, &segment.ledger_path)].map(|(file, path)| {
                let file = file.clone().expect("the write that made the segment is done");
                OpenFile { file, path: path.clone() }
            });
        Target::Current { log, offset: segment.used, ledger, row: segment.ledger_used }
    }

    fn begin_segment(&mut self, first_sequence: u64, batch: u32, row: u32) -> Target {
        let least = (SEGMENT_HEADER_BYTES as u64 + u64::from(batch)).next_multiple_of(PAGE_BYTES);
        let bytes = self.options.segment_bytes.max(least);
        let before = self.shared.segments.current().and_then(Segment::open_ledger);
        let number = self.shared.segments.current().map_or(1, |segment| segment.number() + 1);
        let salt = self.options.salt.unwrap_or_else(entropy);
        let names = SegmentNames::new(self.disk.as_ref(), &self.dir, [FileKind::Segment, FileKind::Ledger], number);
        let header = SegmentHeader { identity: self.identity, number, first_sequence, salt, bytes };
        let segment = Segment::new(header, names.log.clone(), names.ledger.clone(), u64::from(row));
        let spare = if self.is_standard(&segment) { self.spares.pop_front() } else { None };
        self.shared.segments.push(segment);
        Target::Fresh { header, names, spare, before }
    }

    /// Length of the ledger of a segment of standard size.
    pub(crate) fn standard_ledger_bytes(&self) -> u64 {
        ledger_bytes(self.options.segment_bytes, 0)
    }

    /// True if the segment has the standard size, which is also the size of spares.
    pub(crate) fn is_standard(&self, segment: &Segment) -> bool {
        segment.header.bytes == self.options.segment_bytes && segment.ledger_bytes == self.standard_ledger_bytes()
    }

    /// Segments that are dead when the new batch is durable.
    fn take_dead(&mut self) -> Vec<Dead> {
        let mut dead = std::mem::take(&mut self.unremoved);
        self.spares.extend(dead.iter().filter_map(|dead| dead.spare.clone()));
        let dead_max = if self.unknown.is_empty() { DEAD_MAX } else { usize::MAX };
        while dead.len() < dead_max {
            let Some(segment) = self.shared.segments.take_dead() else { break };
            let standard = self.is_standard(&segment) && segment.files.log.is_some() && !segment.closed;
            let keep =
                standard && self.spares.len() < self.options.spare_segments.max(usize::from(self.options.reserve));
            let kinds = [FileKind::Spare, FileKind::SpareLedger];
            let spare = keep.then(|| SegmentNames::new(self.disk.as_ref(), &self.dir, kinds, segment.number()));
            if let Some(spare) = &spare {
                self.spares.push_back(spare.clone());
                self.reserve.found();
            }
            dead.push(Dead { names: SegmentNames { log: segment.path, ledger: segment.ledger_path }, spare });
        }
        dead
    }

    /// Handles the result of a write job. Returns the newest durable ticket of every group that has a new one. Returns
    /// nothing if the disk had no space ([`Log::space`]); the batch is then kept and written again later.
    ///
    /// # Panics
    /// If `done` does not belong to the running job.
    pub fn finish_write(&mut self, done: WriteDone) -> Vec<(GroupId, Ticket)> {
        let in_flight = self.in_flight.take().expect("a job is under way");
        assert_eq!(in_flight.sequence, done.sequence, "the job under way is the one that is done");
        self.take_back(done.lent);
        let Unremoved { shared, left } = done.unremoved;
        let is_left = |spare: &SegmentNames| left.iter().any(|dead| dead.spare.as_ref() == Some(spare));
        self.spares.retain(|spare| !shared.contains(spare) && !is_left(spare));
        self.unremoved = left;
        self.note(done.findings);
        let (buffer, fresh) = match done.result {
            Written::Durable { buffer, fresh } => (buffer, fresh),
            Written::NoSpace { batch, dead, place } => {
                self.stall(in_flight, batch, dead, place);
                return Vec::new();
            }
        };
        if let (Some(segment), Some(files)) = (self.shared.segments.current_mut(), fresh) {
            segment.files = files;
        }
        self.reserve.write_succeeded();
        if buffer.capacity() <= BUFFER_KEPT_MAX {
            self.buffer = buffer;
        }
        self.shared.segments.set_checksum(in_flight.sequence, done.checksum);
        self.settle(in_flight.sequence, in_flight.touched.iter().map(|touched| touched.group));
        let others = if planted(bug::ALL_STAGED_GROUPS_ACKNOWLEDGED) { self.staged.touched() } else { &[] };
        let durable = in_flight.touched.iter().chain(others);
        durable.filter_map(|touched| Some((touched.group, touched.ticket?))).collect()
    }

    /// Takes note that a batch is durable. The entries of these groups may now be evicted from the cache.
    pub(crate) fn settle(&mut self, sequence: u64, touched: impl Iterator<Item = GroupId>) {
        self.settled = sequence;
        let cache = &mut self.shared.cache;
        for group in touched {
            if let Some(log) = self.groups.get_mut(&group)
                && log.settle(sequence)
            {
                cache.allow_eviction(Evictable { group, last: log.durable() });
            }
        }
        while let Some(evictable) = cache.next_evictable() {
            if let Some(log) = self.groups.get_mut(&evictable.group) {
                log.forget_cached(evictable.last.min(log.durable()), cache);
            }
        }
        let groups = &self.groups;
        cache.sweep(|evictable| {
            groups.get(&evictable.group).is_some_and(|log| log.cached_first() <= evictable.last.min(log.durable()))
        });
    }
}

/// Limit for the dead segments that one job removes, so that it stays short. A job adds at most one segment.
const DEAD_MAX: usize = 2;
/// A larger buffer is not kept.
const BUFFER_KEPT_MAX: usize = 4 << 20;
const PAGE_BYTES: u64 = 4096;

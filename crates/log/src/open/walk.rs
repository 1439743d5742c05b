//! Going through the batches of a segment, and applying the decision table to each.

use std::io;
use std::ops::Range;

use kontiki_raft::planted::planted;

use crate::bug;
use crate::error::{BatchProblem, Damage, LogError, Proof, io};
use crate::finding::Finding;
use crate::format::record::{Nonsense, Record, directory};
use crate::format::{BATCH_HEADER_BYTES, BatchHeader, LedgerRow, u32_at};
use crate::open::judge::{Evidence, Known, Verdict};
use crate::open::ledger::Rows;
use crate::open::scan::Found;

/// A batch of the log.
pub(crate) struct Batch<'a> {
    pub(crate) header: BatchHeader,
    pub(crate) offset: u64,
    /// Checksum of header and directory.
    pub(crate) checksum: u32,
    pub(crate) records: Vec<Record>,
    /// Damage to the payloads of each record.
    pub(crate) damage: Vec<Option<Damage>>,
    /// The contents of the file from the beginning of the batch on.
    pub(crate) bytes: &'a [u8],
}

/// A batch's header, the bytes of header and directory, and where they come from.
type Identified<'a> = (BatchHeader, &'a [u8], Known);

/// What was found while going through a segment.
#[derive(Debug, Default)]
pub(crate) struct Walked {
    /// Headers and directories to write to the segment's file, with their positions.
    pub(crate) restore: Vec<(u64, Vec<u8>)>,
    /// Position of the batches at the end of the log that have no row in the ledger.
    pub(crate) unlisted: Option<Range<u64>>,
    /// The correct contents of the ledger.
    pub(crate) ledger: Vec<u8>,
    pub(crate) findings: Vec<Finding>,
    /// A torn write at the end of the log.
    pub(crate) cut: Option<Finding>,
}

/// Number and position of a batch that should be next.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Next {
    pub(crate) sequence: u64,
    pub(crate) offset: u64,
}

/// The contents of a segment's files, and what follows the segment.
pub(crate) struct Walk<'a> {
    pub(crate) found: &'a Found,
    pub(crate) bytes: &'a [u8],
    pub(crate) rows: &'a Rows<'a>,
    /// Number of the first batch in the next segment; `None` for the last segment.
    pub(crate) next: Option<u64>,
    /// The parts of the segment's file and of its ledger that cannot be read.
    pub(crate) unreadable: [&'a [Finding]; 2],
}

impl<'a> Walk<'a> {
    /// Gives every batch from `next` on to `each`, in order. Returns where the batch after the last one should be.
    pub(crate) fn run(
        &self,
        walked: &mut Walked,
        next: Next,
        mut each: impl FnMut(Batch<'a>) -> Result<(), Nonsense>,
    ) -> Result<Next, LogError> {
        let Next { mut sequence, mut offset } = next;
        while self.next != Some(sequence) {
            let (here, problem) = self.find_head(sequence, offset);
            let Some((header, head, known)) = here else {
                let problem = problem.unwrap_or(BatchProblem::NoMagic);
                let evidence = Evidence { known: Known::Nowhere, whole: false, proof: self.proof(sequence, offset) };
                return self.end(walked, self.judge(evidence), sequence, offset, problem);
            };
            let nonsense = |reason| self.damaged(offset, Damage::Nonsense { sequence, reason });
            if offset.max(walked.ledger.len() as u64) > u64::from(u32::MAX) {
                return Err(nonsense("only the first batch of a segment may extend beyond 4 GiB".to_owned()));
            }
            let records = directory(&header, head).map_err(nonsense)?;
            let bytes = self.bytes.get(offset as usize..).unwrap_or_default();
            let mut damage = self.check(&records, bytes, offset, sequence);
            if planted(bug::TORN_WRITE_ACCEPTED)
                && self.rows.get(sequence, offset).is_none()
                && self.proof(sequence, offset).is_none()
            {
                damage.fill(None);
            }
            let whole = damage.iter().all(Option::is_none);
            let listed = self.rows.get(sequence, offset).map(|_| Proof::Ledger);
            let proof = if whole { None } else { listed.or_else(|| self.proof(sequence, offset)) };
            let verdict = self.judge(Evidence { known, whole, proof });
            match verdict {
                Verdict::Keep if listed.is_none() && self.next.is_none() => {
                    let end = offset + u64::from(header.length);
                    walked.unlisted.get_or_insert(offset..end).end = end;
                }
                // The row was written after a sync that also made all earlier batches durable.
                Verdict::Keep | Verdict::Gap => walked.unlisted = None,
                Verdict::Restore | Verdict::RestoreGap => {
                    let reason = problem.unwrap_or(BatchProblem::NoMagic);
                    let (file, damage) = (self.found.names.log.clone(), Damage::Header { sequence, reason });
                    walked.findings.push(Finding::Restored { file, offset, damage });
                    walked.restore.push((offset, head.to_vec()));
                }
                Verdict::Cut | Verdict::Refuse(_) => {
                    return self.end(walked, verdict, sequence, offset, BatchProblem::Payloads);
                }
            }
            let at = walked.ledger.len() as u64;
            LedgerRow::put(&mut walked.ledger, self.found.header.seal(), at, offset, head);
            self.report_lost(walked, &records, &damage, offset);
            let checksum = u32_at(head, 4);
            each(Batch { header, offset, checksum, records, damage, bytes }).map_err(nonsense)?;
            offset += u64::from(header.length);
            sequence += 1;
        }
        Ok(Next { sequence, offset })
    }

    fn judge(&self, evidence: Evidence) -> Verdict {
        match evidence.judge() {
            verdict if planted(bug::DAMAGE_TAKEN_FOR_TORN_WRITE) && verdict != Verdict::Keep && self.next.is_none() => {
                Verdict::Cut
            }
            verdict => verdict,
        }
    }

    /// Finds a valid copy of the header and directory of the batch that should be here, and what is wrong with the copy
    /// in the segment's file. If the ledger has a different copy, the one in the file is from an older write.
    fn find_head(&self, sequence: u64, offset: u64) -> (Option<Identified<'a>>, Option<BatchProblem>) {
        let header = &self.found.header;
        let bytes: &'a [u8] = self.bytes.get(offset as usize..).unwrap_or_default();
        let room = header.bytes.saturating_sub(offset);
        let here = BatchHeader::expect(bytes, header.seal(), offset, room, sequence);
        let row = self.rows.get(sequence, offset);
        match (here, row) {
            (Ok(here), None) => (Some((here, &bytes[..here.head_bytes()], Known::Here)), None),
            (Ok(here), Some((_, head))) if bytes[..here.head_bytes()] == *head => {
                (Some((here, head, Known::Here)), None)
            }
            (Ok(_), Some((listed, head))) => (Some((listed, head, Known::Ledger)), Some(BatchProblem::Stale)),
            (Err(problem), Some((listed, head))) => (Some((listed, head, Known::Ledger)), Some(problem)),
            (Err(problem), None) => (None, Some(problem)),
        }
    }

    fn check(&self, records: &[Record], bytes: &[u8], offset: u64, sequence: u64) -> Vec<Option<Damage>> {
        let seal = self.found.header.seal();
        let check = |record: &Record| match record {
            Record::Entries(body) => body.check(bytes, seal, offset, sequence).err(),
            _ => None,
        };
        records.iter().map(check).collect()
    }

    /// Why this batch must have been durable, apart from its own row in the ledger.
    fn proof(&self, sequence: u64, offset: u64) -> Option<Proof> {
        if let Some(next) = self.next {
            return Some(Proof::Segment(next));
        }
        if sequence == self.found.header.first_sequence {
            return Some(Proof::First);
        }
        if let Some(later) = self.rows.behind(sequence - 1) {
            return Some(Proof::LaterRow(later));
        }
        let from = usize::try_from(offset).ok()?;
        let (at, later) = BatchHeader::search(self.bytes, from, self.found.header.seal(), sequence)?;
        Some(Proof::Later { sequence: later.sequence, offset: at })
    }

    /// Ends the log here, or returns an error if that would lose durable data.
    fn end(
        &self,
        walked: &mut Walked,
        verdict: Verdict,
        sequence: u64,
        offset: u64,
        problem: BatchProblem,
    ) -> Result<Next, LogError> {
        if let Verdict::Refuse(proof) = verdict {
            return Err(self.damaged(offset, Damage::Identity { sequence, reason: problem, proof }));
        }
        if let Some(error) = self.read_error(offset, walked.ledger.len() as u64, problem) {
            return Err(error);
        }
        // Without a valid header there was perhaps no write at all: unused space may hold old data of a reused file.
        let torn = matches!(problem, BatchProblem::Checksum { .. } | BatchProblem::Payloads);
        walked.cut = torn.then(|| Finding::Cut { file: self.found.names.log.clone(), offset, problem });
        Ok(Next { sequence, offset })
    }

    /// Returns an error if a batch that would be cut off is in a place that cannot be read. A torn write does not make
    /// sectors unreadable, so the batch may have been durable, and its row may have been lost with the power. If the
    /// segment can be read and has a part of the batch, an unreadable row counts like a missing one.
    fn read_error(&self, offset: u64, row: u64, problem: BatchProblem) -> Option<LogError> {
        let header = &self.found.header;
        let bytes = self.bytes.get(offset as usize..).unwrap_or_default();
        let batch = offset..offset.saturating_add(BatchHeader::extent(bytes, header.seal(), offset));
        let begun = matches!(problem, BatchProblem::Checksum { .. } | BatchProblem::Payloads);
        let row = row..row + if begun { LedgerRow::bytes_for(BATCH_HEADER_BYTES) as u64 } else { 0 };
        let names = &self.found.names;
        let places = [(&names.log, batch, self.unreadable[0]), (&names.ledger, row, self.unreadable[1])];
        places.into_iter().find_map(|(path, place, unreadable)| {
            let error = unreadable.iter().find_map(|finding| match finding {
                Finding::Unreadable { offset, bytes, error, .. } => {
                    (*offset < place.end && place.start < offset + bytes && !place.is_empty()).then_some(error)
                }
                _ => None,
            })?;
            Some(io("read", path)(io::Error::other(error.clone())))
        })
    }

    fn report_lost(&self, walked: &mut Walked, records: &[Record], damage: &[Option<Damage>], offset: u64) {
        for (record, damage) in records.iter().zip(damage) {
            if let (Record::Entries(body), Some(damage)) = (record, damage) {
                let span = body.span();
                walked.findings.push(Finding::Lost {
                    file: self.found.names.log.clone(),
                    offset: offset + body.range.start as u64,
                    group: body.group,
                    first: span.first,
                    last: span.last,
                    damage: damage.clone(),
                    needed: true,
                });
            }
        }
    }

    fn damaged(&self, offset: u64, damage: Damage) -> LogError {
        LogError::Damaged { file: self.found.names.log.clone(), offset, damage }
    }
}

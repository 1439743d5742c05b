//! The scrub: reads durable data again, one piece at a time, to find damage before somebody needs the data.

use std::path::PathBuf;
use std::sync::Arc;

use kontiki_raft::GroupId;
use kontiki_world::File;

use crate::error::Damage;
use crate::finding::Finding;
use crate::format::record::{Record, directory, owners};
use crate::format::{BatchHeader, LedgerRow, Part, ROW_HEADER_BYTES, SEGMENT_HEADER_BYTES, SegmentHeader};
use crate::gaps::Gap;
use crate::read::file::read_lenient;
use crate::segments::restore::Damaged;
use crate::segments::{BatchLocation, Segments};

/// Reads and checks a piece of the log. Runs on any thread.
#[derive(Debug)]
pub struct ScrubJob {
    pub(crate) header: SegmentHeader,
    pub(crate) path: PathBuf,
    pub(crate) file: Arc<dyn File>,
    pub(crate) ledger_path: PathBuf,
    pub(crate) ledger: Arc<dyn File>,
    pub(crate) batches: Vec<(u64, BatchLocation)>,
    /// Where the rows of these batches end in the ledger.
    pub(crate) rows_end: u64,
    pub(crate) wrapped: bool,
}

/// The result, for [`crate::Log::finish_scrub`].
#[derive(Debug)]
pub struct ScrubDone {
    pub(crate) segment: u64,
    pub(crate) findings: Vec<Finding>,
    pub(crate) damaged: Vec<Damaged>,
    pub(crate) losses: Vec<Loss>,
    /// Batches with damage in both copies of header and directory.
    pub(crate) unknown: Vec<u64>,
    pub(crate) bytes: u64,
    pub(crate) wrapped: bool,
}

/// Damaged payloads: of some entries, or of a whole batch if `entries` is `None`.
#[derive(Debug)]
pub(crate) struct Loss {
    pub(crate) sequence: u64,
    pub(crate) entries: Option<(GroupId, Gap)>,
    pub(crate) offset: u64,
    pub(crate) damage: Damage,
}

/// Where the scrub continues.
#[derive(Debug, Default)]
pub(crate) struct Cursor {
    pub(crate) next: u64,
    pub(crate) under_way: bool,
}

impl ScrubJob {
    /// Chooses batches of about `bytes_max` bytes, starting with `from` or a later one. `settled` is the last durable
    /// batch. Also returns the batch after them.
    pub(crate) fn new(segments: &Segments, from: u64, settled: u64, bytes_max: u64) -> Option<(ScrubJob, u64)> {
        // A segment whose file is lost is skipped: all its entries are already gaps.
        let readable = |sequence: &u64| segments.find(*sequence).is_some_and(|(segment, _)| segment.is_readable());
        let starts = segments.iter().map(|segment| segment.header.first_sequence).filter(|start| *start > from);
        let from = std::iter::once(from).chain(starts).find(readable)?;
        let (segment, place) = segments.find(from)?;
        let (file, ledger) = (segment.files.log.clone()?, segment.files.ledger.clone()?);
        let start = u64::from(place.offset);
        let mut batches = Vec::new();
        let mut next = from;
        // Position of a batch if it is in this segment, durable or not.
        let place_of = |sequence| {
            segments.find(sequence).filter(|(other, _)| other.number() == segment.number()).map(|(_, place)| place)
        };
        while let Some(place) = place_of(next).filter(|_| next <= settled) {
            if !batches.is_empty() && place.end() - start > bytes_max {
                break;
            }
            batches.push((next, place));
            next += 1;
        }
        let rows_end = place_of(next).map_or(segment.ledger_used, |place| u64::from(place.row));
        let wrapped = next > settled;
        let (header, path, ledger_path) = (segment.header, segment.path.clone(), segment.ledger_path.clone());
        Some((ScrubJob { header, path, file, ledger_path, ledger, batches, rows_end, wrapped }, next))
    }

    /// Reads and checks the batches.
    #[must_use]
    pub fn run(self) -> ScrubDone {
        let mut done = ScrubDone {
            segment: self.header.number,
            findings: Vec::new(),
            damaged: Vec::new(),
            losses: Vec::new(),
            unknown: Vec::new(),
            bytes: 0,
            wrapped: self.wrapped,
        };
        if self.batches[0].0 == self.header.first_sequence {
            self.check_headers(&mut done);
        }
        let (first, last) = (self.batches[0].1, self.batches[self.batches.len() - 1].1);
        let (start, row_start) = (u64::from(first.offset), u64::from(first.row));
        let mut batches = vec![0; (last.end() - start) as usize];
        let mut rows = vec![0; (self.rows_end - row_start) as usize];
        done.findings.extend(read_lenient(self.file.as_ref(), &self.path, &mut batches, start));
        done.findings.extend(read_lenient(self.ledger.as_ref(), &self.ledger_path, &mut rows, row_start));
        done.bytes += (batches.len() + rows.len()) as u64;
        for (sequence, place) in &self.batches {
            let batch = &batches[(u64::from(place.offset) - start) as usize..][..place.length as usize];
            let row = &rows[(u64::from(place.row) - row_start) as usize..];
            self.check_batch(*sequence, *place, batch, row, &mut done);
        }
        done
    }

    fn check_headers(&self, done: &mut ScrubDone) {
        for (part, file, path) in [(Part::Log, &self.file, &self.path), (Part::Ledger, &self.ledger, &self.ledger_path)]
        {
            let mut bytes = [0; SEGMENT_HEADER_BYTES];
            done.findings.extend(read_lenient(file.as_ref(), path, &mut bytes, 0));
            done.bytes += bytes.len() as u64;
            if bytes != self.header.encode(part) {
                done.damaged.push(self.damaged(part, 0, &self.header.encode(part)));
                done.findings.push(match part {
                    Part::Log => Finding::Restored { file: path.clone(), offset: 0, damage: Damage::NotASegment },
                    Part::Ledger => Finding::Ledger { file: path.clone(), offset: 0, damage: Damage::NotASegment },
                });
            }
        }
    }

    fn damaged(&self, part: Part, offset: u64, bytes: &[u8]) -> Damaged {
        Damaged { segment: self.header.number, part, offset, bytes: bytes.to_vec() }
    }

    fn check_batch(&self, sequence: u64, place: BatchLocation, batch: &[u8], row: &[u8], done: &mut ScrubDone) {
        let offset = u64::from(place.offset);
        match self.check_head(sequence, place, batch, row, done) {
            Ok(records) => self.check_payloads(sequence, place, batch, &records, done),
            Err(damage) => done.losses.push(Loss { sequence, entries: None, offset, damage }),
        }
    }

    /// Checks both copies of a batch's header and directory. Returns the records from a valid copy.
    fn check_head(
        &self,
        sequence: u64,
        place: BatchLocation,
        batch: &[u8],
        row: &[u8],
        done: &mut ScrubDone,
    ) -> Result<Vec<Record>, Damage> {
        let (seal, offset) = (self.header.seal(), u64::from(place.offset));
        let here = BatchHeader::expect(batch, seal, offset, u64::from(place.length), sequence)
            .and_then(|header| place.is_of(batch).map(|()| header));
        let listed = LedgerRow::check(row, seal, u64::from(place.row), self.header.bytes)
            .and_then(|found| place.is_of(&row[ROW_HEADER_BYTES..]).map(|()| found.header))
            .map_err(|reason| {
                let (file, offset) = (self.ledger_path.clone(), u64::from(place.row));
                done.findings.push(Finding::Ledger { file, offset, damage: Damage::Row { reason } });
            });
        let records = match (here, listed) {
            (Ok(header), listed) => {
                if listed.is_err() {
                    let mut row = Vec::new();
                    LedgerRow::put(&mut row, seal, u64::from(place.row), offset, &batch[..header.head_bytes()]);
                    done.damaged.push(self.damaged(Part::Ledger, u64::from(place.row), &row));
                }
                directory(&header, batch)
            }
            (Err(reason), Ok(header)) => {
                let (file, damage) = (self.path.clone(), Damage::Header { sequence, reason });
                done.findings.push(Finding::Restored { file, offset, damage });
                let head = &row[ROW_HEADER_BYTES..];
                done.damaged.push(self.damaged(Part::Log, offset, &head[..header.head_bytes()]));
                directory(&header, head)
            }
            (Err(reason), Err(())) => {
                done.unknown.push(sequence);
                return Err(Damage::ReadBack { sequence, reason });
            }
        };
        records.map_err(|reason| Damage::Nonsense { sequence, reason })
    }

    fn check_payloads(
        &self,
        sequence: u64,
        place: BatchLocation,
        batch: &[u8],
        records: &[Record],
        done: &mut ScrubDone,
    ) {
        let (seal, offset) = (self.header.seal(), u64::from(place.offset));
        for record in records {
            let Record::Entries(body) = record else { continue };
            let Err(damage) = body.check(batch, seal, offset, sequence) else { continue };
            let held = owners(records, body.group).into_iter().filter(|(_, owner)| *owner == body);
            let offset = offset + body.range.start as u64;
            done.losses.extend(held.map(|(gap, _)| {
                let (entries, damage) = (Some((body.group, gap)), damage.clone());
                Loss { sequence, entries, offset, damage }
            }));
        }
    }
}

impl ScrubDone {
    /// Number of bytes that were read.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// True if this piece completed a round through the whole log.
    #[must_use]
    pub fn wrapped(&self) -> bool {
        self.wrapped
    }
}

//! Finding the files of a log, and reading their headers. Changes nothing.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use kontiki_raft::planted::planted;
use kontiki_world::{Disk, File, OpenMode};

use crate::bug;
use crate::error::{Damage, LogError, io};
use crate::finding::Finding;
use crate::format::names::{FileKind, ledger_bytes_max};
use crate::format::{BatchHeader, FORMAT_VERSION, HeaderProblem, LedgerRow, Part, SEGMENT_HEADER_BYTES, SegmentHeader};
use crate::read::file::read_lenient;
use crate::segments::files::SegmentNames;
use crate::types::Identity;

/// The files in a log's directory.
#[derive(Debug)]
pub(crate) struct Listing {
    /// The newest segments that follow each other without interruption, oldest first.
    pub(crate) segments: Vec<Found>,
    /// Earlier segments. They are removed if `segments` hold every entry that is needed.
    pub(crate) unneeded: Vec<SegmentNames>,
    /// The missing or unreadable segment that separates the earlier segments from `segments`.
    pub(crate) interruption: Option<LogError>,
    /// Files of interrupted writes, and spares.
    pub(crate) leftovers: Vec<(FileKind, u64)>,
}

impl Listing {
    /// True for an unnamed ledger whose segment exists.
    pub(crate) fn may_be_ledger(&self, (kind, number): (FileKind, u64)) -> bool {
        kind == FileKind::NewLedger && self.has_segment(number)
    }

    pub(crate) fn has_segment(&self, number: u64) -> bool {
        self.segments.iter().any(|found| found.header.number == number)
    }

    /// Gives up the oldest `count` segments.
    pub(crate) fn skip(&mut self, count: usize) {
        self.unneeded.extend(self.segments.drain(..count).map(|found| found.names));
    }

    /// Gives up all segments so far, because replay cannot continue from them.
    fn interrupt(&mut self, reason: LogError) {
        self.skip(self.segments.len());
        self.interruption = Some(reason);
    }
}

/// A segment, and the valid header of its files.
#[derive(Debug)]
pub(crate) struct Found {
    pub(crate) header: SegmentHeader,
    pub(crate) names: SegmentNames,
    pub(crate) log: FoundFile,
    pub(crate) ledger: FoundFile,
}

impl Found {
    /// Reads the end of the log a second time. If the data differs, puts it into `bytes`, the contents of the segment's
    /// file, and returns true. This tells a torn write from a bit that flipped while it was read.
    pub(crate) fn reread(&self, bytes: &mut [u8], end: u64) -> bool {
        let Some(rest) = usize::try_from(end).ok().and_then(|end| bytes.get_mut(end..)) else { return false };
        let extent = BatchHeader::extent(rest, self.header.seal(), end).min(rest.len() as u64) as usize;
        let again = |bytes: usize| {
            let mut again = vec![0; bytes];
            let file = self.log.file.as_ref()?;
            read_lenient(file.as_ref(), &self.names.log, &mut again, end).is_empty().then_some(again)
        };
        if planted(bug::LOG_END_READ_ONCE) || again(extent).is_none_or(|again| again == rest[..extent]) {
            return false;
        }
        let Some(again) = again(rest.len()) else { return false };
        rest.copy_from_slice(&again);
        true
    }
}

/// One file of a segment.
#[derive(Debug)]
pub(crate) struct FoundFile {
    pub(crate) file: Option<Arc<dyn File>>,
    pub(crate) len: u64,
    /// What is wrong with the header or with the whole file.
    pub(crate) damage: Option<Damage>,
}

impl FoundFile {
    /// Reads up to `bytes_max` bytes. Parts that cannot be read are filled with zeros and reported.
    pub(crate) fn read(&self, path: &Path, bytes_max: u64) -> (Vec<u8>, Vec<Finding>) {
        let Some(file) = &self.file else { return (Vec::new(), Vec::new()) };
        let mut bytes = vec![0; self.len.min(bytes_max) as usize];
        let findings = read_lenient(file.as_ref(), path, &mut bytes, 0);
        (bytes, findings)
    }
}

/// Opens every segment. If `identity` is `None`, the log may belong to any member, but to only one.
pub(crate) fn list(disk: &dyn Disk, dir: &Path, mut identity: Option<Identity>) -> Result<Listing, LogError> {
    let mut listing = Listing { segments: Vec::new(), unneeded: Vec::new(), interruption: None, leftovers: Vec::new() };
    let mut numbers = BTreeMap::<u64, [bool; 2]>::new();
    for name in disk.list(dir).map_err(io("list", dir))? {
        match FileKind::of(&name) {
            Some((FileKind::Segment, number)) => numbers.entry(number).or_default()[0] = true,
            Some((FileKind::Ledger, number)) => numbers.entry(number).or_default()[1] = true,
            Some(leftover) => listing.leftovers.push(leftover),
            None => {} // not a file of the log
        }
    }
    let newest = numbers.keys().next_back().copied();
    for (number, there) in numbers {
        let found = match open(disk, dir, number, there, identity) {
            // A file that was recycled while it was being copied has the header of another segment.
            Err(error @ LogError::Damaged { .. }) if Some(number) != newest => {
                listing.interrupt(error);
                listing.unneeded.push(SegmentNames::new(disk, dir, [FileKind::Segment, FileKind::Ledger], number));
                continue;
            }
            opened => opened?,
        };
        identity = Some(found.header.identity);
        if let Some(before) = listing.segments.last() {
            check_sequence(before, &found)?;
            let expected = before.header.number + 1;
            if number != expected {
                let damage = Damage::MissingSegment(expected);
                listing.interrupt(LogError::Damaged { file: dir.to_path_buf(), offset: 0, damage });
            }
        }
        listing.segments.push(found);
    }
    Ok(listing)
}

fn open(
    disk: &dyn Disk,
    dir: &Path,
    number: u64,
    there: [bool; 2],
    identity: Option<Identity>,
) -> Result<Found, LogError> {
    let names = SegmentNames::new(disk, dir, [FileKind::Segment, FileKind::Ledger], number);
    let mut opened = Vec::new();
    for (part, path, there) in [(Part::Log, &names.log, there[0]), (Part::Ledger, &names.ledger, there[1])] {
        let file = if there { Some(disk.open(path, OpenMode::Existing).map_err(io("open", path))?) } else { None };
        let len = file.as_ref().map_or(Ok(0), |file| file.len()).map_err(io("get the size of", path))?;
        let header = read_header(file.as_deref(), path, len, part, number, identity);
        opened.push((FoundFile { file, len, damage: None }, header));
    }
    let (mut ledger, of_ledger) = opened.pop().expect("two files were opened");
    let (mut log, of_log) = opened.pop().expect("two files were opened");
    let header = match (of_log, of_ledger) {
        (Ok(one), Ok(other)) if one == other => one,
        (Ok(one), Ok(other)) => {
            // Both headers are valid, so one of them is old. The first batch shows which one.
            if begins_with_batch(&log, &names.log, &one) || !begins_with_row(&ledger, &names.ledger, &other) {
                ledger.damage = Some(Damage::OtherHeader);
                one
            } else {
                log.damage = Some(Damage::OtherHeader);
                other
            }
        }
        (Ok(header), Err(problem)) => {
            ledger.damage = Some(damage_of(problem));
            header
        }
        (Err(problem), Ok(header)) => {
            log.damage = Some(damage_of(problem));
            header
        }
        (Err(problem), Err(_)) => return Err(refusal(problem, names.log, identity)),
    };
    // The file's length was durable together with its first batch, so no crash can shorten it.
    if log.file.is_some() && log.len < header.bytes {
        log.damage = Some(Damage::Shortened { expected: header.bytes, found: log.len });
    }
    Ok(Found { header, names, log, ledger })
}

fn read_header(
    file: Option<&dyn File>,
    path: &Path,
    len: u64,
    part: Part,
    number: u64,
    identity: Option<Identity>,
) -> Result<SegmentHeader, HeaderProblem> {
    let damaged = |damage| Err(HeaderProblem::Damaged(damage));
    let Some(file) = file else { return damaged(Damage::MissingFile) };
    let mut bytes = [0; SEGMENT_HEADER_BYTES];
    if len < bytes.len() as u64 {
        return damaged(Damage::Shortened { expected: bytes.len() as u64, found: len });
    }
    if let Some(Finding::Unreadable { error, .. }) = read_lenient(file, path, &mut bytes, 0).pop() {
        return damaged(Damage::Unreadable(error));
    }
    let header = SegmentHeader::decode(&bytes, part)?;
    if let Some(identity) = identity
        && header.identity != identity
    {
        return Err(HeaderProblem::Foreign(header.identity));
    }
    if header.number != number {
        return damaged(Damage::Renamed { expected: number, found: header.number });
    }
    Ok(header)
}

fn damage_of(problem: HeaderProblem) -> Damage {
    match problem {
        HeaderProblem::Damaged(damage) => damage,
        HeaderProblem::Format(version) => Damage::UnknownFormat(version),
        HeaderProblem::Foreign(identity) => Damage::ForeignHeader(identity),
    }
}

fn refusal(problem: HeaderProblem, file: PathBuf, expected: Option<Identity>) -> LogError {
    let supported = FORMAT_VERSION;
    match (problem, expected) {
        (HeaderProblem::Format(found), _) if found > supported => LogError::NewerFormat { file, found, supported },
        (HeaderProblem::Format(found), _) => LogError::OlderFormat { file, found, supported },
        (HeaderProblem::Foreign(found), Some(expected)) => LogError::Foreign { file, expected, found },
        (problem, _) => LogError::Damaged { file, offset: 0, damage: damage_of(problem) },
    }
}

fn begins_with_batch(log: &FoundFile, path: &Path, header: &SegmentHeader) -> bool {
    let (bytes, _) = log.read(path, header.bytes);
    let start = SEGMENT_HEADER_BYTES;
    let room = header.bytes.saturating_sub(start as u64);
    let begins = |here| BatchHeader::expect(here, header.seal(), start as u64, room, header.first_sequence).is_ok();
    bytes.get(start..).is_some_and(begins)
}

fn begins_with_row(ledger: &FoundFile, path: &Path, header: &SegmentHeader) -> bool {
    let (bytes, _) = ledger.read(path, ledger_bytes_max(header.bytes));
    let start = SEGMENT_HEADER_BYTES;
    bytes.get(start..).is_some_and(|here| LedgerRow::check(here, header.seal(), start as u64, header.bytes).is_ok())
}

fn check_sequence(before: &Found, found: &Found) -> Result<(), LogError> {
    let (least, first) = (before.header.first_sequence + 1, found.header.first_sequence);
    if first < least {
        let damage = Damage::WrongSequence { expected: least, found: first };
        return Err(LogError::Damaged { file: found.names.log.clone(), offset: 0, damage });
    }
    Ok(())
}

//! Tests of the state machine as a whole: etcd's rules one by one, and random histories that are compared with a simple
//! model.

mod bounds;
mod checkpoints;
mod checksums;
mod concurrency;
mod corruption;
mod costs;
mod crash_points;
mod decoders;
mod detached;
mod disagreements;
mod large_values;

mod digests;
#[path = "../../../../testing/effort.rs"]
mod effort;
mod equivalence;
mod history;
mod inspecting;
mod logged;
mod membership;
mod model;
mod owner;
mod pages;
mod pending;
mod range_tombstones;
mod rules;
mod shrinking;

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use bytes::Bytes;
use kontiki_sync::{Mutex, MutexGuard};
use redb::StorageBackend;

use crate::*;

/// A file in memory that can be opened again and can fail.
#[derive(Clone, Debug, Default)]
pub(crate) struct Disk {
    bytes: Arc<Mutex<Vec<u8>>>,
    broken: Arc<AtomicBool>,
    sync_fails: Arc<AtomicBool>,
    pub(crate) bytes_read: Arc<AtomicUsize>,
    /// The log of the same member.
    pub(crate) log: TestLog,
}

impl Disk {
    pub(crate) fn of(bytes: Vec<u8>) -> Disk {
        Disk { bytes: Arc::new(Mutex::new(bytes)), ..Disk::default() }
    }

    /// What is found if the process dies now.
    pub(crate) fn after_crash(&self) -> Disk {
        Disk { log: self.log.after_crash(), ..Disk::of(self.image()) }
    }

    /// The bytes of the file.
    pub(crate) fn image(&self) -> Vec<u8> {
        self.bytes.lock().clone()
    }

    /// Changes the bytes of the file, unnoticed by those who use it.
    pub(crate) fn edit(&self, change: impl FnOnce(&mut Vec<u8>)) {
        change(&mut self.bytes.lock());
    }

    /// Makes every operation fail from now on.
    pub(crate) fn break_down(&self) {
        self.broken.store(true, Ordering::SeqCst);
    }

    /// Makes the next sync fail, but not those after it.
    pub(crate) fn fail_next_sync(&self) {
        self.sync_fails.store(true, Ordering::SeqCst);
    }

    fn bytes(&self) -> io::Result<MutexGuard<'_, Vec<u8>>> {
        if self.broken.load(Ordering::SeqCst) {
            return Err(io::Error::other("broken disk"));
        }
        Ok(self.bytes.lock())
    }
}

impl StorageBackend for Disk {
    fn len(&self) -> io::Result<u64> {
        Ok(self.bytes()?.len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.bytes_read.fetch_add(out.len(), Ordering::Relaxed);
        let bytes = self.bytes()?;
        let start = usize::try_from(offset).unwrap();
        out.copy_from_slice(bytes.get(start..start + out.len()).ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.bytes()?.resize(usize::try_from(len).unwrap(), 0);
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        if self.sync_fails.swap(false, Ordering::SeqCst) {
            return Err(io::Error::other("failed sync"));
        }
        self.bytes().map(|_| ())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let start = usize::try_from(offset).unwrap();
        self.bytes()?[start..start + data.len()].copy_from_slice(data);
        Ok(())
    }
}

/// A log in memory with short segments. Kept segments survive a crash only if they were synced.
#[derive(Clone, Debug, Default)]
pub(crate) struct TestLog(Arc<Mutex<Written>>);

type Segment = Arc<Mutex<Vec<u8>>>;

#[derive(Debug, Default)]
struct Written {
    segments: Vec<Segment>,
    /// The position of each entry.
    parts: std::collections::BTreeMap<u64, LogPart>,
    kept: std::collections::BTreeMap<u64, Segment>,
    synced: std::collections::BTreeMap<u64, Segment>,
}

impl TestLog {
    const SEGMENT_BYTES: u64 = 600;

    /// Appends an entry, as a member would do.
    pub(crate) fn append(&self, index: u64, entry: &[u8]) {
        let mut written = self.0.lock();
        let full = |segment: &Segment| segment.lock().len() as u64 > TestLog::SEGMENT_BYTES;
        if written.segments.last().is_none_or(full) {
            written.segments.push(Segment::default());
        }
        let segment = written.segments.len() as u64;
        let mut bytes = written.segments.last().unwrap().lock().clone();
        let offset = bytes.len() as u64;
        bytes.extend_from_slice(&index.to_le_bytes());
        bytes.extend_from_slice(entry);
        let part = LogPart {
            segment,
            segment_bytes: TestLog::SEGMENT_BYTES,
            offset,
            bytes: bytes.len() as u64 - offset,
            last: index,
        };
        *written.segments.last().unwrap().lock() = bytes;
        written.parts.insert(index, part);
    }

    pub(crate) fn part(&self, index: u64) -> Option<LogPart> {
        self.0.lock().parts.get(&index).copied()
    }

    /// Kept segments can still be read. The log itself starts anew.
    fn after_crash(&self) -> TestLog {
        let written = self.0.lock();
        let copied = |segment: &Segment| Segment::new(Mutex::new(segment.lock().clone()));
        let synced: std::collections::BTreeMap<_, _> =
            written.synced.iter().map(|(number, segment)| (*number, copied(segment))).collect();
        let segments = written.segments.iter().map(copied).collect();
        TestLog(Arc::new(Mutex::new(Written { segments, kept: synced.clone(), synced, ..Written::default() })))
    }

    /// Changes the bytes of a kept segment.
    pub(crate) fn edit(&self, segment: u64, change: impl FnOnce(&mut Vec<u8>)) {
        change(&mut self.0.lock().kept[&segment].lock());
    }
}

impl ValueLog for TestLog {
    fn kept(&self) -> io::Result<Vec<u64>> {
        Ok(self.0.lock().kept.keys().copied().collect())
    }

    fn keep(&self, segment: u64) -> io::Result<()> {
        let mut written = self.0.lock();
        if written.kept.contains_key(&segment) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        let file = Arc::clone(&written.segments[segment as usize - 1]);
        written.kept.insert(segment, file);
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        let mut written = self.0.lock();
        written.synced = written.kept.clone();
        Ok(())
    }

    fn read(&self, segment: u64, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let written = self.0.lock();
        let bytes = written.kept.get(&segment).ok_or(io::ErrorKind::NotFound)?.lock();
        let part = bytes.get(offset as usize..).and_then(|rest| rest.get(..out.len()));
        out.copy_from_slice(part.ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    fn release(&self, segment: u64) -> io::Result<()> {
        let released = self.0.lock().kept.remove(&segment);
        released.map(drop).ok_or_else(|| io::ErrorKind::NotFound.into())
    }
}

/// A state machine that numbers the entries itself.
pub(crate) struct Machine {
    pub(crate) kv: Kv,
    pub(crate) disk: Disk,
    /// True if its checkpoints search values in the log.
    pub(crate) logs: bool,
}

impl Machine {
    pub(crate) fn new() -> Machine {
        Machine::open(Disk::default())
    }

    pub(crate) fn open(disk: Disk) -> Machine {
        let kept = KeptSegments::of(disk.log.clone());
        Machine { kv: Kv::open_beside(kept, disk.clone(), Options::default()).unwrap(), disk, logs: false }
    }

    /// A machine that refers to large values in its log.
    pub(crate) fn with_log() -> Machine {
        Machine { logs: true, ..Machine::new() }
    }

    pub(crate) fn apply(&mut self, command: &Command) -> Outcome {
        let index = self.kv.applied().0 + 1;
        if self.logs {
            self.disk.log.append(index, &command.encode());
        }
        self.kv.batch().apply(index, 1, command).unwrap()
    }

    /// Applies a command that must succeed.
    pub(crate) fn must(&mut self, command: &Command) -> Reply {
        self.apply(command).result.unwrap()
    }

    pub(crate) fn refusal(&mut self, command: &Command) -> OperationError {
        let before = (self.kv.revision(), self.kv.reader().hash().unwrap());
        let outcome = self.apply(command);
        assert_eq!((self.kv.revision(), self.kv.reader().hash().unwrap()), before, "a refusal changes nothing");
        assert!(outcome.events.is_empty());
        outcome.result.unwrap_err()
    }

    /// Compacts up to the current revision, and returns that.
    pub(crate) fn compact(&mut self) -> i64 {
        let revision = self.kv.revision();
        self.must(&Command::Compact { revision });
        revision
    }

    pub(crate) fn put(&mut self, key: &str, value: &str) {
        self.must(&put(key, value));
    }

    pub(crate) fn range(&self, request: &RangeRequest) -> Result<RangeResult, OperationError> {
        operation(self.kv.reader().range(request)).map(|(result, _)| result)
    }

    pub(crate) fn begin_checkpoint(&mut self, opaque: Bytes) -> Option<Checkpoint> {
        let mut checkpoint = self.kv.begin_checkpoint(opaque)?;
        checkpoint.find_in_log(|index| self.disk.log.part(index));
        Some(checkpoint)
    }

    pub(crate) fn checkpoint(&mut self) {
        if let Some(checkpoint) = self.begin_checkpoint(Bytes::new()) {
            let done = checkpoint.run().unwrap();
            drop(self.kv.finish_checkpoint(done));
        }
    }

    /// The number of rows of a table in the file. The file must be consistent: every version belongs to a key, and
    /// every value to a version.
    pub(crate) fn rows(&self, table: &str) -> u64 {
        let disk = self.disk.after_crash();
        let report = check_state(KeptSegments::of(disk.log.clone()), disk, &mut |_, _| ()).unwrap();
        assert_eq!(report.findings, Vec::<String>::new());
        report.rows.iter().find(|(name, _)| *name == table).unwrap().1
    }

    /// As [`Machine::crash`], but nothing is lost.
    pub(crate) fn crash_after_checkpoint(mut self) -> Machine {
        self.checkpoint();
        self.crash()
    }

    /// Kills the process and opens what is on disk.
    pub(crate) fn crash(self) -> Machine {
        Machine { logs: self.logs, ..Machine::open(self.disk.after_crash()) }
    }
}

/// A disk that received a snapshot in pieces of this size.
pub(crate) fn receive(mut source: SnapshotSource, piece_bytes: usize) -> Disk {
    let disk = Disk::default();
    let mut sink = SnapshotSink::create(disk.clone(), 9).unwrap();
    while let Some(piece) = source.next_rows(piece_bytes).unwrap() {
        sink.write(&piece).unwrap();
    }
    sink.finish().unwrap();
    disk
}

/// Checks a state file that has no log.
pub(crate) fn check_file(disk: Disk) -> StateReport {
    check_state(KeptSegments::none(), disk, &mut |_, _| ()).unwrap()
}

/// Pseudo-random numbers, the same in every run.
pub(crate) fn random(seed: &mut u64) -> u64 {
    *seed ^= *seed << 13;
    *seed ^= *seed >> 7;
    *seed ^= *seed << 17;
    *seed
}

/// Tests expect refusals, but no errors of the disk.
pub(crate) fn operation<T>(result: Result<T, Failure>) -> Result<T, OperationError> {
    match result {
        Ok(value) => Ok(value),
        Err(Failure::Operation(refusal)) => Err(refusal),
        Err(Failure::Storage(error)) => panic!("{error}"),
    }
}

pub(crate) fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

pub(crate) fn keys(key: &str, range_end: &str) -> KeyRange {
    KeyRange { key: bytes(key), range_end: bytes(range_end) }
}

pub(crate) fn put(key: &str, value: &str) -> Command {
    Command::Put(put_request(key, value))
}

pub(crate) fn put_request(key: &str, value: &str) -> PutRequest {
    PutRequest { key: bytes(key), value: bytes(value), ..PutRequest::default() }
}

pub(crate) fn put_leased(key: &str, lease: i64) -> Command {
    Command::Put(PutRequest { lease, ..put_request(key, "v") })
}

pub(crate) fn delete_request(key: &str, range_end: &str) -> DeleteRangeRequest {
    DeleteRangeRequest { range: keys(key, range_end), prev_kv: false }
}

pub(crate) fn delete(key: &str, range_end: &str) -> Command {
    Command::DeleteRange(delete_request(key, range_end))
}

pub(crate) fn get(key: &str, range_end: &str) -> RangeRequest {
    RangeRequest { range: keys(key, range_end), ..RangeRequest::default() }
}

pub(crate) fn at(revision: i64, request: RangeRequest) -> RangeRequest {
    RangeRequest { revision, ..request }
}

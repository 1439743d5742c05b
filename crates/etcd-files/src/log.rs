//! Reads etcd's write-ahead log.
//!
//! The files are only appended to: an entry with an index that was there before replaces that one and all after it. So
//! the log is read twice. The first pass checks it and notes these cuts, and the second returns the entries that stay.

use std::fs::File;
use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use prost::Message;

use crate::error::Error;

/// A disk writes this many bytes at once.
const SECTOR: u64 = 512;
/// etcd gives a new file this length.
const FILE_BYTES: u64 = 64_000_000;
/// The longest record that is read.
const RECORD_BYTES_MAX: u64 = 1 << 30;

const METADATA: i64 = 1;
const ENTRY: i64 = 2;
const STATE: i64 = 3;
const CHECKSUM: i64 = 4;
const SNAPSHOT: i64 = 5;

#[derive(Message)]
struct Record {
    #[prost(int64, tag = "1")]
    pub kind: i64,
    /// The CRC-32C of the data of all records up to this one.
    #[prost(uint32, tag = "2")]
    pub checksum: u32,
    #[prost(bytes = "bytes", tag = "3")]
    pub data: Bytes,
}

/// The data of three kinds of records: member and cluster; term, vote and commit index; index and term of a snapshot.
#[derive(Message)]
struct Pair {
    #[prost(uint64, tag = "1")]
    pub first: u64,
    #[prost(uint64, tag = "2")]
    pub second: u64,
}

#[derive(Message)]
struct HardState {
    #[prost(uint64, tag = "1")]
    pub term: u64,
    #[prost(uint64, tag = "3")]
    pub commit: u64,
}

/// An entry of the log.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Entry {
    /// 0 for a request, 1 for a change of the members.
    #[prost(int32, tag = "1")]
    pub kind: i32,
    /// Its term.
    #[prost(uint64, tag = "2")]
    pub term: u64,
    /// Its index.
    #[prost(uint64, tag = "3")]
    pub index: u64,
    /// The request or the change. Empty in the first entry of a leader.
    #[prost(bytes = "bytes", tag = "4")]
    pub data: Bytes,
}

/// A log that was checked.
#[derive(Debug, Default)]
pub struct Log {
    /// The member that wrote it.
    pub member_id: u64,
    /// Its cluster.
    pub cluster_id: u64,
    /// The newest term that the member has seen.
    pub term: u64,
    /// The last entry of which the log says that it is committed. Later ones can be committed, too.
    pub commit: u64,
    /// The entries after this index are there, without a gap.
    pub base: u64,
    /// Index and term of the last entry, or of the snapshot that has replaced it.
    pub last: (u64, u64),
    files: Vec<PathBuf>,
    /// The first index of each term in the log, with that term.
    terms: Vec<(u64, u64)>,
    /// Records that remove the entries from an index on: the record's number, and the index. Both ascend.
    cuts: Vec<(u64, u64)>,
    /// True once it is known which entry must come next. The oldest file can begin anywhere.
    is_anchored: bool,
    /// True if entries were skipped, and no snapshot has explained it yet. Old versions record that afterwards.
    has_gap: bool,
}

impl Log {
    /// Reads and checks all files in a directory.
    ///
    /// # Errors
    /// If there are none, or if one is damaged or missing. A last record that a crash has left incomplete is no error.
    pub fn open(dir: &Path) -> Result<Log, Error> {
        let files = files(dir)?;
        let mut log = Log::default();
        records(&files, &mut |number, record, path| {
            log.note(number, &record).map_err(|what| Error::damaged(path, what))
        })?;
        if log.member_id == 0 {
            return Err(Error::damaged(dir, "the write-ahead log contains no member ID"));
        }
        if log.has_gap {
            return Err(Error::damaged(dir, format!("entry {} is missing from the write-ahead log", log.base)));
        }
        if log.commit > log.last.0 {
            return Err(Error::damaged(
                dir,
                format!("entry {} is committed, but the write-ahead log ends before that entry", log.commit),
            ));
        }
        Ok(Log { files, ..log })
    }

    fn note(&mut self, number: u64, record: &Record) -> Result<(), String> {
        let unreadable = |error| format!("a record cannot be decoded ({error})");
        match record.kind {
            METADATA => {
                let Pair { first, second } = Pair::decode(&record.data[..]).map_err(unreadable)?;
                if self.member_id != 0 && (self.member_id, self.cluster_id) != (first, second) {
                    return Err("the file belongs to a different member than the preceding file".into());
                }
                (self.member_id, self.cluster_id) = (first, second);
            }
            STATE => {
                let state = HardState::decode(&record.data[..]).map_err(unreadable)?;
                (self.term, self.commit) = (state.term, state.commit);
            }
            ENTRY => {
                let Entry { index, term, .. } = Entry::decode(record.data.clone()).map_err(unreadable)?;
                if index == 0 {
                    return Err("an entry has no index".into());
                }
                self.has_gap |= self.is_anchored && index > self.last.0 + 1;
                self.is_anchored = true;
                if index <= self.base || index > self.last.0 + 1 {
                    self.begin_after(number, (index - 1, 0));
                } else if index <= self.last.0 {
                    self.cut(number, index);
                }
                if self.terms.last().is_none_or(|last| last.1 != term) {
                    self.terms.push((index, term));
                }
                self.last = (index, term);
            }
            SNAPSHOT => {
                // The member's own snapshots agree with its log. One from the leader does not, and replaces it.
                let Pair { first: index, second: term } = Pair::decode(&record.data[..]).map_err(unreadable)?;
                self.is_anchored |= index == 0;
                self.has_gap &= index < self.base;
                let logged = self.terms.iter().rfind(|(first, _)| *first <= index).map(|(_, term)| *term);
                if index > self.last.0 || index > self.base && logged != Some(term) {
                    self.begin_after(number, (index, term));
                }
            }
            other => return Err(format!("a record has unknown type {other}")),
        }
        if self.last.0.max(self.last.1).max(self.term) < 1 << 62 {
            Ok(())
        } else {
            Err("an index or term is out of range".into())
        }
    }

    fn begin_after(&mut self, record: u64, position: (u64, u64)) {
        self.cut(record, 0);
        (self.base, self.last) = (position.0, position);
    }

    fn cut(&mut self, record: u64, from: u64) {
        self.terms.truncate(self.terms.partition_point(|(first, _)| *first < from));
        self.cuts.truncate(self.cuts.partition_point(|(_, earlier)| *earlier < from));
        self.cuts.push((record, from));
    }

    /// Calls `each` with the entries after `base`, in order, committed or not.
    ///
    /// # Errors
    /// If the files cannot be read again, and errors of `each`.
    pub fn entries<E: From<Error>>(&self, mut each: impl FnMut(Entry) -> Result<(), E>) -> Result<(), E> {
        records(&self.files, &mut |number, record, path| {
            if record.kind != ENTRY {
                return Ok(());
            }
            let entry = Entry::decode(record.data).map_err(|error| Error::damaged(path, error))?;
            let next_cut = self.cuts.get(self.cuts.partition_point(|(record, _)| *record <= number));
            if next_cut.is_some_and(|(_, from)| *from <= entry.index) { Ok(()) } else { each(entry) }
        })
    }
}

/// The files of the log in order. Their names are `SEQUENCE-INDEX.wal`.
fn files(dir: &Path) -> Result<Vec<PathBuf>, Error> {
    let io = Error::io("read", dir);
    let sequence = |path: &Path| {
        let (sequence, _) = path.file_name()?.to_str()?.strip_suffix(".wal")?.split_once('-')?;
        u64::from_str_radix(sequence, 16).ok().filter(|_| path.is_file())
    };
    let mut files = Vec::new();
    if dir.try_exists().map_err(&io)? {
        for entry in dir.read_dir().map_err(&io)? {
            let path = entry.map_err(&io)?.path();
            files.extend(sequence(&path).map(|sequence| (sequence, path)));
        }
    }
    files.sort();
    if files.is_empty() {
        return Err(Error::unusable(
            dir,
            "no etcd write-ahead log (*.wal) was found. If etcd runs with --wal-dir, specify the same directory",
        ));
    }
    match files.windows(2).find(|pair| pair[1].0 - pair[0].0 != 1) {
        Some(pair) => {
            Err(Error::damaged(dir, format!("the write-ahead log file after {} is missing", pair[0].1.display())))
        }
        None => Ok(files.into_iter().map(|(_, path)| path).collect()),
    }
}

/// Takes a record with its number and its file.
type EachRecord<'e, E> = &'e mut dyn FnMut(u64, Record, &Path) -> Result<(), E>;

fn records<E: From<Error>>(files: &[PathBuf], each: EachRecord<'_, E>) -> Result<(), E> {
    let (mut number, mut checksum) = (0, None);
    for path in files {
        let io = Error::io("open", path);
        let file = File::open(path).map_err(&io)?;
        let (length, is_last) = (file.metadata().map_err(&io)?.len(), Some(path) == files.last());
        let mut segment = Segment { reader: BufReader::with_capacity(1 << 16, file), path, at: 0, length, is_last };
        let first = number;
        while let Some(record) = segment.next(checksum)? {
            // No checksum covers the type of a record.
            if (number == first + 1) != (record.kind == METADATA) {
                return Err(Error::damaged(path, "the metadata record is missing, misplaced or duplicated").into());
            }
            checksum = Some(record.checksum);
            number += 1;
            if record.kind != CHECKSUM {
                each(number, record, path)?;
            }
        }
        if segment.at == 0 {
            return Err(Error::damaged(path, "the file is empty").into());
        }
    }
    Ok(())
}

/// A file of the log that is being read.
struct Segment<'p> {
    reader: BufReader<File>,
    path: &'p Path,
    /// Where the next record begins.
    at: u64,
    length: u64,
    is_last: bool,
}

impl Segment<'_> {
    /// The next record. `checksum` is that of the one before.
    fn next(&mut self, checksum: Option<u32>) -> Result<Option<Record>, Error> {
        if self.at == self.length {
            return Ok(None);
        }
        let Some(word) = self.read(self.at, 8)? else { return self.cut_short() };
        let word = word.iter().rfold(0, |word, byte| word << 8 | u64::from(*byte));
        if word == 0 {
            return if self.rest_is_empty()? { Ok(None) } else { Err(self.damaged()) };
        }
        // The highest byte has the number of bytes that pad the record to a multiple of eight.
        let (bytes, padding) = (word & (u64::MAX >> 8), if word >> 63 == 1 { word >> 56 & 7 } else { 0 });
        if bytes > RECORD_BYTES_MAX {
            return Err(self.damaged());
        }
        let Some(data) = self.read(self.at + 8, bytes + padding)? else { return self.cut_short() };
        let end = self.at + 8 + bytes + padding;
        let record = Record::decode(data.slice(..bytes as usize)).ok().filter(|record| match record.kind {
            CHECKSUM => checksum.is_none_or(|checksum| checksum == record.checksum),
            _ => checksum.is_some_and(|checksum| crc32c::crc32c_append(checksum, &record.data) == record.checksum),
        });
        if record.is_some() {
            self.at = end;
            return Ok(record);
        }
        // A write that was interrupted ends between two sectors, and nothing follows it.
        let last_sector = &data[data.len().saturating_sub(((end - 1) % SECTOR + 1) as usize)..];
        let is_torn = self.is_last && last_sector.iter().all(|byte| *byte == 0) && self.rest_is_empty()?;
        if is_torn { Ok(None) } else { Err(self.damaged()) }
    }

    /// None if the file ends before.
    fn read(&mut self, at: u64, bytes: u64) -> Result<Option<Bytes>, Error> {
        if at + bytes > self.length {
            return Ok(None);
        }
        let mut data = vec![0; bytes as usize];
        self.reader.read_exact(&mut data).map_err(|source| Error::io("read", self.path)(source))?;
        Ok(Some(data.into()))
    }

    /// The file ends in a record. A crash does that only to a last file that has outgrown its first length.
    fn cut_short(&mut self) -> Result<Option<Record>, Error> {
        if self.is_last && self.length >= FILE_BYTES && !self.ends_with_zeros()? {
            Ok(None)
        } else {
            Err(self.damaged())
        }
    }

    /// True if the file still ends with its unused space, so that no write can have reached its end.
    fn ends_with_zeros(&self) -> Result<bool, Error> {
        let mut end = [0; SECTOR as usize];
        let read = std::os::unix::fs::FileExt::read_exact_at(self.reader.get_ref(), &mut end, self.length - SECTOR);
        read.map_err(Error::io("read", self.path)).map(|()| end == [0; SECTOR as usize])
    }

    fn rest_is_empty(&mut self) -> Result<bool, Error> {
        static ZEROS: [u8; 1 << 16] = [0; 1 << 16];
        loop {
            let buffer = self.reader.fill_buf().map_err(Error::io("read", self.path))?;
            let length = buffer.len().min(ZEROS.len());
            if length == 0 || buffer[..length] != ZEROS[..length] {
                return Ok(length == 0);
            }
            self.reader.consume(length);
        }
    }

    fn damaged(&self) -> Error {
        let advice = if self.is_last {
            " (after a power failure, start and stop etcd once so that it repairs its write-ahead log)"
        } else {
            ""
        };
        Error::damaged(self.path, format!("the record at byte {} is invalid or truncated{advice}", self.at))
    }
}

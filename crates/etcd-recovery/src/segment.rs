//! A segment is a file with the changes of consecutive revisions. `docs/internals/formats/backups.md` describes its bytes.

mod draft;
mod pieces;

use bytes::Bytes;
use kontiki_backups::destination::{DestinationError, write_generated};
use kontiki_kv::{Event, EventKind, KeyValue};
use kontiki_store::RecordedRevision;
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};
use sha2::{Digest, Sha256};

pub use self::draft::Draft;
use self::pieces::{Pieces, PiecesBuilder};
use crate::error::{BackupError, SegmentError};
use crate::names::{SegmentName, Timeline};
use crate::notes::{Found, Lease, Note};
use crate::repository::Repository;

const MAGIC: &[u8; 16] = b"kontiki-changes\n";
const FORMAT: u32 = 1;
/// The tag of `Body::records`.
const RECORDS: u32 = 3;
/// A segment ends with the revision that makes it longer than this.
pub const SEGMENT_BYTES: usize = 4 << 20;

#[derive(Message)]
struct Body {
    #[prost(fixed64, tag = "1")]
    cluster: u64,
    #[prost(string, tag = "2")]
    timeline: String,
    /// Each is a [`Record`].
    #[prost(bytes = "bytes", repeated, tag = "3")]
    records: Vec<Bytes>,
}

/// One revision.
#[derive(Clone, PartialEq, Message)]
pub struct Record {
    /// The revision.
    #[prost(int64, tag = "1")]
    pub revision: i64,
    /// When the member saw it.
    #[prost(uint64, tag = "2")]
    pub time: u64,
    /// True if the member read it later from its MVCC history. It was then made at some moment before `time`.
    #[prost(bool, tag = "3")]
    pub is_late: bool,
    #[prost(message, repeated, tag = "4")]
    changes: Vec<Change>,
    #[prost(message, repeated, tag = "5")]
    leases: Vec<Lease>,
    #[prost(int64, tag = "6")]
    compacted: i64,
    /// The changes of users, roles and leases since the revision before.
    #[prost(message, repeated, tag = "7")]
    pub notes: Vec<Note>,
    /// False if the member did not see them, or was of a version that saved none.
    #[prost(bool, tag = "8")]
    pub has_all_notes: bool,
    /// In the first record of a segment: the fingerprint of the revision before, if the member still had that.
    #[prost(string, optional, tag = "9")]
    follows: Option<String>,
}

/// A put, or a deletion if the version is zero.
#[derive(Clone, PartialEq, Message)]
struct Change {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    value: Bytes,
    #[prost(int64, tag = "3")]
    create_revision: i64,
    #[prost(int64, tag = "4")]
    version: i64,
    #[prost(int64, tag = "5")]
    lease: i64,
}

/// A record in bytes.
#[derive(Clone, Debug)]
pub struct Encoded {
    /// Its revision.
    pub revision: i64,
    /// Its time.
    pub time: u64,
    /// The total length of the keys that it deletes.
    pub deleted_bytes: usize,
    bytes: Pieces,
}

impl Encoded {
    /// The number of its bytes.
    pub fn size(&self) -> usize {
        self.bytes.len()
    }
}

impl Record {
    /// By how much it changes the number of keys.
    pub fn growth(&self) -> i64 {
        self.changes.iter().map(|change| i64::from(change.version == 1) - i64::from(change.version == 0)).sum()
    }

    /// False if it only carries notes, because its revision was not made yet.
    pub fn is_revision(&self) -> bool {
        !self.changes.is_empty()
    }

    /// A digest of its changes, which does not depend on who recorded them and when.
    pub fn fingerprint(&self) -> String {
        let mut draft = Draft::new(self.revision);
        self.changes.iter().for_each(|change| draft.push(change));
        draft.fingerprint()
    }

    /// The fingerprint that a revision has in this record's history, if the record says.
    pub fn fingerprint_of(&self, revision: i64) -> Option<String> {
        if self.revision == revision {
            return self.is_revision().then(|| self.fingerprint());
        }
        self.follows.clone().filter(|_| self.revision - 1 == revision)
    }

    /// False if the records of a later segment show that they are from another history.
    pub fn is_continued_by(&self, records: &[Record]) -> bool {
        let expected = records.iter().find_map(|record| record.fingerprint_of(self.revision));
        expected.is_none_or(|expected| expected == self.fingerprint())
    }

    /// The form that a restore needs.
    pub fn recorded(self) -> RecordedRevision {
        let Record { revision, changes, leases, compacted, .. } = self;
        let event = |Change { key, value, create_revision, version, lease }| Event {
            kind: if version == 0 { EventKind::Delete } else { EventKind::Put },
            kv: KeyValue { key, create_revision, mod_revision: revision, version, value, lease },
            prev_kv: None,
        };
        let leases = leases.into_iter().map(|lease| (lease.id, lease.ttl)).collect();
        RecordedRevision { revision, events: changes.into_iter().map(event).collect(), leases, compacted }
    }
}

/// Writes consecutive records, of which there is at least one, with the notes on them. `follows` is the fingerprint of the
/// revision before.
pub fn write(
    repository: &Repository,
    timeline: Timeline,
    mut follows: Option<String>,
    records: &[Encoded],
    found: Found,
) -> Result<SegmentName, BackupError> {
    let until = records.iter().map(|record| record.time).max().unwrap_or(0);
    let name = SegmentName {
        timeline,
        first: records[0].revision,
        last: records[records.len() - 1].revision,
        until,
        is_inherited: false,
    };
    let mut notes = found.notes.into_iter().peekable();
    let mut file = begin_file(repository, &name);
    for record in records {
        let notes = std::iter::from_fn(|| notes.next_if(|note| note.revision <= record.revision)).collect();
        let has_all_notes = record.revision > found.unknown_until;
        let more = Record { notes, has_all_notes, follows: follows.take(), ..Record::default() };
        // In protobuf, the bytes of two messages together are one message with the fields of both.
        encode_key(RECORDS, WireType::LengthDelimited, file.buffer());
        encode_varint((record.size() + more.encoded_len()) as u64, file.buffer());
        file.append(&record.bytes);
        more.encode_raw(file.buffer());
    }
    assert!(notes.next().is_none(), "every note is on one of the records");
    write_file(repository, name, file)
}

/// Writes the notes on a revision that was not made yet. The file's name is later than the time `after`, whatever the
/// clock has done, because the newest of these files counts.
pub fn write_notes(
    repository: &Repository,
    timeline: Timeline,
    revision: i64,
    notes: &[Note],
    after: u64,
) -> Result<SegmentName, BackupError> {
    let until = notes.iter().map(|note| note.time).fold(after + 1, u64::max);
    let record = Record { revision, notes: notes.to_vec(), ..Record::default() };
    let name = SegmentName { timeline, first: revision, last: revision - 1, until, is_inherited: false };
    let mut file = begin_file(repository, &name);
    prost::encoding::message::encode(RECORDS, &record, file.buffer());
    write_file(repository, name, file)
}

/// The part of a file that comes before its records.
fn begin_file(repository: &Repository, name: &SegmentName) -> PiecesBuilder {
    let mut file = PiecesBuilder::default();
    file.buffer().extend_from_slice(MAGIC);
    file.buffer().extend_from_slice(&FORMAT.to_be_bytes());
    let body = Body { cluster: repository.name.cluster, timeline: name.timeline.to_string(), records: Vec::new() };
    body.encode_raw(file.buffer());
    file
}

/// Adds the checksum to a file, writes the file and reads it back.
fn write_file(repository: &Repository, name: SegmentName, mut file: PiecesBuilder) -> Result<SegmentName, BackupError> {
    let digest = file.sha256();
    file.buffer().extend_from_slice(&digest);
    let file = file.finish();

    let destination = &*repository.destination;
    let path = repository.segment_path(&name);
    let mut pieces = file.iter().cloned();
    write_generated::<BackupError>(destination, &path, file.len() as u64, || Ok(pieces.next()))?;
    let is_intact = file.equals(destination.read(&path)?);
    if !is_intact.map_err(|error| DestinationError::failed("read", destination.show(&path), error))? {
        destination.remove(&path)?;
        return Err(BackupError::Altered { path: destination.show(&path) });
    }
    Ok(name)
}

/// Reads a segment, and checks that it is whole and contains what its name says.
pub fn read(repository: &Repository, name: &SegmentName) -> Result<Vec<Record>, BackupError> {
    let path = repository.segment_path(name);
    let file = Bytes::from(repository.destination.read_all(&path)?);
    decode(&file, repository.name.cluster, name)
        .map_err(|problem| BackupError::Segment { path: repository.destination.show(&path), problem })
}

fn decode(file: &Bytes, cluster: u64, name: &SegmentName) -> Result<Vec<Record>, SegmentError> {
    let (content, digest) = file.split_last_chunk::<32>().ok_or(SegmentError::Corrupt)?;
    if Sha256::digest(content)[..] != digest[..] {
        return Err(SegmentError::Corrupt);
    }
    let (format, body) =
        content.strip_prefix(MAGIC).and_then(<[u8]>::split_first_chunk).ok_or(SegmentError::Misnamed)?;
    match u32::from_be_bytes(*format) {
        FORMAT => {}
        format => return Err(SegmentError::LaterFormat(format)),
    }
    let body = Body::decode(file.slice_ref(body)).map_err(|_| SegmentError::Misnamed)?;
    let records: Result<Vec<Record>, _> = body.records.into_iter().map(Record::decode).collect();
    let records = records.map_err(|_| SegmentError::Misnamed)?;
    let fits = (body.cluster, body.timeline) == (cluster, name.timeline.to_string())
        && records.iter().map(|record| record.revision).eq(name.first..=name.last.max(name.first));
    if fits { Ok(records) } else { Err(SegmentError::Misnamed) }
}

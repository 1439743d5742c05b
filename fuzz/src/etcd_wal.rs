//! etcd's write-ahead log (WAL), the membership changes in it, and the `*.snap` file.
//!
//! An input is a mode byte and a list of parts. The first part is the `*.snap` file, and the others are either whole WAL
//! files or single records.

use std::path::Path;
use std::sync::LazyLock;

use kontiki_etcd_files::{Directory, Entry, Error, Log};
use prost::Message;
use prost::encoding::{bytes as bytes_field, uint64};

use crate::etcd_database;
use crate::input::{self, with_mode};
use crate::memory::{self, MIB};

/// Each part is a WAL file.
const FILES: u8 = 0;
/// Each part is a record, which the target frames. An empty part starts the next file.
const RECORDS: u8 = 1;
const FILES_MAX: usize = 3;

static DATABASE: LazyLock<Vec<u8>> =
    LazyLock::new(|| std::fs::read(etcd_database::write(&etcd_database::sample(1, 1))).unwrap());

pub fn check(input: &[u8]) {
    let Some((mode, rest)) = input.split_first() else { return };
    let parts = input::split(rest);
    let files = match *mode {
        FILES => parts[1..].iter().map(|file| file.to_vec()).collect(),
        RECORDS => frame(&parts[1..]),
        _ => return,
    };
    let member = tempfile::tempdir().unwrap();
    let wal = member.path().join("wal");
    std::fs::create_dir(&wal).unwrap();
    for (number, file) in files.iter().take(FILES_MAX).enumerate() {
        std::fs::write(wal.join(format!("{number:016x}-{:016x}.wal", 0)), file).unwrap();
    }
    memory::at_most(MIB + 1024 * input.len(), || {
        let Ok(log) = Log::open(&wal) else { return };
        check_entries(&log);
        check_replay(member.path(), &wal, parts[0]);
    });
}

fn check_entries(log: &Log) {
    let mut last = log.base;
    let read = log.entries(|entry| {
        assert_eq!(entry.index, last + 1, "entries are contiguous");
        last = entry.index;
        Ok::<(), Error>(())
    });
    read.expect("a log that was opened can be read");
    assert_eq!(last, log.last.0);
    assert!(log.commit <= last);
}

fn check_replay(member: &Path, wal: &Path, snap_file: &[u8]) {
    let snap = member.join("snap");
    std::fs::create_dir(&snap).unwrap();
    std::fs::write(snap.join("db"), &*DATABASE).unwrap();
    std::fs::write(snap.join(format!("{:016x}-{:016x}.snap", 1, 1)), snap_file).unwrap();
    let Ok(mut directory) = Directory::open(member, wal) else { return };
    let mut last = directory.meta.index;
    let _ = directory.replay(|entry| {
        assert!(entry.index > last, "no entry is applied twice");
        last = entry.index;
        Ok::<(), Error>(())
    });
}

/// Writes records into files, each with its length in front and padded to a multiple of eight bytes.
fn frame(records: &[impl AsRef<[u8]>]) -> Vec<Vec<u8>> {
    let mut files = Vec::new();
    for records in records.split(|record| record.as_ref().is_empty()) {
        let mut file = Vec::new();
        for record in records.iter().map(AsRef::as_ref) {
            let padded = input::pad(record, 8);
            let padding = (padded.len() - record.len()) as u64;
            let padding_bits = if padding > 0 { (0x80 | padding) << 56 } else { 0 };
            file.extend((record.len() as u64 | padding_bits).to_le_bytes());
            file.extend(padded);
        }
        files.push(file);
    }
    files
}

/// Encodes a protobuf message from numeric fields and one bytes field. Kontiki has no encoder for WAL records.
fn message(numbers: &[(u32, u64)], data: Option<(u32, &[u8])>) -> Vec<u8> {
    let mut out = Vec::new();
    for (tag, number) in numbers {
        uint64::encode(*tag, number, &mut out);
    }
    if let Some((tag, data)) = data {
        bytes_field::encode(tag, &data.to_vec(), &mut out);
    }
    out
}

pub fn seeds() -> Vec<Vec<u8>> {
    let record = |kind, data: &[u8]| message(&[(1, kind), (2, crc32c::crc32c(data).into())], Some((3, data)));
    let metadata = record(1, &message(&[(1, 7), (2, 9)], None));
    let entry =
        |kind, term, index, data: Vec<u8>| record(2, &Entry { kind, term, index, data: data.into() }.encode_to_vec());
    let state = |term, commit| record(3, &message(&[(1, term), (3, commit)], None));
    let checksum = record(4, &[]);
    let snapshot = |index, term| record(5, &message(&[(1, index), (2, term)], None));

    let put = message(&[], Some((4, b"put")));
    let add_member = message(&[(2, 0), (3, 8)], Some((4, br#"{"peerURLs":["http://m2"],"isLearner":true}"#)));
    let attributes = message(&[], Some((1, b"m2")));
    let publish = message(&[], Some((1301, &message(&[(1, 8)], Some((2, &attributes))))));
    let records = [
        checksum.clone(),
        metadata.clone(),
        snapshot(0, 0),
        entry(0, 1, 1, Vec::new()),
        entry(1, 1, 2, add_member),
        entry(0, 1, 3, publish),
        entry(0, 1, 4, put.clone()),
        state(1, 3),
        Vec::new(),
        checksum,
        metadata,
        snapshot(1, 1),
        entry(0, 2, 4, put),
        state(2, 4),
    ];

    let store = br#"{"Root":{"Children":{"0":{"Children":{"members":{"Children":{"7":{"Children":{"raftAttributes":
        {"Value":"{\"peerURLs\":[\"http://m1\"]}"}}}}},"removed_members":{"Children":{"6":{}}}}}}}}"#;
    let snap_file = message(&[], Some((2, &message(&[], Some((1, store))))));
    let seed = |mode, snap_file: &[u8], parts: &[Vec<u8>]| {
        with_mode(mode, &input::join(&[&[snap_file.to_vec()], parts].concat()))
    };
    vec![
        seed(RECORDS, &snap_file, &records),
        seed(RECORDS, &[], &records[..8]),
        seed(FILES, &[], &frame(&records)),
        seed(FILES, &[], &[input::pad(&frame(&records)[0], 512)]),
    ]
}

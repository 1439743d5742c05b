//! Snapshots of the etcd store, which are also its full backups: the file, its pieces, and the rows of the state.
//!
//! An input is a mode byte and the file without its SHA-256, which the target computes.

use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use kontiki_kv::{
    KeptSegments, KeyRange, Kv, KvError, Options, RangeRequest, SnapshotSink, SnapshotTally, StateReport, check_state,
};
use kontiki_store::{SnapshotFile, SnapshotStream, verify_snapshot};
use redb::StorageBackend;
use redb::backends::InMemoryBackend;
use sha2::{Digest, Sha256};
use tempfile::NamedTempFile;

use crate::commands;
use crate::input::{self, with_mode};
use crate::memory::{self, MIB};

/// The rest of the input is the file.
const FILE: u8 = 0;
/// The parts of the input are the pieces of a state, as a leader also sends them to a follower.
const PIECES: u8 = 1;
const SECTOR_BYTES: usize = 512;
const DIGEST_BYTES: usize = 32;

pub fn check(input: &[u8]) {
    match input {
        [FILE, content @ ..] => memory::at_most(MIB + 16 * input.len(), || check_file(content)),
        [PIECES, pieces @ ..] => {
            let pieces: Vec<Bytes> = input::split(pieces).into_iter().map(Bytes::copy_from_slice).collect();
            memory::at_most(32 * MIB, || check_pieces(&pieces));
        }
        _ => {}
    }
}

/// Compares the two readers of snapshot files. The streaming reader is stricter about padding.
fn check_file(content: &[u8]) {
    let mut bytes = input::pad(content, SECTOR_BYTES);
    bytes.extend(Sha256::digest(&bytes));
    let verified = verify_snapshot(&mut &bytes[..], bytes.len() as u64, Path::new("snapshot"));

    let file = NamedTempFile::new().unwrap();
    std::fs::write(&file, &bytes).unwrap();
    let summary = SnapshotFile::open(file.path(), true, &mut |_| ()).and_then(|file| file.summary(&mut |_| ()));
    if let Ok(verified) = verified {
        assert_eq!(summary.expect("a verified snapshot can be read").header, verified.header);
    }
}

fn check_pieces(pieces: &[Bytes]) {
    let mut tally = SnapshotTally::default();
    if pieces.iter().try_for_each(|piece| tally.take(piece)).is_err() {
        return;
    }
    let keys = tally.keys();
    let Ok(tally) = tally.finish() else { return };
    let Ok(file) = restore(pieces) else { return };

    let report = check_state(KeptSegments::none(), file.clone(), &mut |_, _| ());
    let consistent = report.ok().filter(|report| report.findings.is_empty());
    let opened = Kv::open(file, Options::default());
    if let Some(report) = &consistent {
        assert!(opened.is_ok(), "a state that passes the check can be opened");
        assert_eq!(report.keys, keys);
    }
    let Ok(kv) = opened else { return };
    assert_eq!(kv.applied(), (tally.index, tally.term));
    assert_eq!(kv.revision(), tally.revision);
    check_reads(&kv, consistent);
}

fn restore(pieces: &[Bytes]) -> Result<SharedFile, KvError> {
    let file = SharedFile::default();
    let mut sink = SnapshotSink::create(file.clone(), 1)?;
    for piece in pieces {
        sink.write(piece)?;
    }
    sink.finish()?;
    Ok(file)
}

/// Reads every table. A read may fail unless the state is `consistent`.
fn check_reads(kv: &Kv, consistent: Option<StateReport>) {
    let reader = kv.reader();
    let everything =
        RangeRequest { range: KeyRange { key: "\0".into(), range_end: "\0".into() }, ..Default::default() };
    let latest = reader.range(&everything);
    let _ = reader.range(&RangeRequest { revision: 3, ..everything });
    let _ = reader.events(kv.compacted().max(1), usize::MAX, usize::MAX);
    let _ = reader.size();
    let _ = reader.alarms();
    let _ = reader.members();
    let _ = reader.standings();
    let leases = reader.leases();
    if let Some(report) = consistent {
        assert!(latest.is_ok(), "a state that passes the check can be read");
        assert_eq!(leases.unwrap().len() as u64, report.leases);
    }
}

/// A state file in memory that can be opened several times.
#[derive(Clone, Debug, Default)]
struct SharedFile(Arc<InMemoryBackend>);

impl StorageBackend for SharedFile {
    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.0.read(offset, out)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.0.write(offset, data)
    }
}

pub fn seeds() -> Vec<Vec<u8>> {
    let mut seeds = Vec::new();
    for history in commands::histories() {
        let mut kv = Kv::open(SharedFile::default(), Options::default()).unwrap();
        for (index, command) in (1..).zip(&history) {
            kv.batch().apply(index, 1, command).unwrap();
        }
        let checkpoint = kv.begin_checkpoint(Bytes::from("configuration")).unwrap();
        drop(kv.finish_checkpoint(checkpoint.run().unwrap()));

        let mut source = kv.snapshot();
        let pieces: Vec<Bytes> = std::iter::from_fn(|| source.next_rows(200).unwrap()).collect();
        seeds.push(with_mode(PIECES, &input::join(&pieces)));

        let mut stream = SnapshotStream::of_state(kv.snapshot());
        let file: Vec<u8> = std::iter::from_fn(|| stream.next_blob().unwrap()).flat_map(|blob| blob.bytes).collect();
        seeds.push(with_mode(FILE, input::trim(&file[..file.len() - DIGEST_BYTES])));
    }
    seeds
}

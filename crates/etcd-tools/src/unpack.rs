//! Makes a snapshot of ours a state in a temporary file, because only a state can be read in the order of its history.

use std::path::Path;
use std::sync::Arc;

use kontiki_cli::progress::Progress;
use kontiki_kv::{Kv, KvError, Options, SnapshotSink};
use kontiki_store::{SnapshotError, SnapshotFile, SnapshotHeader};

use crate::etcd::scratch::Scratch;
use crate::etcd::{Error, temporary_file};

/// The state of a snapshot file. It is kept in `dir`.
pub fn unpack(path: &Path, dir: &Path) -> Result<(Kv, SnapshotHeader), Error> {
    let file = temporary_file(dir)?;
    let progress = Progress::of_bytes("reading", 2 * path.metadata().map_or(0, |found| found.len()));
    let snapshot = SnapshotFile::open(path, true, &mut |bytes| progress.advance(bytes))?;
    let mut sink = SnapshotSink::create(Scratch::new(Arc::clone(&file)), 0)?;
    snapshot.pieces(&mut |offset, piece| {
        progress.advance(piece.len() as u64);
        sink.write(&piece).map_err(|source| match source {
            KvError::Snapshot { .. } => {
                SnapshotError::Content { path: path.to_owned(), offset, what: source.to_string() }
            }
            source => SnapshotError::Kv { path: dir.to_owned(), source },
        })
    })?;
    sink.finish()?;
    Ok((Kv::open(Scratch::new(file), Options::default())?, *snapshot.header()))
}

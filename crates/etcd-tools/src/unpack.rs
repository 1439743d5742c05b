//! Makes a snapshot of ours a state in a temporary file, because only a state can be read in the order of its history.

use std::fs::File;
use std::path::Path;

use kontiki_cli::progress::Progress;
use kontiki_etcd_files::Error as FileError;
use kontiki_kv::{Kv, KvError, Options, SnapshotSink};
use kontiki_store::{SnapshotError, SnapshotFile, SnapshotHeader};

use crate::etcd::scratch::Scratch;
use crate::etcd::{Error, temporary_file};

/// The state of a snapshot file. It is kept in `dir`.
pub fn unpack(path: &Path, dir: &Path) -> Result<(Kv, SnapshotHeader), Error> {
    unpack_into(temporary_file(dir)?, path, dir)
}

/// The same, with an empty temporary file in `dir` that the caller has created.
pub fn unpack_into(file: File, path: &Path, dir: &Path) -> Result<(Kv, SnapshotHeader), Error> {
    let progress = Progress::of_bytes("reading", 2 * path.metadata().map_or(0, |found| found.len()));
    let snapshot = SnapshotFile::open(path, true, &mut |bytes| progress.advance(bytes))?;
    let same = file.try_clone().map_err(FileError::io("use a temporary file in", dir))?;
    let mut sink = SnapshotSink::create(Scratch::new(same), 0)?;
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

//! Makes a snapshot of ours a state in a temporary file, because only a state can be read in the order of its history.

use std::io::Read;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use kontiki_cli::progress::Progress;
use kontiki_kv::{Kv, KvError, Options, SnapshotSink};
use kontiki_store::{SnapshotError, SnapshotFile, SnapshotHeader, read_arriving_snapshot};
use kontiki_world::freeing::SharedFile;

use crate::etcd::scratch::Scratch;
use crate::etcd::{Error, temporary_file};

/// The state of a snapshot file. It is kept in `dir`.
pub fn unpack(path: &Path, dir: &Path) -> Result<(Kv, SnapshotHeader), Error> {
    let progress = Progress::of_bytes("reading", 2 * path.metadata().map_or(0, |found| found.len()));
    let mut state = Unpacking::begin(path, dir)?;
    let snapshot = SnapshotFile::open(path, true, &mut |bytes| progress.advance(bytes))?;
    snapshot.pieces(&mut |offset, piece| {
        progress.advance(piece.len() as u64);
        state.add(offset, &piece)
    })?;
    Ok((state.finish()?, *snapshot.header()))
}

/// The same for a snapshot that is still arriving. `name` is for error messages.
pub fn unpack_arriving(source: &mut dyn Read, name: &Path, dir: &Path) -> Result<Kv, Error> {
    let mut state = Unpacking::begin(name, dir)?;
    read_arriving_snapshot(source, name, &mut |offset, piece| state.add(offset, &piece))?;
    state.finish()
}

struct Unpacking<'p> {
    sink: SnapshotSink,
    file: Arc<SharedFile>,
    source: &'p Path,
    dir: &'p Path,
}

impl<'p> Unpacking<'p> {
    fn begin(source: &'p Path, dir: &'p Path) -> Result<Self, Error> {
        let file = temporary_file(dir)?;
        let sink = SnapshotSink::create(Scratch::new(Arc::clone(&file)), 0)?;
        Ok(Unpacking { sink, file, source, dir })
    }

    fn add(&mut self, offset: u64, piece: &Bytes) -> Result<(), SnapshotError> {
        self.sink.write(piece).map_err(|source| match source {
            KvError::Snapshot { .. } => {
                SnapshotError::Content { path: self.source.to_owned(), offset, what: source.to_string() }
            }
            source => SnapshotError::Kv { path: self.dir.to_owned(), source },
        })
    }

    fn finish(self) -> Result<Kv, Error> {
        self.sink.finish()?;
        Ok(Kv::open(Scratch::new(self.file), Options::default())?)
    }
}

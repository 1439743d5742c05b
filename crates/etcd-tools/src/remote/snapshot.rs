//! Receives a snapshot of etcd or Kontiki into a temporary file, and reads its history in bounded memory.

use std::io::{self, BufReader, Read};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use kontiki_api::rpc::SnapshotResponse;
use kontiki_cli::spool::SpoolFile;
use kontiki_etcd_files::schema::{self, Meta, Place};
use kontiki_etcd_files::{Database, Error as FileError};
use kontiki_etcd_recovery::standby::{CallError, Snapshot, SnapshotContents};
use kontiki_kv::{KeyValue, Kv, Written};
use kontiki_world::data_dir::SNAPSHOT_MAGIC;
use kontiki_world::steady::Steady;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tonic::Streaming;

use super::link::broken_stream;
use crate::etcd::{Error, load, spool_file};
use crate::unpack::unpack_arriving;

/// A snapshot is given up if no part of it arrives for this long.
const SILENCE_MAX: Duration = Duration::from_secs(60);
/// How many parts may wait for the thread that stores them.
const WAITING_BLOBS: usize = 32;
/// The size of the portions in which the history is handed over.
const PORTION_BYTES: usize = 1 << 20;

enum Versions {
    Etcd(Database, Meta),
    Kontiki(Kv),
}

struct History {
    versions: Versions,
    /// The file of etcd's database. It is declared last, so that it is freed after its reader has been dropped.
    _spool: Option<SpoolFile>,
}

pub struct SpooledSnapshot {
    contents: SnapshotContents,
    history: Arc<History>,
    /// The output of the thread that reads the history. Dropping it ends that thread.
    portions: Option<mpsc::Receiver<Result<Vec<KeyValue>, Error>>>,
}

fn unusable(error: impl std::fmt::Display) -> CallError {
    CallError::Rejected(format!("cannot copy the snapshot to TMPDIR and read it: {error}"))
}

pub async fn receive(mut parts: Streaming<SnapshotResponse>) -> Result<SpooledSnapshot, CallError> {
    let (blobs, waiting) = mpsc::channel(WAITING_BLOBS);
    // Unlike the runtime's blocking tasks, a thread does not delay the exit of the command.
    let (sender, opened) = oneshot::channel();
    std::thread::spawn(move || drop(sender.send(open(Blobs { waiting, current: Bytes::new() }))));
    loop {
        let part = timeout(SILENCE_MAX, parts.message()).await;
        let part = part.map_err(|_| CallError::Unavailable("the transfer of its snapshot has stalled".to_owned()))?;
        let part = part.map_err(|status| broken_stream("the transfer of its snapshot", Some(status)))?;
        let Some(part) = part else { break };
        if blobs.send(part.blob).await.is_err() {
            break; // the thread has failed, and says why
        }
    }
    drop(blobs);
    opened.await.map_err(unusable)?.map_err(unusable)
}

/// The bytes of a transfer. One that breaks off looks like a truncated snapshot.
struct Blobs {
    waiting: mpsc::Receiver<Bytes>,
    current: Bytes,
}

impl Read for Blobs {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.current.is_empty() {
            let Some(next) = self.waiting.blocking_recv() else { return Ok(0) };
            self.current = next;
        }
        (&mut self.current).reader().read(buffer)
    }
}

fn open(mut blobs: Blobs) -> Result<SpooledSnapshot, Error> {
    let dir = std::env::temp_dir();
    let mut magic = Vec::new();
    let read = blobs.by_ref().take(SNAPSHOT_MAGIC.len() as u64).read_to_end(&mut magic);
    read.map_err(FileError::io("receive a snapshot into", &dir))?;
    let mut whole = Read::chain(magic.as_slice(), blobs);
    if magic == SNAPSHOT_MAGIC { open_kontiki(&mut whole, &dir) } else { open_etcd(whole, &dir) }
}

/// Unpacking during the transfer needs only one file, and the source's throttling of the transfer slows it down too.
fn open_kontiki(source: &mut dyn Read, dir: &Path) -> Result<SpooledSnapshot, Error> {
    let state = unpack_arriving(source, Path::new("the source's snapshot"), dir)?;
    let reader = state.reader();
    let leases = reader.leases()?;
    let accounts = reader.accounts();
    let contents = SnapshotContents { revision: reader.revision(), compacted: reader.compacted(), leases, accounts };
    let history = History { versions: Versions::Kontiki(state), _spool: None };
    Ok(SpooledSnapshot { contents, history: Arc::new(history), portions: None })
}

fn open_etcd(source: impl Read, dir: &Path) -> Result<SpooledSnapshot, Error> {
    let spool = spool_file(dir)?;
    let copied = io::copy(&mut BufReader::with_capacity(PORTION_BYTES, source), &mut Steady(spool.file()));
    copied.map_err(FileError::io("write a temporary file in", dir))?;
    let database = Database::open_snapshot(spool.path(), true)?;
    if !database.has_digest() {
        return Err(database.damaged("it ends before its integrity hash").into());
    }
    let meta = Meta::read(&database)?;
    let leases = load::leases(&database)?;
    let accounts = load::accounts(&database)?;
    let contents = SnapshotContents { revision: meta.compacted.max(1), compacted: meta.compacted, leases, accounts };
    let history = History { versions: Versions::Etcd(database, meta), _spool: Some(spool) };
    Ok(SpooledSnapshot { contents, history: Arc::new(history), portions: None })
}

/// Why reading the history has ended early.
enum Stop {
    Failed(Error),
    Unwanted,
}

impl<E: Into<Error>> From<E> for Stop {
    fn from(error: E) -> Stop {
        Stop::Failed(error.into())
    }
}

/// The version without a key that stands for the empty row of a bumped revision.
fn bump_at(row_key: &[u8]) -> Option<Written> {
    let Place { revision, sub, .. } = Place::decode(row_key)?;
    Some(Written { kv: KeyValue { mod_revision: revision, ..KeyValue::default() }, sub, deleted: true })
}

/// Sends all versions, and then an empty portion.
fn read(history: &History, portions: &mpsc::Sender<Result<Vec<KeyValue>, Error>>) -> Result<(), Stop> {
    let send = |portion| portions.blocking_send(Ok(portion)).map_err(|_| Stop::Unwanted);
    let mut portion = Vec::new();
    let mut bytes = 0;
    let mut add = |Written { kv, deleted, .. }| {
        bytes += size_of::<KeyValue>() + kv.key.len() + kv.value.len();
        let deletion = |kv: KeyValue| KeyValue { key: kv.key, mod_revision: kv.mod_revision, ..KeyValue::default() };
        portion.push(if deleted { deletion(kv) } else { kv });
        if bytes < PORTION_BYTES {
            return Ok(());
        }
        bytes = 0;
        send(std::mem::take(&mut portion))
    };
    match &history.versions {
        Versions::Kontiki(state) => state.reader().history(&mut add)?,
        Versions::Etcd(database, meta) => database.rows(schema::KEYS, |key, row| {
            let version = load::version(database, meta, &key, row)?;
            version.or_else(|| bump_at(&key)).map_or(Ok(()), &mut add)
        })?,
    }
    if !portion.is_empty() {
        send(portion)?;
    }
    send(Vec::new())
}

impl Snapshot for SpooledSnapshot {
    fn contents(&self) -> &SnapshotContents {
        &self.contents
    }

    async fn next_versions(&mut self) -> Result<Vec<KeyValue>, CallError> {
        let portions = self.portions.get_or_insert_with(|| {
            let (sender, portions) = mpsc::channel(2);
            let history = Arc::clone(&self.history);
            std::thread::spawn(move || {
                if let Err(Stop::Failed(error)) = read(&history, &sender) {
                    drop(sender.blocking_send(Err(error)));
                }
            });
            portions
        });
        // A thread that has died must not look like the end of the history.
        portions.recv().await.ok_or_else(|| unusable("its history ends unexpectedly"))?.map_err(unusable)
    }

    fn rewind(&mut self) {
        self.portions = None;
    }
}

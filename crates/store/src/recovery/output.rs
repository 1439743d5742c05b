//! Writes the state files and the logs of the recovered member.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use kontiki_engine::configuration_payload;
use kontiki_kv::{Kv, KvError, Options as KvOptions, SnapshotSink, SnapshotSource};
use kontiki_log::{Entry, Identity as LogIdentity, Log, Write};
use kontiki_raft::{Attributes, Configuration, GroupId, HardState, Incarnation, LogPosition, NodeId, Term, Ticket};
use kontiki_world::{DirectoryLock, Disk, Entropy, OpenMode};

use super::error::{RecoveryError, state_error, write_error};
use super::merge::Merge;
use crate::data_dir::StateDir;

/// The size of one piece of a state, and of one batch of the log.
const PIECE_BYTES: usize = 1 << 20;

/// The member that a recovery creates.
#[derive(Clone)]
pub struct Output {
    /// Its disk.
    pub disk: Arc<dyn Disk>,
    /// The directory `member` in its data directory.
    pub member_dir: PathBuf,
    /// The cluster's ID.
    pub cluster_id: u64,
    /// The member's ID.
    pub member_id: u64,
    /// Its new incarnation.
    pub incarnation: Incarnation,
    /// The settings of its logs.
    pub log: kontiki_log::Options,
    /// For the salts of checksums.
    pub entropy: Arc<dyn Entropy>,
    /// The time of the recovery, in milliseconds since 1970.
    pub now_ms: u64,
}

impl Output {
    /// The configuration in which this member is the only one.
    pub(super) fn alone(&self) -> Configuration {
        let id = NodeId(self.member_id);
        let mut alone = Configuration::of([id]);
        alone.set_attributes(id, Attributes { incarnation: Some(self.incarnation), ..Attributes::default() });
        alone
    }

    /// Creates the directory of a state file.
    pub(super) fn state_dir(&self, dir: &Path) -> Result<StateDir, RecoveryError> {
        let lock = Arc::new(DirectoryLock::unshared(dir));
        let state = StateDir::open(Arc::clone(&self.disk), dir, lock).map_err(write_error(dir))?;
        state.close(); // a full disk must be an error here, where a running member would wait
        Ok(state)
    }

    pub(super) fn kv_options(&self) -> KvOptions {
        KvOptions { salt: self.entropy.draw(), ..KvOptions::default() }
    }

    /// Opens a state file that was written before.
    pub(super) fn open_state(&self, state: &StateDir) -> Result<Kv, RecoveryError> {
        let path = state.current();
        let file = state.open_existing().map_err(write_error(&path))?;
        Kv::open(file, self.kv_options()).map_err(state_error(&path))
    }

    /// Copies a state as a snapshot, which verifies every row and includes the large values that a survivor has left in
    /// its log. The inner error means that the source is unusable.
    pub(super) fn copy_state(
        &self,
        mut source: SnapshotSource,
        state: &StateDir,
    ) -> Result<Result<(), KvError>, RecoveryError> {
        let path = state.current();
        let file = state.create_incoming().map_err(write_error(&path))?;
        let mut sink = SnapshotSink::create(file, self.entropy.draw()).map_err(state_error(&path))?;
        loop {
            match source.next_rows(PIECE_BYTES) {
                Ok(Some(rows)) => sink.write(&rows).map_err(state_error(&path))?,
                Ok(None) => break,
                Err(error) => {
                    drop(sink);
                    state.discard_incoming();
                    return Ok(Err(error));
                }
            }
        }
        sink.finish().map_err(state_error(&path))?;
        state.install_incoming().map_err(write_error(&path))?;
        Ok(Ok(()))
    }

    /// Creates an empty file in the directory `member`, durably.
    pub(super) fn mark(&self, path: &Path) -> Result<(), RecoveryError> {
        self.disk.open(path, OpenMode::ExistingOrNew).map_err(write_error(path))?;
        self.disk.sync_dir(&self.member_dir).map_err(write_error(path))
    }

    /// Removes a directory with all that is below it.
    pub(super) fn clear(&self, dir: &Path) -> io::Result<()> {
        if !self.disk.exists(dir)? {
            return Ok(());
        }
        for name in self.disk.list_dirs(dir)? {
            self.clear(&dir.join(name))?;
        }
        self.disk.clear_dir(dir)
    }

    /// Creates a log.
    pub(super) fn create_log(&self, dir: &Path) -> Result<LogWriter, RecoveryError> {
        let identity = LogIdentity { cluster_id: self.cluster_id, member_id: self.member_id };
        let (log, _) = Log::open(Arc::clone(&self.disk), dir, identity, self.log)?;
        Ok(LogWriter {
            log,
            dir: dir.to_owned(),
            member: NodeId(self.member_id),
            alone: configuration_payload(&self.alone()),
            staged_bytes: 0,
        })
    }
}

/// A log that is being filled.
pub(super) struct LogWriter {
    log: Log,
    dir: PathBuf,
    member: NodeId,
    /// The payload of the entry that makes the member the only voter.
    alone: Bytes,
    staged_bytes: u64,
}

impl LogWriter {
    /// Adds a group with its recovered entries. They are followed, in a new term, by the configuration of the member
    /// alone and by `commands`. At its first start the member is a quorum, and so commits all of them.
    pub fn add_forced(
        &mut self,
        group: GroupId,
        merge: &Merge,
        mut entries: Vec<Entry>,
        commands: Vec<Bytes>,
    ) -> Result<(), RecoveryError> {
        let term = Term(merge.term.0 + 1);
        let mut index = merge.last().index;
        for payload in [self.alone.clone()].into_iter().chain(commands) {
            index = index.next();
            entries.push(Entry { index, term, payload });
        }
        if merge.base != LogPosition::START {
            self.log.reset(group, merge.base);
        }
        let mut hard_state = Some(HardState { term, voted_for: Some(self.member) });
        for entry in entries {
            self.staged_bytes += entry.size();
            self.log.save(Write { group, ticket: Ticket(1), hard_state: hard_state.take(), entries: vec![entry] });
            if self.staged_bytes >= PIECE_BYTES as u64 {
                self.flush()?;
            }
        }
        Ok(())
    }

    /// Adds a group whose log begins after a state. If that state does not exist, the member treats it as corrupt. Without
    /// this record, it could create the tenant again without any keys, and clients would take that for their data.
    pub fn add_without_entries(&mut self, group: GroupId, state: LogPosition) {
        let hard_state = Some(HardState { term: state.term, voted_for: None });
        self.log.reset(group, state);
        self.log.save(Write { group, ticket: Ticket(1), hard_state, entries: Vec::new() });
        self.staged_bytes += 1;
    }

    /// Makes everything durable.
    pub fn finish(mut self) -> Result<Log, RecoveryError> {
        self.flush()?;
        Ok(self.log)
    }

    fn flush(&mut self) -> Result<(), RecoveryError> {
        if std::mem::take(&mut self.staged_bytes) == 0 {
            return Ok(());
        }
        // The log reports a full disk by making no progress.
        let job = self.log.start_write().ok_or_else(|| RecoveryError::Full(self.dir.clone()))?;
        let durable = self.log.finish_write(job.run()?);
        if durable.is_empty() { Err(RecoveryError::Full(self.dir.clone())) } else { Ok(()) }
    }
}

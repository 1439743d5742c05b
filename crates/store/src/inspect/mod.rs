//! Looks at the data directory of a stopped member. [`check()`] finds damage, and [`dump_log`] and [`dump_keys`] show
//! the content. They change nothing, and meanwhile the member cannot start.

mod check;
mod describe;
mod dump;
mod record;
mod tenants;
#[cfg(test)]
mod tests;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use kontiki_kv::{Inspection, KeptSegments};
use kontiki_raft::GroupId;
use kontiki_world::data_dir::is_store_dir;
use kontiki_world::{DirectoryLock, Disk, File, OpenMode, ReadOnlyDisk};

use crate::data_dir::{Identity, KeptFiles, Paths, etcds_file};
use crate::entry::GROUP;
use crate::error::StartError;

pub use check::{CheckReport, CheckStep, Finding, LogFigures, Severity, check};
pub use dump::{KeyFilter, LogFilter, dump_keys, dump_log, dump_tenant};
pub use record::{DumpRecord, DumpValue};
pub use tenants::{TenantLog, tenant_logs};

/// What to do with a directory that holds no member.
fn instead_of_a_member(dir: &Path) -> &'static str {
    if is_store_dir(dir) {
        "it belongs to a store of a sharded cluster. Start the store with `kontiki store`, then use `kontiki ranges` \
         to check its health or `kontiki ranges backup` to back up its data"
    } else {
        "specify the directory that the member or store was started with (--data-dir)"
    }
}

/// Why a data directory cannot be inspected.
#[derive(Debug, thiserror::Error)]
pub enum InspectError {
    /// The directory is not a data directory.
    #[error("{} is not a member's data directory: {}", .dir.display(), instead_of_a_member(.dir))]
    NoMember {
        /// The directory.
        dir: PathBuf,
    },
    /// A member is using it.
    #[error(
        "{} is in use{holder}: stop that process first, because the files cannot be inspected while they are changing",
        .dir.display()
    )]
    InUse {
        /// The directory.
        dir: PathBuf,
        /// " by process N", if known.
        holder: String,
    },
    /// The operating system refused.
    #[error("cannot {action} {}: {source}", .path.display())]
    Io {
        /// What was tried.
        action: &'static str,
        /// The path.
        path: PathBuf,
        /// The system's error.
        source: io::Error,
    },
    /// The identity is damaged or of another format, or the directory is etcd's.
    #[error(transparent)]
    Identity(#[from] StartError),
    /// The rest of the log cannot be read.
    #[error(transparent)]
    Log(#[from] kontiki_log::LogError),
    /// The rest of the state cannot be read.
    #[error("{}: {source}", .path.display())]
    State {
        /// The state file.
        path: PathBuf,
        /// What is wrong.
        source: kontiki_kv::KvError,
    },
}

/// The data directory of a stopped member.
#[derive(Debug)]
pub(crate) struct StoppedMember {
    pub disk: Arc<dyn Disk>,
    pub paths: Paths,
    /// The group in the log to which the state belongs.
    pub group: GroupId,
    /// Prevents a member from starting here. None if no member ever did.
    _lock: Option<DirectoryLock>,
}

impl StoppedMember {
    /// Opens a data directory. `wal_dir` is the directory of the log, if it is elsewhere.
    pub(crate) fn open(dir: &Path, wal_dir: Option<&Path>) -> Result<StoppedMember, InspectError> {
        let paths = Paths::at(dir.join("member"), wal_dir.map(Path::to_owned));
        let io = |action, path: &Path, source| InspectError::Io { action, path: path.to_owned(), source };
        if dir.is_file() || !paths.member.try_exists().map_err(|source| io("access", &paths.member, source))? {
            return Err(InspectError::NoMember { dir: dir.to_owned() });
        }
        if let Some(file) = etcds_file(&paths) {
            return Err(of_etcd(dir, &file));
        }
        let lock = DirectoryLock::observe(&paths.member).map_err(|source| {
            if source.kind() != io::ErrorKind::WouldBlock {
                return io("check the lock on", &paths.member, source);
            }
            let holder = DirectoryLock::holder(&paths.member).map(|pid| format!(" by process {pid}"));
            InspectError::InUse { dir: dir.to_owned(), holder: holder.unwrap_or_default() }
        })?;
        Ok(StoppedMember { disk: Arc::new(ReadOnlyDisk), paths, group: GROUP, _lock: lock })
    }

    /// The files in the directory `member` of any disk, without a lock.
    pub(crate) fn on_disk(disk: Arc<dyn Disk>, member_dir: &Path) -> StoppedMember {
        StoppedMember { disk, paths: Paths::at(member_dir.to_owned(), None), group: GROUP, _lock: None }
    }

    /// The files of the default tenant. The result does not hold the lock of the member.
    pub(crate) fn default_tenant(&self) -> StoppedMember {
        StoppedMember { disk: Arc::clone(&self.disk), paths: self.paths.clone(), group: GROUP, _lock: None }
    }

    /// The member's identity. None if the file is missing.
    pub(crate) fn identity(&self) -> Result<Option<Identity>, StartError> {
        Identity::read(&*self.disk, &self.paths.identity)
    }

    /// The path of the state file.
    pub(crate) fn state_path(&self) -> PathBuf {
        self.paths.state.join("state.redb")
    }

    /// Opens the state file. None if it is missing or empty.
    pub(crate) fn state_file(&self) -> Result<Option<ReadOnlyFile>, InspectError> {
        let path = self.state_path();
        let io = |source| InspectError::Io { action: "open", path: path.clone(), source };
        match self.disk.open(&path, OpenMode::Existing) {
            Ok(file) if file.is_empty().map_err(io)? => Ok(None),
            Ok(file) => Ok(Some(ReadOnlyFile(file))),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(source) => Err(io(source)),
        }
    }

    /// Segments of the log that the state needs.
    pub(crate) fn kept(&self) -> KeptSegments {
        KeptSegments::of(KeptFiles::new(self.disk.clone(), &self.paths.state, &self.paths.log))
    }

    /// The state. None if there is none.
    pub(crate) fn state(&self) -> Result<Option<Inspection>, InspectError> {
        let Some(file) = self.state_file()? else { return Ok(None) };
        match Inspection::open(self.kept(), file) {
            Ok(state) => Ok(Some(state)),
            Err(kontiki_kv::KvError::Empty) => Ok(None),
            Err(source) => Err(InspectError::State { path: self.state_path(), source }),
        }
    }
}

/// The error for a data directory of etcd.
fn of_etcd(dir: &Path, file: &Path) -> InspectError {
    let (dir, file) = (dir.display(), file.display());
    InspectError::Identity(StartError::Configuration(format!(
        "{dir} is an etcd data directory (found {file}). Inspect it with etcd's own tool, etcdutl. To migrate it in \
         place, run `kontiki import --data-dir {dir}`; to copy from a running etcd, use `kontiki import --from`"
    )))
}

/// A state file that is only read. The storage library changes only a copy in memory, above this.
#[derive(Debug)]
pub(crate) struct ReadOnlyFile(Arc<dyn File>);

impl redb::StorageBackend for ReadOnlyFile {
    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.0.read_exact_at(out, offset)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.0.write_all_at(data, offset)
    }
}

//! Paths in a data directory, its permissions, and its lock.

use std::path::{Path, PathBuf};
use std::time::Duration;

use kontiki_world::data_dir::take_over;
use kontiki_world::{DirectoryLock, Disk, Place, Tightened, make_private};

use crate::error::StartError;
use crate::options::Options;

/// How long to wait for a lock that this process itself holds.
const LOCK_ATTEMPTS: u32 = 100;
const LOCK_PAUSE: Duration = Duration::from_millis(10);

/// The directory in which a snapshot is restored. It is renamed when it is complete.
pub const UNFINISHED: &str = "member.restoring";

/// The file in `member` that shows that `kontiki recover` has not finished.
pub const RECOVERING: &str = "recovering";

/// Paths in a data directory.
#[derive(Clone, Debug)]
pub struct Paths {
    pub member: PathBuf,
    pub identity: PathBuf,
    pub history: PathBuf,
    pub forced: PathBuf,
    pub under_replicated: PathBuf,
    pub former_peers: PathBuf,
    pub started: PathBuf,
    pub state: PathBuf,
    pub log: PathBuf,
}

impl Paths {
    pub fn of(options: &Options) -> Paths {
        Paths::at(options.data_dir.join("member"), options.wal_dir.clone())
    }

    /// The paths below a member's directory. The log may be elsewhere.
    pub fn at(member: PathBuf, wal_dir: Option<PathBuf>) -> Paths {
        Paths {
            identity: member.join("identity"),
            history: member.join("history"),
            forced: member.join("forced"),
            under_replicated: member.join("under-replicated"),
            former_peers: member.join("former-peers"),
            started: member.join("started"),
            state: member.join("state"),
            log: wal_dir.unwrap_or_else(|| member.join("wal")),
            member,
        }
    }

    /// Rejects directories and files that other users could have modified, and removes their read permission.
    pub fn make_private(&self, data_dir: &Path) -> Result<(), StartError> {
        let ours = [&self.member, &self.log, &self.state].map(|dir| Place { dir, with_files: true });
        let paths = [&[Place { dir: data_dir, with_files: false }], &ours[..]].concat();
        for Tightened { path, before, after } in make_private(&paths)? {
            tracing::warn!(
                path = %path.display(),
                before = format_args!("{before:04o}"),
                after = format_args!("{after:04o}"),
                "restricted the permissions of a path that was accessible to other users"
            );
        }
        Ok(())
    }
}

/// Takes the lock of a member's directory.
pub fn lock(disk: &dyn Disk, data_dir: &Path, member_dir: &Path) -> Result<DirectoryLock, StartError> {
    // After a store of this process has stopped, its lock remains until its last reader is dropped.
    let own = |dir: &Path| DirectoryLock::holder(dir) == Some(std::process::id());
    let mut attempt = take_over(disk, member_dir);
    for _ in 0..LOCK_ATTEMPTS {
        if attempt.is_ok() || !own(member_dir) {
            break;
        }
        std::thread::sleep(LOCK_PAUSE);
        attempt = take_over(disk, member_dir);
    }
    attempt.map_err(|source| {
        if source.kind() != std::io::ErrorKind::WouldBlock {
            return StartError::Io { action: "lock", path: member_dir.to_owned(), source };
        }
        let holder = DirectoryLock::holder(member_dir).map(|pid| format!(" by process {pid}")).unwrap_or_default();
        StartError::Locked { dir: data_dir.to_owned(), holder }
    })
}

/// Refuses a directory in which a snapshot was restored only partly.
pub fn refuse_unfinished(disk: &dyn Disk, data_dir: &Path) -> Result<(), StartError> {
    let unfinished = data_dir.join(UNFINISHED);
    let io = |source| StartError::Io { action: "access", path: unfinished.clone(), source };
    if !disk.exists(&unfinished).map_err(io)? {
        return Ok(());
    }
    Err(StartError::Configuration(format!(
        "a snapshot restore into {} did not finish, so this member would start without its data: remove {} and restore \
         the snapshot again",
        data_dir.display(),
        unfinished.display()
    )))
}

//! Looks for data in a directory in which a member is about to start for the first time.
//!
//! A member that finds no identity begins empty: it founds a cluster, or receives everything from the others. That is
//! right only in an empty directory. If another program or another member has left its data there, an empty store would
//! look as if everything had been lost. So the start fails, the message says what to do, and nothing is changed.

use std::ffi::OsStr;
use std::fs::DirEntry;
use std::io;
use std::path::{Path, PathBuf};

use kontiki_world::data_dir::is_store_dir;

use super::paths::{Paths, RECOVERING};
use crate::error::StartError;

/// An empty file in the log's directory. If etcd is started there by mistake, it removes a log without any file `*.wal`
/// and begins with an empty store. With this file it fails instead, and its messages name the file.
pub const NOT_ETCDS: &str = "this-is-the-data-of-kontiki-not-of-etcd.wal";
/// How many levels of directories below `member` are searched. Anything deeper counts as data.
const DEPTH_MAX: u32 = 4;

/// A file that somebody has left, by its owner. They are reported in this order.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Left {
    /// From etcd.
    Etcd(PathBuf),
    /// From a member of Kontiki whose identity is missing.
    Member(PathBuf),
    /// From an unknown program.
    Unknown(PathBuf),
}

/// Refuses a first start if there is data. If the directory belongs to a member, it only warns about files that etcd
/// may have left there.
pub fn check(data_dir: &Path, paths: &Paths) -> Result<(), StartError> {
    if paths.identity.symlink_metadata().is_ok() {
        if let Ok(Some(Left::Etcd(path))) = in_log(&paths.log, paths) {
            tracing::warn!(
                path = %path.display(),
                "found etcd files in this member's data directory. Kontiki ignores these files. If etcd has been run \
                 on this directory since this member last ran, the writes that etcd accepted exist only in the etcd \
                 files. Move the files elsewhere when you no longer need them"
            );
        }
        return Ok(());
    }
    if paths.member.join(RECOVERING).exists() {
        return Err(StartError::Configuration(format!(
            "`kontiki recover` did not finish creating data directory {}, so this member would start without its data: \
             run the command again",
            data_dir.display()
        )));
    }
    match left(paths)? {
        Some(left) => Err(refusal(data_dir, paths, left)),
        None => check_level(data_dir),
    }
}

/// Returns a file of etcd in a directory without a member of Kontiki. Files that cannot be read are ignored.
pub fn etcds_file(paths: &Paths) -> Option<PathBuf> {
    match left(paths) {
        Ok(Some(Left::Etcd(path))) if paths.identity.symlink_metadata().is_err() => Some(path),
        _ => None,
    }
}

/// Finds what was left. If there is more, the first in the order of [`Left`] counts.
fn left(paths: &Paths) -> Result<Option<Left>, StartError> {
    let io = |path: &Path| {
        let path = path.to_owned();
        move |source| StartError::Io { action: "read", path, source }
    };
    let in_member = in_member(&paths.member).map_err(io(&paths.member))?;
    let in_log = in_log(&paths.log, paths).map_err(io(&paths.log))?;
    Ok(in_member.into_iter().chain(in_log).min())
}

/// Refuses the directory of a sharded store, and the directory `member` itself: its parent must be given.
fn check_level(data_dir: &Path) -> Result<(), StartError> {
    if is_store_dir(data_dir) {
        return Err(StartError::Configuration(format!(
            "data directory {} belongs to a store of a sharded cluster: run it with `kontiki store`, or use a \
             different --data-dir",
            data_dir.display()
        )));
    }
    let signs = ["snap/db", "state/state.redb"].map(|sign| data_dir.join(sign));
    let Some(sign) = signs.iter().find(|sign| sign.is_file()) else { return Ok(()) };
    let above = data_dir.parent().filter(|above| !above.as_os_str().is_empty());
    Err(StartError::Configuration(format!(
        "--data-dir {} is the `member` subdirectory of a data directory (found {}). Use its parent directory instead: \
         --data-dir={}",
        data_dir.display(),
        sign.display(),
        above.unwrap_or(Path::new("..")).display()
    )))
}

fn refusal(data_dir: &Path, paths: &Paths, left: Left) -> StartError {
    let dir = data_dir.display();
    StartError::Configuration(match left {
        Left::Etcd(path) => format!(
            "data directory {dir} contains etcd data ({}). Nothing was changed. To migrate the data in place, stop \
             etcd, run `kontiki import --data-dir {dir}` (add etcd's --wal-dir, if it uses one) and start this member \
             again. To copy from a running etcd instead, use `kontiki import --from`. If you no longer need the data, \
             move {} away and start this member again",
            path.display(),
            if path.starts_with(&paths.member) { paths.member.display() } else { paths.log.display() }
        ),
        Left::Member(path) if path.starts_with(&paths.member) => format!(
            "data directory {dir} contains member data ({}), but the identity file {} is missing. Restore the identity \
             file from a backup of the directory. Without that file, this member cannot start from this directory: \
             remove the member from its cluster, move the directory away and add the member again, or restore a \
             snapshot",
            path.display(),
            paths.identity.display()
        ),
        Left::Member(path) => format!(
            "data directory {dir} is not initialized, but {} already contains a member's write-ahead log ({}): set \
             --data-dir to that member's data directory, or use an empty --wal-dir to start a new member",
            paths.log.display(),
            path.display()
        ),
        Left::Unknown(path) => format!(
            "data directory {dir} contains unrecognized files ({}), possibly from another program or another version \
             of Kontiki. Use a different --data-dir, or move {} away if you do not need its contents",
            path.display(),
            paths.member.display()
        ),
    })
}

/// Looks through `member`, except for the log.
fn in_member(member: &Path) -> io::Result<Option<Left>> {
    let mut found = Vec::new();
    for entry in entries(member)? {
        let name = entry.file_name();
        let left: fn(PathBuf) -> Left = match name.to_str() {
            Some("snap" | "wal.tmp") => Left::Etcd,
            Some("started" | "state") => Left::Member,
            // The log has its own rule. The others are made by a first start before the identity.
            Some("wal" | "LOCK" | "identity" | "identity.new") => continue,
            _ => Left::Unknown,
        };
        found.extend(first_file(&entry, DEPTH_MAX)?.map(left));
    }
    Ok(found.into_iter().min())
}

/// Looks through the log's directory. If it was given with `--wal-dir`, it may contain other files.
fn in_log(log: &Path, paths: &Paths) -> io::Result<Option<Left>> {
    let is_own = log.starts_with(&paths.member);
    let mut found = Vec::new();
    for entry in entries(log)?.into_iter().filter(|entry| entry.file_name() != NOT_ETCDS) {
        let path = entry.path();
        match path.extension().and_then(OsStr::to_str) {
            Some("wal") => found.push(Left::Etcd(path)),
            Some("log" | "ledger" | "spare" | "spare-ledger" | "reserve" | "reserve-ledger") if is_numbered(&path) => {
                found.push(Left::Member(path));
            }
            _ if is_own => found.extend(first_file(&entry, DEPTH_MAX)?.map(Left::Unknown)),
            _ => {}
        }
    }
    Ok(found.into_iter().min())
}

/// Segments of the log are named by their numbers.
fn is_numbered(path: &Path) -> bool {
    let stem = path.file_stem().and_then(OsStr::to_str);
    stem.is_some_and(|stem| !stem.is_empty() && stem.bytes().all(|byte| byte.is_ascii_digit()))
}

/// The first file at or below a path. None if there are only directories.
fn first_file(entry: &DirEntry, depth: u32) -> io::Result<Option<PathBuf>> {
    let path = entry.path();
    if !path.is_dir() || depth == 0 {
        return Ok(Some(path));
    }
    for entry in entries(&path)? {
        if let Some(path) = first_file(&entry, depth - 1)? {
            return Ok(Some(path));
        }
    }
    Ok(None)
}

/// The content of a directory. Empty if there is no directory.
fn entries(dir: &Path) -> io::Result<Vec<DirEntry>> {
    match kontiki_world::directory_content(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotADirectory => Ok(Vec::new()),
        listed => listed,
    }
}

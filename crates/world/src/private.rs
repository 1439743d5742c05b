//! Makes sure that no other user can change the data of a member.
//!
//! A user who can write to the files of a member can make it vote twice. So other users lose the permission to write
//! and to read them. Two cases are left to the operator and only reported: a group with write permission, as in
//! Kubernetes volumes with `fsGroup`, and files of another user if this process runs as the superuser. File systems
//! without permissions are used with a warning. Everything else is refused, and the message names the command that
//! corrects it.

use std::fs::{self, Metadata, Permissions};
use std::io;
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

mod concern;
mod link;
mod modes;
mod user;

use concern::Concerns;
pub use concern::{Concern, Matter};
use modes::{GROUP_AND_OTHERS, GROUP_WRITES, MODE, OTHERS, OTHERS_WRITE, SHARED};
use user::{NewFiles, Standing, User};

/// Why a directory or one of its files cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum Unsafe {
    /// A symbolic link that another user controls, or a link instead of a file.
    #[error(
        "refusing to follow the symbolic link {}: data files must not be links, and a link to a directory must be \
         owned by the user that runs this process. Use the real path, or replace the link with the file itself",
        .path.display()
    )]
    Link {
        /// The path.
        path: PathBuf,
    },
    /// It belongs to another user.
    #[error(
        "{} belongs to user {owner}, but this process runs as user {own}: run the process as user {owner}, or change \
         the owner to user {own} (chown -R {own} DIRECTORY)",
        .path.display()
    )]
    Owner {
        /// The path.
        path: PathBuf,
        /// Its owner.
        owner: u32,
        /// The user of this process.
        own: u32,
    },
    /// Everybody can write to it, and this process cannot change that.
    #[error(
        "other users can write to {} (mode {mode:04o}), and this process is not permitted to change the mode: as the \
         owner, verify that the data has not been modified, then remove the permission (chmod -R o-w DIRECTORY)",
        .path.display()
    )]
    Writable {
        /// The path.
        path: PathBuf,
        /// Its mode.
        mode: u32,
    },
    /// It is neither a file nor a directory, or a file instead of a directory, or the reverse.
    #[error("{} is not a {expected}: remove it, or use a different path", .path.display())]
    Kind {
        /// The path.
        path: PathBuf,
        /// What should be there.
        expected: &'static str,
    },
    /// The operating system reported an error.
    #[error("cannot check {}: {source}", .path.display())]
    Io {
        /// The path.
        path: PathBuf,
        /// The error.
        source: io::Error,
    },
}

/// A permission that was removed from other users.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tightened {
    /// The file or directory.
    pub path: PathBuf,
    /// The mode before.
    pub before: u32,
    /// The mode now.
    pub after: u32,
}

/// A directory to check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place<'p> {
    /// Its path. It need not exist.
    pub dir: &'p Path,
    /// True if the files directly in it are checked as well.
    pub with_files: bool,
}

/// The changes that were made, and what an operator should know.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reviewed {
    /// Permissions that were removed.
    pub tightened: Vec<Tightened>,
    /// Problems that do not prevent the use of the directory.
    pub concerns: Vec<Concern>,
}

/// Like [`review`], and writes the concerns to the log as warnings. Returns the removed permissions that no warning
/// mentions.
///
/// # Errors
/// As [`review`].
pub fn make_private(places: &[Place<'_>]) -> Result<Vec<Tightened>, Unsafe> {
    let Reviewed { tightened, concerns } = review(places)?;
    for concern in concerns {
        tracing::warn!("{concern}");
    }
    Ok(tightened.into_iter().filter(|tightened| tightened.before & OTHERS_WRITE == 0).collect())
}

/// Checks directories and files, and removes the permissions of other users to read or write them. Links to directories
/// are followed.
///
/// # Errors
/// The first file or directory that cannot be used. Then nothing is changed.
pub fn review(places: &[Place<'_>]) -> Result<Reviewed, Unsafe> {
    let user = User::present();
    let mut found = Vec::new();
    for place in places {
        look(*place, places, &user, &mut found)?;
    }
    let mut concerns = Concerns::default();
    for in_one_dir in found.chunk_by(|one, next| one.dir == next.dir) {
        let new_files = NewFiles::in_dir(&in_one_dir[0].dir);
        for found in in_one_dir {
            judge(found, &user, &new_files, &mut concerns)?;
        }
    }
    let tightened = found.iter().filter_map(|found| tighten(found, &mut concerns)).collect();
    Ok(Reviewed { tightened, concerns: concerns.done() })
}

/// A directory or file, and its owner and mode.
#[derive(Debug)]
struct Found {
    path: PathBuf,
    /// The directory that is checked: this one, or the one that contains the file.
    dir: PathBuf,
    mode: u32,
    owner: u32,
    group: u32,
    /// True for the files of a member, and for the directory that contains them.
    holds_data: bool,
}

/// Collects a directory and its files.
fn look(place: Place<'_>, places: &[Place<'_>], user: &User, found: &mut Vec<Found>) -> Result<(), Unsafe> {
    let Some(dir) = link::follow(place.dir, user)? else { return Ok(()) };
    let io = |path: &Path, source| Unsafe::Io { path: path.to_owned(), source };
    let metadata = fs::symlink_metadata(&dir).map_err(|error| io(&dir, error))?;
    let mut note = |path: &Path, metadata: &Metadata, is_dir| {
        check_kind(path, metadata, is_dir)?;
        let (mode, owner, group) = (metadata.mode() & MODE, metadata.uid(), metadata.gid());
        found.push(Found { path: path.to_owned(), dir: dir.clone(), mode, owner, group, holds_data: place.with_files });
        Ok(())
    };
    note(&dir, &metadata, true)?;
    if !place.with_files {
        return Ok(());
    }
    for entry in fs::read_dir(&dir).map_err(|error| io(&dir, error))? {
        let name = entry.map_err(|error| io(&dir, error))?.file_name();
        let path = dir.join(&name);
        let metadata = match fs::symlink_metadata(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue, // removed meanwhile
            metadata => metadata.map_err(|error| io(&path, error))?,
        };
        // Directories of this member are checked separately; other directories are ignored.
        let is_place = places.iter().any(|other| other.dir == place.dir.join(&name));
        if metadata.is_dir() || is_place || metadata.is_symlink() && path.is_dir() {
            continue;
        }
        note(&path, &metadata, false)?;
    }
    Ok(())
}

fn check_kind(path: &Path, metadata: &Metadata, directory: bool) -> Result<(), Unsafe> {
    let path = || path.to_owned();
    let kind = metadata.file_type();
    if kind.is_symlink() {
        return Err(Unsafe::Link { path: path() });
    }
    let strange = kind.is_fifo() || kind.is_socket() || kind.is_block_device() || kind.is_char_device();
    if strange || kind.is_dir() != directory {
        return Err(Unsafe::Kind { path: path(), expected: if directory { "directory" } else { "file" } });
    }
    Ok(())
}

/// Refuses files of other users, and files that other users can write to if this process cannot prevent it.
fn judge(found: &Found, user: &User, new_files: &NewFiles, concerns: &mut Concerns) -> Result<(), Unsafe> {
    let Found { path, mode, owner, group, holds_data, .. } = found;
    match user.standing(*owner, *group, *mode, || new_files.owner()) {
        Standing::Ours => {}
        Standing::Shared => concerns.add(found, Matter::Owner { owner: *owner, own: user.id }),
        Standing::Foreign => return Err(Unsafe::Owner { path: path.clone(), owner: *owner, own: user.id }),
    }
    if *owner != user.id && !user.may_use(path, *holds_data) {
        return Err(Unsafe::Owner { path: path.clone(), owner: *owner, own: user.id });
    }
    let protects = *mode & OTHERS_WRITE == 0 || user.may_change(*owner);
    if *holds_data && !protects && new_files.keep_mode() {
        return Err(Unsafe::Writable { path: path.clone(), mode: *mode });
    }
    if *mode & GROUP_WRITES != 0 && *mode & OTHERS_WRITE == 0 {
        concerns.add(found, Matter::GroupWrites { group: *group });
    }
    Ok(())
}

/// Removes the permissions of other users, as far as the file system allows it. A group with write permission keeps it,
/// because somebody granted it on purpose.
fn tighten(found: &Found, concerns: &mut Concerns) -> Option<Tightened> {
    let Found { path, mode: before, .. } = found;
    let by_group = before & GROUP_WRITES != 0 && before & OTHERS_WRITE == 0;
    let taken = if by_group { OTHERS } else { GROUP_AND_OTHERS };
    let after = before & !taken;
    if after == *before {
        return None;
    }
    let is_writable = before & OTHERS_WRITE != 0;
    let is_shared = is_writable && before & SHARED != 0;
    let changed = !is_shared
        && fs::set_permissions(path, Permissions::from_mode(after)).is_ok()
        && fs::symlink_metadata(path).is_ok_and(|now| now.mode() & taken == 0);
    match (changed, is_writable) {
        _ if is_shared => concerns.add(found, Matter::SharedByAll),
        (true, true) => concerns.add(found, Matter::WasWritable),
        (false, true) => concerns.add(found, Matter::StaysWritable),
        (false, false) if found.holds_data => concerns.add(found, Matter::StaysReadable),
        (_, false) => {}
    }
    changed.then(|| Tightened { path: path.clone(), before: *before, after })
}

#[cfg(test)]
mod tests;

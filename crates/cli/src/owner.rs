//! Root restores and imports, but the member runs as another user. That user gets the new files.

use std::ffi::OsStr;
use std::io;
use std::os::fd::{AsFd as _, BorrowedFd};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::{Path, PathBuf};

use kontiki_world::directory_content;
use rustix::fs::{AtFlags, CWD, Dir, Gid, Mode, OFlags, Uid, chownat, fchown, openat};
use rustix::io::Errno;

/// A user other than root, and a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Owner {
    user: u32,
    group: u32,
}

impl Owner {
    /// The owner of a path, if this process runs as root and the path belongs to somebody else.
    pub fn of(path: &Path) -> Option<Owner> {
        let found = path.metadata().ok().filter(|found| rustix::process::geteuid().is_root() && found.uid() != 0)?;
        Some(Owner { user: found.uid(), group: found.gid() })
    }

    /// Gives a path and everything below it to this owner.
    pub fn give(self, path: &Path) -> io::Result<()> {
        self.give_at(CWD, path)
    }

    /// The new owner could meanwhile put a link in the place of a directory, so none is followed.
    fn give_at(self, parent: BorrowedFd<'_>, name: &Path) -> io::Result<()> {
        let (user, group) = (Some(Uid::from_raw(self.user)), Some(Gid::from_raw(self.group)));
        let dir = match openat(parent, name, OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty()) {
            Err(Errno::NOTDIR | Errno::LOOP) => {
                return Ok(chownat(parent, name, user, group, AtFlags::SYMLINK_NOFOLLOW)?);
            }
            dir => dir?,
        };
        for entry in Dir::read_from(&dir)? {
            let entry = entry?;
            let name = OsStr::from_bytes(entry.file_name().to_bytes());
            if name != "." && name != ".." {
                self.give_at(dir.as_fd(), Path::new(name))?;
            }
        }
        Ok(fchown(&dir, user, group)?)
    }
}

/// A directory that is about to be filled.
#[derive(Debug)]
pub struct NewDirectory {
    /// The directory, and then those above it that do not exist yet.
    dirs: Vec<PathBuf>,
    /// Who owns the closest directory that exists, unless that is root.
    pub owner: Option<Owner>,
}

impl NewDirectory {
    /// Looks at a directory before anything is written.
    pub fn at(dir: &Path) -> NewDirectory {
        let dir = std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned());
        let missing = dir.ancestors().skip(1).take_while(|above| !above.exists());
        let dirs: Vec<PathBuf> = std::iter::once(&*dir).chain(missing).map(Path::to_owned).collect();
        // A fresh volume belongs to root, so then the directory in which it is mounted counts.
        let owner = Owner::of(&dir).or_else(|| Owner::of(dirs.last()?.parent()?));
        NewDirectory { dirs, owner }
    }

    /// Gives the directory to an owner, with the entries whose names begin like this.
    pub fn give(&self, owner: Owner, beginning: &str) -> io::Result<()> {
        for entry in directory_content(&self.dirs[0])? {
            if entry.file_name().as_bytes().starts_with(beginning.as_bytes()) {
                owner.give(&entry.path())?;
            }
        }
        self.dirs.iter().try_for_each(|dir| chown(dir, Some(owner.user), Some(owner.group)))
    }

    /// Gives a new member and its log to the owner of this data directory, and says so. The member is complete in any
    /// case, so a failure is only a warning.
    pub fn hand_over(&self, log: Option<&NewDirectory>) {
        let (Some(owner), dir) = (self.owner, self.dirs[0].display()) else { return };
        let user = owner.user;
        match self.give(owner, "member").and(log.map_or(Ok(()), |log| log.give(owner, ""))) {
            Ok(()) => eprintln!("The files in {dir} are owned by user {user}, the owner of the existing directory."),
            Err(error) => eprintln!(
                "WARNING: cannot change the owner of {dir} to user {user}: {error}. If the member runs as that user, \
                 fix the ownership with `chown -R`"
            ),
        }
    }
}

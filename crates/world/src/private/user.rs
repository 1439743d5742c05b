//! The user of this process, and which files count as its own.

use std::cell::OnceCell;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{Access, access};
use rustix::io::Errno;
use rustix::process::{getegid, geteuid, getgroups};

use super::modes::{GROUP_AND_OTHERS, GROUP_WRITES};
use crate::disk::{Disk, OpenMode};
use crate::real::RealDisk;

/// The superuser, who can change every file regardless of its mode.
const ROOT: u32 = 0;

/// The user of this process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct User {
    pub(super) id: u32,
    pub(super) groups: Vec<u32>,
}

/// Who owns a file, from the point of view of this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    /// This user, or nobody but the superuser.
    Ours,
    /// Another user, but the file can be used.
    Shared,
    /// Another user, and the file cannot be used.
    Foreign,
}

impl User {
    pub(super) fn present() -> User {
        let mut groups: Vec<u32> = getgroups().unwrap_or_default().into_iter().map(|group| group.as_raw()).collect();
        groups.push(getegid().as_raw());
        User { id: geteuid().as_raw(), groups }
    }

    /// `owner_of_new` returns the owner that the file system gives to new files of this process. It is called only if
    /// it matters.
    pub(super) fn standing(
        &self,
        owner: u32,
        group: u32,
        mode: u32,
        owner_of_new: impl FnOnce() -> Option<u32>,
    ) -> Standing {
        if owner == self.id || owner == ROOT {
            return Standing::Ours;
        }
        // NFS may give all files of the superuser to "nobody", and some file systems have one owner for all files.
        if owner_of_new() == Some(owner) {
            return Standing::Ours;
        }
        let by_group = mode & GROUP_WRITES != 0 && self.groups.contains(&group);
        if self.id == ROOT || by_group { Standing::Shared } else { Standing::Foreign }
    }

    /// True if this user can remove permissions from a file of this owner.
    pub(super) fn may_change(&self, owner: u32) -> bool {
        self.id == ROOT || self.id == owner
    }

    /// True if the system lets this user write to a file or directory, or at least pass through a directory that
    /// contains no data itself. Errors other than a missing permission are ignored here: they occur again when the file
    /// is used, with a better message.
    pub(super) fn may_use(&self, path: &Path, holds_data: bool) -> bool {
        let wanted = match holds_data {
            true if path.is_dir() => Access::READ_OK | Access::WRITE_OK | Access::EXEC_OK,
            true => Access::READ_OK | Access::WRITE_OK,
            false => Access::EXEC_OK,
        };
        access(path, wanted) != Err(Errno::ACCESS)
    }
}

/// The owner and mode that the file system gives to new files. A file is created for this only when it is needed.
#[derive(Debug)]
pub(super) struct NewFiles {
    dir: PathBuf,
    found: OnceCell<Option<(u32, u32)>>,
}

impl NewFiles {
    pub(super) fn in_dir(dir: &Path) -> NewFiles {
        NewFiles { dir: dir.to_owned(), found: OnceCell::new() }
    }

    /// Owner and mode of a file that this process creates for itself alone.
    fn sample(&self) -> Option<(u32, u32)> {
        *self.found.get_or_init(|| {
            let path = self.dir.join(format!(".kontiki-{}", std::process::id()));
            let _ = RealDisk.remove(&path); // left behind by a process that was killed at this point
            RealDisk.open(&path, OpenMode::New).ok()?;
            let metadata = fs::symlink_metadata(&path);
            let _ = RealDisk.remove(&path);
            metadata.ok().map(|metadata| (metadata.uid(), metadata.mode()))
        })
    }

    /// `None` if no file can be created.
    pub(super) fn owner(&self) -> Option<u32> {
        self.sample().map(|(owner, _)| owner)
    }

    /// True if a file that is created for its owner alone keeps that mode. On vfat, for example, it does not.
    pub(super) fn keep_mode(&self) -> bool {
        self.sample().is_none_or(|(_, mode)| mode & GROUP_AND_OTHERS == 0)
    }
}

//! Writes files and directories so that they appear complete or not at all.

use std::fs::{File, OpenOptions, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use crate::error::SetupError;

/// Who may read a file, once it has been copied out of its private directory.
#[derive(Clone, Copy, Debug)]
pub enum Readers {
    Everybody,
    /// Also the file's group, as which the service runs.
    Group,
    Owner,
}

impl Readers {
    fn permissions(self) -> Permissions {
        Permissions::from_mode(match self {
            Readers::Everybody => 0o644,
            Readers::Group => 0o640,
            Readers::Owner => 0o600,
        })
    }
}

/// The content of a new directory.
#[derive(Default)]
pub struct Tree(Vec<(PathBuf, Readers, String)>);

impl Tree {
    pub fn add(&mut self, path: impl Into<PathBuf>, readers: Readers, content: impl Into<String>) {
        self.0.push((path.into(), readers, content.into()));
    }

    pub fn add_directory(&mut self, path: &Path, tree: Tree) {
        for (file, readers, content) in tree.0 {
            self.add(path.join(file), readers, content);
        }
    }

    /// Creates the directory, which only its owner can enter. An empty one may exist. `advice` says what to do about any other.
    pub fn create(&self, target: &Path, advice: &'static str) -> Result<(), SetupError> {
        let occupied = || SetupError::Exists { path: target.to_owned(), advice };
        if target.symlink_metadata().is_ok() && !target.read_dir().is_ok_and(|mut entries| entries.next().is_none()) {
            return Err(occupied());
        }
        self.write(target).map_err(|source| match source.kind() {
            io::ErrorKind::DirectoryNotEmpty => occupied(),
            _ => SetupError::Write { path: target.to_owned(), source },
        })
    }

    fn write(&self, target: &Path) -> io::Result<()> {
        let parent = parent_of(target);
        std::fs::create_dir_all(parent)?;
        let mut builder = tempfile::Builder::new();
        let staging = builder.prefix(".kontiki-").permissions(Permissions::from_mode(0o700)).tempdir_in(parent)?;
        for (path, readers, content) in &self.0 {
            let path = staging.path().join(path);
            std::fs::create_dir_all(parent_of(&path))?;
            fill(&OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path)?, *readers, content)?;
            for directory in path.ancestors().skip(1).take_while(|above| above.starts_with(staging.path())) {
                File::open(directory)?.sync_all()?;
            }
        }
        // This fails if the target has any entry, so not even a concurrent command loses a key.
        std::fs::rename(staging.path(), target)?;
        drop(staging.keep());
        File::open(parent)?.sync_all()
    }
}

/// Replaces a file that is not secret. A member that reloads it reads either the old or the new content.
pub fn replace(path: &Path, content: &str) -> Result<(), SetupError> {
    let write = || {
        let file = tempfile::Builder::new().prefix(".kontiki-").tempfile_in(parent_of(path))?;
        fill(file.as_file(), Readers::Everybody, content)?;
        file.persist(path)?;
        File::open(parent_of(path))?.sync_all()
    };
    write().map_err(|source| SetupError::Write { path: path.to_owned(), source })
}

fn fill(mut file: &File, readers: Readers, content: &str) -> io::Result<()> {
    file.write_all(content.as_bytes())?;
    // Unlike the mode at creation, this does not depend on the umask.
    file.set_permissions(readers.permissions())?;
    file.sync_all()
}

fn parent_of(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

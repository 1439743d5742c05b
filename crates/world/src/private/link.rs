//! Follows symbolic links to directories: `/var/lib/etcd` is often a link to a faster disk.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use super::Unsafe;
use super::user::User;

/// The same limit as in Linux.
const LINKS_MAX: usize = 40;

/// Shells replace this only at the beginning of a word, so not in `--data-dir=~/etcd`.
const HOME: &str = "~";

/// The directory that a path leads to, or `None` if it does not exist. Whoever can change a link decides where data is
/// written. So each link on the way must belong to the user of this process or to the superuser, or must lead to a
/// directory of the owner of the link.
pub(super) fn follow(path: &Path, user: &User) -> Result<Option<PathBuf>, Unsafe> {
    let mut owners = Vec::new();
    let mut at = path.to_owned();
    for _ in 0..LINKS_MAX {
        let metadata = match fs::symlink_metadata(&at) {
            Err(error) if error.kind() == io::ErrorKind::NotFound && owners.is_empty() => {
                return if path.starts_with(HOME) { Err(not_replaced(path)) } else { Ok(None) };
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Err(dangling(path, &at)),
            Err(source) => return Err(Unsafe::Io { path: at, source }),
            Ok(metadata) => metadata,
        };
        if !metadata.is_symlink() {
            let trusted = |owner: &u32| *owner == user.id || *owner == 0 || *owner == metadata.uid();
            return if owners.iter().all(trusted) { Ok(Some(at)) } else { Err(Unsafe::Link { path: path.to_owned() }) };
        }
        owners.push(metadata.uid());
        let target = fs::read_link(&at).map_err(|source| Unsafe::Io { path: at.clone(), source })?;
        at = at.parent().unwrap_or(Path::new("")).join(target);
    }
    let source = io::Error::other("the path is a symbolic link that forms a loop");
    Err(Unsafe::Io { path: path.to_owned(), source })
}

fn not_replaced(path: &Path) -> Unsafe {
    let text = "the shell did not expand the leading ~: use the full path, or $HOME";
    Unsafe::Io { path: path.to_owned(), source: io::Error::new(io::ErrorKind::NotFound, text) }
}

/// No directory is created there: the disk may not be mounted yet, and an empty member must not replace the one on that
/// disk.
fn dangling(path: &Path, target: &Path) -> Unsafe {
    let target = target.display();
    let source = io::Error::new(
        io::ErrorKind::NotFound,
        format!(
            "the path is a symbolic link to {target}, which does not exist: mount the disk that contains the target, \
             or create the target"
        ),
    );
    Unsafe::Io { path: path.to_owned(), source }
}

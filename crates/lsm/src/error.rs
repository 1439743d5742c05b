//! Why the tree cannot be read or changed.

use std::io;
use std::path::{Path, PathBuf};

/// Why the tree cannot be read or changed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The disk has no space. The tree is unchanged, and the step may be repeated.
    #[error("not enough disk space to write {}", .path.display())]
    Full {
        /// The file that could not be written.
        path: PathBuf,
    },
    /// Data that was durable cannot be read. The tree is unchanged.
    #[error("{} is corrupt: {what}", .path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// What was found.
        what: String,
    },
    /// A read with [`Access::MemoryOnly`](crate::Access::MemoryOnly) needs a block that is not in memory.
    #[error("the read would block on disk I/O")]
    WouldBlock,
    /// The manifest is whole, but of another release.
    #[error(
        "{} has format version {found}, which this release cannot read: use the release of Kontiki that wrote this \
         file",
        .path.display()
    )]
    Format {
        /// The manifest.
        path: PathBuf,
        /// Its format.
        found: u32,
    },
    /// Nobody knows what is on the disk now, so the tree must not be changed again before it was opened anew.
    #[error("cannot {action} {}: {source}; {}", .path.display(), kontiki_world::remedy(.source))]
    Io {
        /// What was tried.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The error of the system.
        source: io::Error,
    },
}

/// For an operation that must not be repeated, whatever its error is.
pub(crate) fn failed<'p>(action: &'static str, path: &'p Path) -> impl Fn(io::Error) -> Error + 'p {
    move |source| Error::Io { action, path: path.to_owned(), source }
}

/// For writing a file to which nothing refers yet.
pub(crate) fn not_written(path: &Path) -> impl Fn(io::Error) -> Error + '_ {
    move |source| match kontiki_world::is_full(&source) {
        true => Error::Full { path: path.to_owned() },
        false => failed("write", path)(source),
    }
}

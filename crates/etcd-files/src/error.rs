//! Why a file of etcd cannot be used.

use std::io;
use std::path::{Path, PathBuf};

/// Why a file of etcd cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The operating system refused something.
    #[error("cannot {action} {}: {source}", .path.display())]
    Io {
        /// What was tried.
        action: &'static str,
        /// The path.
        path: PathBuf,
        /// The system's error.
        source: io::Error,
    },
    /// Another process has locked the database.
    #[error(
        "{} is in use: stop etcd first, or wait for the other command that is reading the file to finish",
        .path.display()
    )]
    InUse {
        /// The database.
        path: PathBuf,
    },
    /// The file is not what it should be.
    #[error("{} is corrupt: {what}. Use another copy, or another member's files", .path.display())]
    #[doc(alias("corrupt", "corruption"))]
    Damaged {
        /// The file or directory.
        path: PathBuf,
        /// What is wrong.
        what: String,
    },
    /// The file may be whole, but cannot be used.
    #[error("{}: {what}", .path.display())]
    Unusable {
        /// The file or directory.
        path: PathBuf,
        /// The reason, and what to do.
        what: String,
    },
}

impl Error {
    /// Returns a function that describes an error of the operating system.
    pub fn io(action: &'static str, path: &Path) -> impl Fn(io::Error) -> Error + use<> {
        let path = path.to_owned();
        move |source| Error::Io { action, path: path.clone(), source }
    }

    /// A damaged file.
    pub fn damaged(path: &Path, what: impl ToString) -> Error {
        Error::Damaged { path: path.to_owned(), what: what.to_string() }
    }

    /// A file that cannot be used.
    pub fn unusable(path: &Path, what: impl ToString) -> Error {
        Error::Unusable { path: path.to_owned(), what: what.to_string() }
    }
}

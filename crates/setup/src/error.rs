//! Why a cluster directory or a profile could not be read or written.

use std::path::{Path, PathBuf};

/// An error of `init`, of `cert`, or in a profile.
#[derive(Debug, thiserror::Error)]
pub enum SetupError {
    /// The arguments contradict each other or the cluster.
    #[error("{0}")]
    Arguments(String),
    #[error("cannot read {}: {problem}", path.display())]
    Read { path: PathBuf, problem: String },
    #[error("cannot write {}: {source}", path.display())]
    Write { path: PathBuf, source: std::io::Error },
    #[error("{} already exists and may contain private keys, so it will not be overwritten: {advice}", path.display())]
    Exists { path: PathBuf, advice: &'static str },
    #[error("{} is not a cluster directory: set --dir to the directory that `kontiki init` created", .0.display())]
    NoCluster(PathBuf),
    #[error("cannot create a certificate: {0}")]
    Certificate(#[from] rcgen::Error),
    #[error("cannot get random numbers from the operating system: {0}")]
    Random(getrandom::Error),
}

impl SetupError {
    pub(crate) fn read(path: &Path, problem: impl ToString) -> SetupError {
        SetupError::Read { path: path.to_owned(), problem: problem.to_string() }
    }
}

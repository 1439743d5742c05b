//! Makes a state of etcd's files, and a file for etcd of a state. `import`, `export` and `snapshot` use this.
//!
//! [`load`] copies etcd's database, [`replay`] applies the entries of its log, and [`save`] writes a database.

pub mod load;
pub mod replay;
pub mod save;
pub mod scratch;

use std::path::Path;
use std::sync::Arc;

use kontiki_etcd_files::Error as FileError;

use kontiki_cli::Failure;
use kontiki_cli::spool::SpoolFile;
use kontiki_world::freeing::SharedFile;

/// Why a conversion failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file cannot be used.
    #[error(transparent)]
    File(#[from] FileError),
    /// The state in the temporary file failed.
    #[error("cannot store the converted data in a temporary file: {0}")]
    State(#[from] kontiki_kv::KvError),
    /// A snapshot or a member of ours failed.
    #[error(transparent)]
    Snapshot(#[from] kontiki_store::SnapshotError),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        Failure::error(error.to_string())
    }
}

/// A file without a name, close to `near`.
pub fn temporary_file(near: &Path) -> Result<Arc<SharedFile>, Error> {
    let dir = kontiki_cli::pipes::existing_dir(near);
    let file = tempfile::tempfile_in(dir).map_err(FileError::io("create a temporary file in", dir))?;
    Ok(Arc::new(SharedFile::new(file)))
}

/// A temporary file close to `near` that readers can open by its path.
pub fn spool_file(near: &Path) -> Result<SpoolFile, Error> {
    let dir = kontiki_cli::pipes::existing_dir(near);
    Ok(SpoolFile::create_in(dir).map_err(FileError::io("create a temporary file in", dir))?)
}

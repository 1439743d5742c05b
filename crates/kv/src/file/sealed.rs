//! Opens the file with checksums below redb, which is in `kontiki-checksummed-file`.

use std::sync::Arc;

use kontiki_checksummed_file::{Buffering, FORMAT, Handle, OpenError, Sealed};
use redb::StorageBackend;

use crate::error::KvError;

/// Opens a file, or creates one if nothing was ever stored in it.
pub(crate) fn open(file: impl StorageBackend, salt: u64) -> Result<Arc<Sealed>, KvError> {
    let buffering = if cfg!(test) { Buffering::TINY } else { Buffering::USUAL };
    Sealed::open(file, salt, buffering).map(Arc::new).map_err(|error| match error {
        OpenError::Io(source) => KvError::from_io("opening", source),
        OpenError::Block(damage) => KvError::Block(damage),
        OpenError::Format { found } => KvError::Format { found, supported: FORMAT },
    })
}

/// Puts a checksum on every block of a file, for another database than the state of this crate. A read of a damaged block
/// fails with an error that says where it is. `salt` distinguishes a new file from others.
///
/// # Errors
/// If the file cannot be read or written, is damaged, or has another format.
pub fn seal_blocks(file: impl StorageBackend, salt: u64) -> Result<impl StorageBackend, KvError> {
    open(file, salt).map(Handle)
}

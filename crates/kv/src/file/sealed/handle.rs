//! redb's handle of the file, which this crate uses at the same time.

use std::io;
use std::sync::Arc;

use redb::StorageBackend;

use super::Sealed;
use crate::error::KvError;

/// A sealed file as redb's storage backend.
#[derive(Clone, Debug)]
pub(crate) struct Handle(pub(crate) Arc<Sealed>);

/// Puts a checksum on every block of a file, for another database than the state of this crate. A read of a damaged block
/// fails with an error that says where it is. `salt` distinguishes a new file from others.
///
/// # Errors
/// If the file cannot be read or written, is damaged, or has another format.
pub fn seal(file: impl StorageBackend, salt: u64) -> Result<impl StorageBackend, KvError> {
    Ok(Handle(Arc::new(Sealed::open(file, salt)?)))
}

impl StorageBackend for Handle {
    fn len(&self) -> io::Result<u64> {
        Ok(self.0.len())
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.0.read(offset, out)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.0.write(offset, data)
    }

    fn close(&self) -> io::Result<()> {
        self.0.close()
    }
}

//! Reads the tables of a checkpoint from the disk without the shared cache. For scans that read everything once: the
//! scrub and sending a snapshot.

use std::io;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use kontiki_checksummed_file::Sealed;
use redb::{BackendError, ConcurrencyMode, ReadOnlyDatabase, StorageBackend};

use crate::error::{KvError, opening};

/// Memory for pages.
const CACHE_BYTES: usize = 1 << 20;
/// The position of the flags in redb's header, and the flag that says that a writer has the file open.
const FLAGS_AT: usize = 9;
const WRITER_FLAG: u8 = 2;

/// Opens the state at a checkpoint a second time, as a reader beside the writer. redb supports this for readers in
/// other processes. `header` is the header of that checkpoint. The caller must keep the checkpoint's base meanwhile, so
/// that its pages are not reused. `bytes` counts the bytes that are read.
pub(crate) fn open(sealed: &Arc<Sealed>, header: &[u8], bytes: Arc<AtomicU64>) -> Result<ReadOnlyDatabase, KvError> {
    let walk = Walk { sealed: Arc::clone(sealed), header: without_writer(header), bytes };
    let mut builder = redb::Builder::new();
    builder.set_cache_size(CACHE_BYTES).set_concurrency_mode(ConcurrencyMode::SingleWriter);
    builder.open_read_only_with_backend(walk).map_err(opening)
}

/// The header without the flag of the writer, so that the reader does not look for one.
fn without_writer(header: &[u8]) -> Vec<u8> {
    let mut header = header.to_vec();
    if let Some(flags) = header.get_mut(FLAGS_AT) {
        *flags &= !WRITER_FLAG;
    }
    header
}

/// The file at a checkpoint. The caller keeps it readable.
#[derive(Debug)]
struct Walk {
    sealed: Arc<Sealed>,
    header: Vec<u8>,
    bytes: Arc<AtomicU64>,
}

fn read_only() -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, "this view of the state file is read-only")
}

impl StorageBackend for Walk {
    fn len(&self) -> io::Result<u64> {
        Ok(self.sealed.len())
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        if offset == 0 {
            let known = self.header.len().min(out.len());
            out[..known].copy_from_slice(&self.header[..known]);
            out[known..].fill(0);
            return Ok(());
        }
        self.bytes.fetch_add(out.len() as u64, Ordering::Relaxed);
        self.sealed.read(offset, out)
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        Err(read_only())
    }

    fn sync_data(&self) -> io::Result<()> {
        Err(read_only())
    }

    fn write(&self, _: u64, _: &[u8]) -> io::Result<()> {
        Err(read_only())
    }

    // No other process has the file, so no lock is needed, and every lock is free.
    fn try_lock_range(&self, _: Bound<u64>, _: Bound<u64>) -> Result<bool, BackendError> {
        Ok(true)
    }

    fn try_lock_shared_range(&self, _: Bound<u64>, _: Bound<u64>) -> Result<bool, BackendError> {
        Ok(true)
    }

    fn lock_range(&self, _: Bound<u64>, _: Bound<u64>) -> Result<(), BackendError> {
        Ok(())
    }

    fn lock_shared_range(&self, _: Bound<u64>, _: Bound<u64>) -> Result<(), BackendError> {
        Ok(())
    }

    fn unlock_range(&self, _: Bound<u64>, _: Bound<u64>) -> Result<(), BackendError> {
        Ok(())
    }

    fn query_lock_range(&self, _: Bound<u64>, _: Bound<u64>) -> Result<bool, BackendError> {
        Ok(false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::Disk;

    #[test]
    fn it_is_only_read() {
        let sealed = crate::file::sealed::open(Disk::default(), 0).unwrap();
        let walk = Walk { sealed, header: vec![7; 9], bytes: Arc::default() };
        let results = [walk.write(0, b"x"), walk.set_len(0), walk.sync_data()];
        assert!(results.into_iter().all(|result| result.unwrap_err().kind() == io::ErrorKind::PermissionDenied));
        let mut header = [1; 12];
        walk.read(0, &mut header).unwrap();
        assert_eq!(header, [7, 7, 7, 7, 7, 7, 7, 7, 7, 0, 0, 0]);
    }
}

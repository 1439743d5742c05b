//! A snapshot of a durable state machine on its way to another member. It is sent while it is written, and never stored here.

use std::io;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use kontiki_engine::{MachineError, SnapshotSource};
use kontiki_sync::{Condvar, Mutex};

use crate::checked::Sink;

/// The writer waits while so many bytes are not sent.
const BYTES_MAX: usize = 4 << 20;

#[derive(Default)]
struct Pipe {
    buffer: Mutex<Buffer>,
    taken: Condvar,
}

#[derive(Default)]
struct Buffer {
    bytes: BytesMut,
    /// One of the two ends was dropped.
    is_closed: bool,
}

/// One end. If the writer's is dropped too early, the receiver misses the last block and refuses the snapshot.
pub struct End {
    pipe: Arc<Pipe>,
    may_block: bool,
}

/// The end for the writer, and the one for the engine.
pub fn pipe(may_block: bool) -> (End, End) {
    let pipe = Arc::<Pipe>::default();
    (End { pipe: Arc::clone(&pipe), may_block }, End { pipe, may_block: false })
}

impl Drop for End {
    fn drop(&mut self) {
        self.pipe.buffer.lock().is_closed = true;
        self.pipe.taken.notify_one();
    }
}

impl Sink for End {
    fn put(&mut self, bytes: &[u8], _offset: u64) -> io::Result<()> {
        let is_full = |buffer: &mut Buffer| self.may_block && !buffer.is_closed && buffer.bytes.len() >= BYTES_MAX;
        let mut buffer = self.pipe.taken.wait_while(self.pipe.buffer.lock(), is_full);
        if buffer.is_closed {
            return Err(io::Error::new(io::ErrorKind::BrokenPipe, "the snapshot transfer was aborted"));
        }
        buffer.bytes.extend_from_slice(bytes);
        Ok(())
    }

    fn sync(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl SnapshotSource for End {
    fn is_ready(&self, bytes_max: usize) -> bool {
        let buffer = self.pipe.buffer.lock();
        buffer.is_closed || buffer.bytes.len() >= bytes_max.min(BYTES_MAX)
    }

    fn next_rows(&mut self, bytes_max: usize) -> Result<Option<Bytes>, MachineError> {
        let mut buffer = self.pipe.buffer.lock();
        let length = bytes_max.min(buffer.bytes.len());
        self.pipe.taken.notify_one();
        Ok((length > 0).then(|| buffer.bytes.split_to(length).freeze()))
    }
}

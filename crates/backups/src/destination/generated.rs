//! Writes a file whose content arises bit by bit.

use std::io::{self, Read};

use bytes::{Buf as _, Bytes};

use super::error::DestinationError;
use super::interface::Destination;

/// Writes the chunks that `next` returns until it returns `None`, and returns their total length. If `next` fails, no file is
/// created, and its error is returned as it is. `estimate` is the rough length, or zero if that is not known.
pub fn write_generated<E: From<DestinationError>>(
    destination: &dyn Destination,
    path: &str,
    estimate: u64,
    next: impl FnMut() -> Result<Option<Bytes>, E>,
) -> Result<u64, E> {
    let mut content = Generated { next, chunk: Bytes::new(), length: 0, has_ended: false, error: None };
    let written = destination.write_stream(path, &mut content, estimate);
    match content.error {
        Some(error) => Err(error),
        None => Ok(written.map(|()| content.length)?),
    }
}

struct Generated<F, E> {
    next: F,
    chunk: Bytes,
    length: u64,
    has_ended: bool,
    error: Option<E>,
}

impl<F: FnMut() -> Result<Option<Bytes>, E>, E> Read for Generated<F, E> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.chunk.is_empty() && !self.has_ended && self.error.is_none() {
            match (self.next)() {
                Ok(Some(chunk)) => self.chunk = chunk,
                Ok(None) => self.has_ended = true,
                Err(error) => self.error = Some(error),
            }
        }
        if self.error.is_some() {
            return Err(io::Error::other("the data source for the file failed"));
        }
        let length = self.chunk.len().min(buffer.len());
        self.chunk.copy_to_slice(&mut buffer[..length]);
        self.length += length as u64;
        Ok(length)
    }
}

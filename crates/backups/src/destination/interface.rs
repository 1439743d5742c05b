//! What all destinations have in common.

use std::collections::BTreeSet;
use std::io::Read;
use std::path::PathBuf;

use super::error::{DestinationError, InvalidSetting};

/// The extension of a file that shows that a write has begun and not ended. Removing it frees the write's space.
pub const PART: &str = ".part";

/// The content of a directory.
#[derive(Debug, Default)]
pub struct Listing {
    /// The names of its files, with their stored lengths.
    pub files: Vec<(String, u64)>,
    /// The names of the files that are encrypted. Their content is a little shorter than the stored length.
    pub encrypted: BTreeSet<String>,
    /// The names of its subdirectories.
    pub directories: Vec<String>,
}

/// Files with paths like `a/b/c`.
///
/// An operation that has failed may still take effect, even later: a response can be lost, and a file server can wake up.
pub trait Destination: Send + Sync + std::fmt::Debug {
    /// Lists a directory, whose path is empty or ends with a slash. One that does not exist is empty. No file is read.
    fn list(&self, directory: &str) -> Result<Listing, DestinationError>;
    /// Writes a file of about `estimate` bytes durably. It gets its name only when it is complete.
    fn write_stream(&self, path: &str, from: &mut dyn Read, estimate: u64) -> Result<(), DestinationError>;
    /// Opens a file.
    fn read(&self, path: &str) -> Result<Box<dyn Read + '_>, DestinationError>;
    /// Removes a file if it exists.
    fn remove(&self, path: &str) -> Result<(), DestinationError>;
    /// A path in full, for people.
    fn show(&self, path: &str) -> String;
    /// The path of a file on this machine, if it is there.
    fn local(&self, path: &str) -> Option<PathBuf>;

    /// Lists a directory, and calls `advance` whenever that has made progress.
    fn list_with_progress(&self, directory: &str, _advance: &dyn Fn()) -> Result<Listing, DestinationError> {
        self.list(directory)
    }

    /// The length of the content of a file with this stored length. This reads the beginning of an encrypted file.
    fn length(&self, _path: &str, stored: u64) -> Result<u64, DestinationError> {
        Ok(stored)
    }

    /// The public keys for which files are encrypted, one in each line.
    fn recipients(&self) -> &str {
        ""
    }

    /// Refuses settings with which files can be read, but not written. It does not contact the destination.
    fn check_writable(&self) -> Result<(), InvalidSetting> {
        Ok(())
    }

    /// Refuses a writer that would continue without encryption, or with a key of which nobody keeps a copy. `latest` are the
    /// paths of the backups that it continues, which it has listed, the newest first. Returns true if they are encrypted.
    fn check_key(&self, _latest: &mut dyn Iterator<Item = String>) -> Result<bool, DestinationError> {
        Ok(false)
    }

    /// Writes a small file.
    fn write(&self, path: &str, mut bytes: &[u8]) -> Result<(), DestinationError> {
        let length = bytes.len() as u64;
        self.write_stream(path, &mut bytes, length)
    }

    /// Reads a small file.
    fn read_all(&self, path: &str) -> Result<Vec<u8>, DestinationError> {
        let mut bytes = Vec::new();
        match self.read(path)?.read_to_end(&mut bytes) {
            Ok(_) => Ok(bytes),
            Err(error) => Err(DestinationError::failed("read", self.show(path), error)),
        }
    }
}

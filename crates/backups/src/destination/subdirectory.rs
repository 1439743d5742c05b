//! A directory at a destination, as a destination of its own.

use std::io::Read;
use std::path::PathBuf;
use std::sync::Arc;

use super::error::{DestinationError, InvalidSetting};
use super::interface::{Destination, Listing};

/// A directory at a destination.
#[derive(Debug)]
pub struct Subdirectory {
    parent: Arc<dyn Destination>,
    directory: String,
}

impl Subdirectory {
    /// `directory` has no slash at either end.
    pub fn new(parent: &Arc<dyn Destination>, directory: &str) -> Subdirectory {
        Subdirectory { parent: Arc::clone(parent), directory: directory.to_owned() }
    }

    fn whole(&self, path: &str) -> String {
        format!("{}/{path}", self.directory)
    }
}

impl Destination for Subdirectory {
    fn list(&self, directory: &str) -> Result<Listing, DestinationError> {
        self.parent.list(&self.whole(directory))
    }

    fn write_stream(&self, path: &str, from: &mut dyn Read, estimate: u64) -> Result<(), DestinationError> {
        self.parent.write_stream(&self.whole(path), from, estimate)
    }

    fn read(&self, path: &str) -> Result<Box<dyn Read + '_>, DestinationError> {
        self.parent.read(&self.whole(path))
    }

    fn remove(&self, path: &str) -> Result<(), DestinationError> {
        self.parent.remove(&self.whole(path))
    }

    fn show(&self, path: &str) -> String {
        self.parent.show(&self.whole(path))
    }

    fn local(&self, path: &str) -> Option<PathBuf> {
        self.parent.local(&self.whole(path))
    }

    fn length(&self, path: &str, stored: u64) -> Result<u64, DestinationError> {
        self.parent.length(&self.whole(path), stored)
    }

    fn recipients(&self) -> &str {
        self.parent.recipients()
    }

    fn check_writable(&self) -> Result<(), InvalidSetting> {
        self.parent.check_writable()
    }

    fn check_key(&self, latest: &mut dyn Iterator<Item = String>) -> Result<bool, DestinationError> {
        self.parent.check_key(&mut latest.map(|path| self.whole(&path)))
    }
}

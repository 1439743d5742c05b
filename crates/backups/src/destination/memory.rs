//! A destination in memory, for tests and the simulator.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use kontiki_sync::{Mutex, MutexGuard};

use super::error::DestinationError;
use super::interface::{Destination, Listing};

/// An object store that never fails. Clones share their files.
#[derive(Clone, Debug, Default)]
pub struct Memory(Arc<Mutex<BTreeMap<String, Bytes>>>);

impl Memory {
    /// The files by their paths.
    pub fn files(&self) -> MutexGuard<'_, BTreeMap<String, Bytes>> {
        self.0.lock()
    }
}

impl Destination for Memory {
    fn list(&self, directory: &str) -> Result<Listing, DestinationError> {
        let mut files = Vec::new();
        let mut directories = BTreeSet::new();
        for (path, content) in self.files().range(directory.to_owned()..) {
            let Some(name) = path.strip_prefix(directory) else { break };
            match name.split_once('/') {
                Some((subdirectory, _)) => drop(directories.insert(subdirectory.to_owned())),
                None => files.push((name.to_owned(), content.len() as u64)),
            }
        }
        Ok(Listing { files, directories: directories.into_iter().collect(), ..Listing::default() })
    }

    fn write_stream(&self, path: &str, from: &mut dyn Read, _: u64) -> Result<(), DestinationError> {
        let mut content = Vec::new();
        from.read_to_end(&mut content).map_err(|error| DestinationError::failed("write", self.show(path), error))?;
        self.files().insert(path.to_owned(), content.into());
        Ok(())
    }

    fn read(&self, path: &str) -> Result<Box<dyn Read + '_>, DestinationError> {
        match self.files().get(path) {
            Some(content) => Ok(Box::new(io::Cursor::new(content.clone()))),
            None => Err(DestinationError::failed("open", self.show(path), io::Error::from(io::ErrorKind::NotFound))),
        }
    }

    fn remove(&self, path: &str) -> Result<(), DestinationError> {
        self.files().remove(path);
        Ok(())
    }

    fn show(&self, path: &str) -> String {
        format!("memory:/{path}")
    }

    fn local(&self, _: &str) -> Option<PathBuf> {
        None
    }
}

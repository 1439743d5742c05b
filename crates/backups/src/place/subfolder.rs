//! A folder in a place, as a place of its own.

use std::io::Read;
use std::path::PathBuf;
use std::sync::Arc;

use super::interface::{Listing, Place};

/// A folder in a place.
#[derive(Debug)]
pub struct Subfolder {
    place: Arc<dyn Place>,
    folder: String,
}

impl Subfolder {
    /// `folder` has no slash at either end.
    pub fn new(place: &Arc<dyn Place>, folder: &str) -> Subfolder {
        Subfolder { place: Arc::clone(place), folder: folder.to_owned() }
    }

    fn whole(&self, path: &str) -> String {
        format!("{}/{path}", self.folder)
    }
}

impl Place for Subfolder {
    fn list(&self, folder: &str) -> Result<Listing, String> {
        self.place.list(&self.whole(folder))
    }

    fn write_stream(&self, path: &str, from: &mut dyn Read, estimate: u64) -> Result<(), String> {
        self.place.write_stream(&self.whole(path), from, estimate)
    }

    fn read(&self, path: &str) -> Result<Box<dyn Read + '_>, String> {
        self.place.read(&self.whole(path))
    }

    fn remove(&self, path: &str) -> Result<(), String> {
        self.place.remove(&self.whole(path))
    }

    fn show(&self, path: &str) -> String {
        self.place.show(&self.whole(path))
    }

    fn local(&self, path: &str) -> Option<PathBuf> {
        self.place.local(&self.whole(path))
    }

    fn length(&self, path: &str, listed: u64) -> Result<u64, String> {
        self.place.length(&self.whole(path), listed)
    }

    fn recipients(&self) -> &str {
        self.place.recipients()
    }

    fn check_key(&self, latest: &mut dyn Iterator<Item = String>) -> Result<bool, String> {
        self.place.check_key(&mut latest.map(|path| self.whole(&path)))
    }
}

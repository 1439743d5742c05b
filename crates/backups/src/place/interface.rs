//! What a folder and a bucket have in common.

use std::io::Read;
use std::path::PathBuf;

/// The extension of a file that shows that a write has begun and not ended. Removing it frees the write's space.
pub const PART: &str = ".part";

/// The content of a folder.
#[derive(Debug, Default)]
pub struct Listing {
    /// Names and lengths of its files.
    pub files: Vec<(String, u64)>,
    /// Names of its folders.
    pub folders: Vec<String>,
}

/// Files with paths like `a/b/c`.
pub trait Place: Send + Sync + std::fmt::Debug {
    /// Lists a folder, whose path is empty or ends with a slash. One that does not exist is empty.
    fn list(&self, folder: &str) -> Result<Listing, String>;
    /// Writes a file of about `estimate` bytes durably. It gets its name only when it is complete.
    fn write_stream(&self, path: &str, from: &mut dyn Read, estimate: u64) -> Result<(), String>;
    /// Opens a file.
    fn read(&self, path: &str) -> Result<Box<dyn Read + '_>, String>;
    /// Removes a file if it exists.
    fn remove(&self, path: &str) -> Result<(), String>;
    /// A path in full, for people.
    fn show(&self, path: &str) -> String;
    /// The path of a file on this machine, if it is there.
    fn local(&self, path: &str) -> Option<PathBuf>;

    /// The length of the content of a file that is listed with this length.
    fn length(&self, _path: &str, listed: u64) -> Result<u64, String> {
        Ok(listed)
    }

    /// The public keys for which files are encrypted, one in each line.
    fn recipients(&self) -> &str {
        ""
    }

    /// Refuses a writer that would go on in the clear, or for a key of which nobody keeps a copy. `latest` are paths of the backups that it
    /// continues, which it has listed, the newest first. Returns true if they are encrypted.
    fn check_key(&self, _latest: &mut dyn Iterator<Item = String>) -> Result<bool, String> {
        Ok(false)
    }

    /// Writes a small file.
    fn write(&self, path: &str, mut bytes: &[u8]) -> Result<(), String> {
        let length = bytes.len() as u64;
        self.write_stream(path, &mut bytes, length)
    }

    /// Reads a small file.
    fn read_all(&self, path: &str) -> Result<Vec<u8>, String> {
        let mut bytes = Vec::new();
        let read = self.read(path)?.read_to_end(&mut bytes);
        read.map(|_| bytes).map_err(|error| format!("cannot read {}: {error}", self.show(path)))
    }
}

/// A setting that is wrong.
#[derive(Debug)]
pub struct Wrong {
    /// Its flag without the prefix `backup-`. None means the address itself.
    pub flag: Option<&'static str>,
    /// What is wrong.
    pub problem: String,
}

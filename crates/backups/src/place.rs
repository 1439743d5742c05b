//! Where backups are kept: a folder, or a prefix in a bucket. All calls block. Errors are texts for people.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;

mod folder;
mod s3;

pub use s3::S3Options;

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

/// Checks the settings of a place, without changing it. `prefix` is what the names of the flags begin with.
pub fn open(address: &str, options: &S3Options, prefix: &'static str) -> Result<Arc<dyn Place>, Wrong> {
    let wrong = |problem: &str| Wrong { flag: None, problem: problem.to_owned() };
    let address = address.trim();
    match address.split_once("://") {
        Some((scheme, rest)) if scheme.eq_ignore_ascii_case("s3") => Ok(Arc::new(s3::S3::open(rest, options, prefix)?)),
        Some(("file", path)) if path.starts_with('/') => Ok(Arc::new(folder::Folder(path.into()))),
        Some(_) => Err(wrong(&format!(
            "must be a folder or s3://BUCKET/PREFIX. The address of the storage belongs in --{prefix}s3-endpoint"
        ))),
        None if address.to_lowercase().starts_with("s3:") => Err(wrong("must have the form s3://BUCKET/PREFIX")),
        None if address.is_empty() => Err(wrong("must not be empty")),
        None => match doubt(address).filter(|_| !Path::new(address).is_dir()) {
            Some(doubt) => Err(wrong(&format!("{doubt}. If you do mean a folder with this name, create it first"))),
            None => Ok(Arc::new(folder::Folder(address.into()))),
        },
    }
}

/// Why an address was probably not meant as a folder. Backups in a folder of that name would be found by nobody, and be
/// lost with the machine.
pub fn doubt(address: &str) -> Option<String> {
    const SWITCHES: [&str; 15] = [
        "true", "false", "yes", "no", "on", "off", "0", "1", "none", "null", "nil", "<nil>", "disabled", "enabled", "-",
    ];
    let first = address.split('/').next().unwrap_or_default();
    let is_variable = |step: &str| {
        step.split('$').skip(1).any(|rest| rest.starts_with(|c: char| c.is_alphabetic() || "_{(".contains(c)))
            || step.matches('%').count() > 1
            || step.starts_with('%')
            || step.contains("{{")
    };
    let problem = if address.contains("://") {
        return None;
    } else if SWITCHES.contains(&address.to_lowercase().as_str()) || address == "<no value>" {
        "is not a place: give a folder or s3://BUCKET/PREFIX, or nothing for no backups"
    } else if first.starts_with('~') || address.split('/').any(is_variable) {
        "contains a variable or ~ that nothing has replaced: write the path in full"
    } else if first.contains([':', '\\']) || address.starts_with("s3//") {
        "looks like a place on another machine: mount it and give the folder, or use s3://BUCKET/PREFIX"
    } else {
        return None;
    };
    Some(format!("{address:?} {problem}"))
}

//! What counts as the content of a directory.

use std::fs::{self, DirEntry};
use std::io;
use std::path::Path;

/// The entries of a directory, sorted, without those that file systems and desktops create everywhere: `lost+found`,
/// and names that begin with a dot. So a fresh volume is empty, and so is a directory that does not exist.
///
/// # Errors
/// If the directory cannot be read, or is a file.
pub fn directory_content(dir: &Path) -> io::Result<Vec<DirEntry>> {
    let listed = match fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        listed => listed?,
    };
    let mut entries = listed.collect::<io::Result<Vec<DirEntry>>>()?;
    entries.retain(|entry| {
        let name = entry.file_name();
        name != "lost+found" && !name.as_encoded_bytes().starts_with(b".")
    });
    entries.sort_by_key(DirEntry::file_name);
    Ok(entries)
}

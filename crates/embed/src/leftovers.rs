//! Removes the files of operations that a crash has interrupted.
//!
//! A file in the data directory has the extension `new` until it is complete. An export is written elsewhere, so the data
//! directory has a note with the path of each unfinished one.

use std::ffi::OsStr;
use std::io;
use std::path::{Path, PathBuf};

use kontiki_world::Disk;

use crate::checked::{Reader, replace};

const NOTE_EXTENSION: &str = "export";
/// The extension of an export that is not complete.
pub const PARTIAL_EXTENSION: &str = "partial";

/// Deletes its note when the export has ended.
pub struct ExportNote<'d> {
    disk: &'d dyn Disk,
    path: PathBuf,
}

impl ExportNote<'_> {
    /// Notes in `dir` that an export is about to create `partial`. `token` distinguishes concurrent exports.
    pub fn write<'d>(disk: &'d dyn Disk, dir: &Path, token: u32, partial: &Path) -> io::Result<ExportNote<'d>> {
        let partial = std::path::absolute(partial)?;
        let text = partial.to_str().ok_or(io::ErrorKind::InvalidFilename)?;
        let path = dir.join(format!("{token:08x}.{NOTE_EXTENSION}"));
        replace(disk, &path, |writer| writer.write_block(text.as_bytes()))?;
        Ok(ExportNote { disk, path })
    }
}

impl Drop for ExportNote<'_> {
    fn drop(&mut self) {
        remove_file(self.disk, &self.path);
    }
}

/// Removes the unfinished files among `names`, which are those of `dir`. Call this only before any operation has begun.
pub fn remove_unfinished(disk: &dyn Disk, dir: &Path, names: &[String]) {
    for name in names.iter().filter(|name| name.ends_with(".new")) {
        remove_file(disk, &dir.join(name));
    }
}

/// Removes the unfinished files directly in `dir`, and the exports that it has notes of.
pub fn remove_with_exports(disk: &dyn Disk, dir: &Path, export_disk: &dyn Disk) {
    let names = disk.list(dir).unwrap_or_default();
    remove_unfinished(disk, dir, &names);
    let paths = names.iter().map(|name| dir.join(name));
    for note in paths.filter(|path| path.extension() == Some(OsStr::new(NOTE_EXTENSION))) {
        if let Some(partial) = read_note(disk, &note) {
            remove_file(export_disk, &partial);
            remove_file(disk, &note);
        }
    }
}

/// `None` if the file is not a note. An operator may have put an export with such a name into the data directory.
fn read_note(disk: &dyn Disk, note: &Path) -> Option<PathBuf> {
    let block = Reader::open(disk, note).ok()??.next_block().ok()??;
    let partial = PathBuf::from(str::from_utf8(&block).ok()?);
    (partial.extension() == Some(OsStr::new(PARTIAL_EXTENSION))).then_some(partial)
}

/// A file that stays only takes up space, so an error is merely logged.
fn remove_file(disk: &dyn Disk, path: &Path) {
    if let Err(error) = disk.remove(path)
        && error.kind() != io::ErrorKind::NotFound
    {
        tracing::warn!(path = %path.display(), %error, "cannot remove the file of an interrupted operation");
    }
}

//! Temporary files for code that opens its input by path, possibly several times.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use kontiki_world::freeing::SharedFile;
pub use kontiki_world::freeing::wait_until_freed;
use kontiki_world::platform::{self, Platform};
use tempfile::TempPath;

/// A temporary file with a path that opens it from the beginning. On Linux the file has no name, so it disappears even if the
/// process is killed. On other systems it needs a name, which is removed when this value is dropped.
#[derive(Debug)]
pub struct SpoolFile {
    file: SharedFile,
    path: PathBuf,
    _name: Option<TempPath>,
}

impl SpoolFile {
    /// Creates an empty file in `dir`, accessible only to its owner.
    pub fn create_in(dir: &Path) -> io::Result<SpoolFile> {
        SpoolFile::create(platform::current(), dir)
    }

    fn create(platform: &dyn Platform, dir: &Path) -> io::Result<SpoolFile> {
        let unnamed = tempfile::tempfile_in(dir)?;
        if let Some(path) = platform.reopen_path(&unnamed) {
            return Ok(SpoolFile { file: SharedFile::new(unnamed), path, _name: None });
        }
        // The leading dot keeps the file from counting as content of a data directory that is about to be restored.
        let (file, name) = tempfile::Builder::new().prefix(".kontiki-spool-").tempfile_in(dir)?.into_parts();
        Ok(SpoolFile { file: SharedFile::new(file), path: name.to_path_buf(), _name: Some(name) })
    }

    /// The open file, for writing the content.
    pub fn file(&self) -> &File {
        &self.file
    }

    /// The path for readers. It is valid until this value is dropped. A reader that lives longer must be a [`SharedFile`].
    pub fn path(&self) -> &Path {
        &self.path
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[test]
    fn every_reader_starts_at_the_beginning_and_nothing_is_left_behind() {
        for platform in [platform::current(), &platform::Portable] {
            let dir = tempfile::tempdir().unwrap();
            let spool = SpoolFile::create(platform, dir.path()).unwrap();
            spool.file().write_all(b"snapshot").unwrap();
            for _ in 0..2 {
                assert_eq!(std::fs::read(spool.path()).unwrap(), b"snapshot", "{platform:?}");
            }
            assert!(kontiki_world::directory_content(dir.path()).unwrap().is_empty());
            drop(spool);
            assert_eq!(dir.path().read_dir().unwrap().count(), 0);
        }
    }
}

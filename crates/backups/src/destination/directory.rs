//! A destination in the file system. Only the owner can read its files, because they contain all keys and passwords' hashes.
//! What root creates belongs to the owner of the directory around it, so that the member's user can go on with it.

use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, fchown, lchown};
use std::path::{Path, PathBuf};

use kontiki_world::platform::{self, Advice};

use super::error::DestinationError;
use super::interface::{Destination, Listing, PART};

/// A file is synced after this many bytes, so that no large sync delays the member's log on the same disk.
const SYNC_BYTES: u64 = 8 << 20;

/// A directory.
#[derive(Debug)]
pub struct Directory(pub PathBuf);

fn failed(action: &'static str, path: &Path) -> impl Fn(io::Error) -> DestinationError {
    move |error| DestinationError::failed(action, path.display(), error)
}

impl Destination for Directory {
    fn list(&self, directory: &str) -> Result<Listing, DestinationError> {
        self.list_with_progress(directory, &|| ())
    }

    fn list_with_progress(&self, directory: &str, advance: &dyn Fn()) -> Result<Listing, DestinationError> {
        let path = self.0.join(directory);
        let mut listing = Listing::default();
        let entries = match fs::read_dir(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(listing),
            entries => entries.map_err(failed("list", &path))?,
        };
        for entry in entries {
            advance();
            let entry = entry.map_err(failed("list", &path))?;
            let Ok(name) = entry.file_name().into_string() else { continue };
            match fs::metadata(entry.path()) {
                Ok(found) if found.is_dir() => listing.directories.push(name),
                Ok(found) => listing.files.push((name, found.len())),
                Err(error) if error.kind() == ErrorKind::NotFound => {} // removed meanwhile
                Err(error) => return Err(failed("examine", &entry.path())(error)),
            }
        }
        Ok(listing)
    }

    fn write_stream(&self, path: &str, from: &mut dyn Read, _: u64) -> Result<(), DestinationError> {
        let part = self.0.join(format!("{path}{PART}"));
        let path = self.0.join(path);
        let parent = path.parent().unwrap_or(&self.0);
        make_directory(parent).map_err(failed("create directory", parent))?;
        let written = fill(&part, from).and_then(|()| fs::rename(&part, &path)).and_then(|()| sync_directory(parent));
        written.map_err(|error| {
            let _ = fs::remove_file(&part); // if it stays, it is removed with other unfinished files
            failed("write", &path)(error)
        })
    }

    fn read(&self, path: &str) -> Result<Box<dyn Read + '_>, DestinationError> {
        let path = self.0.join(path);
        Ok(Box::new(File::open(&path).map_err(failed("open", &path))?))
    }

    fn remove(&self, path: &str) -> Result<(), DestinationError> {
        let path = self.0.join(path);
        match fs::remove_file(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed.map_err(failed("remove", &path)),
        }
    }

    fn show(&self, path: &str) -> String {
        if path.is_empty() { self.0.display().to_string() } else { self.0.join(path).display().to_string() }
    }

    fn local(&self, path: &str) -> Option<PathBuf> {
        Some(self.0.join(path))
    }
}

fn fill(path: &Path, from: &mut dyn Read) -> io::Result<()> {
    let _ = fs::remove_file(path); // left by an interrupted write; if it stays, the next line fails
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(path)?;
    hand_over(path, |user, group| fchown(&file, user, group));
    loop {
        let mut buffered = io::BufWriter::with_capacity(256 << 10, &mut file);
        let copied = io::copy(&mut (&mut *from).take(SYNC_BYTES), &mut buffered)?;
        buffered.flush()?;
        drop(buffered);
        file.sync_all()?;
        // Then the verification reads what the disk has, and the backup does not push other files out of memory.
        platform::current().advise(&file, Advice::DontNeed);
        if copied < SYNC_BYTES {
            return Ok(());
        }
    }
}

fn make_directory(path: &Path) -> io::Result<()> {
    if path.as_os_str().is_empty() || path.is_dir() {
        return Ok(());
    }
    let parent = path.parent().unwrap_or(Path::new(""));
    make_directory(parent)?;
    DirBuilder::new().recursive(true).mode(0o700).create(path)?;
    hand_over(path, |user, group| lchown(path, user, group));
    sync_directory(parent)
}

/// If this is root, gives a new file or directory to the owner of the directory that it is in.
fn hand_over(path: &Path, chown: impl FnOnce(Option<u32>, Option<u32>) -> io::Result<()>) {
    if rustix::process::geteuid().is_root()
        && let Some(Ok(around)) = path.parent().map(|parent| or_current(parent).metadata())
        && around.uid() != 0
    {
        let _ = chown(Some(around.uid()), Some(around.gid())); // some file systems have no owners, or do not trust root
    }
}

fn sync_directory(path: &Path) -> io::Result<()> {
    File::open(or_current(path))?.sync_all()
}

fn or_current(path: &Path) -> &Path {
    if path.as_os_str().is_empty() { Path::new(".") } else { path }
}

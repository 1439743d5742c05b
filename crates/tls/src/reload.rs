//! A value that is made from files, and made again when they change.

use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

use kontiki_sync::Mutex;

use crate::TlsError;

/// Identifies the state of a set of files. The entry of a missing file is none.
type Stamp = Vec<Option<(i64, i64, u64, u64)>>;

/// A value, and the state of the files that it was made from.
pub(crate) struct Reloading<T> {
    paths: Vec<PathBuf>,
    make: Box<dyn Fn() -> Result<T, TlsError> + Send + Sync>,
    current: Mutex<Current<T>>,
}

struct Current<T> {
    value: T,
    /// The state of the files when they were last read, whether they could be used or not.
    stamp: Stamp,
    /// Why they could not be used.
    error: Option<String>,
}

impl<T: Clone> Reloading<T> {
    pub(crate) fn new(
        paths: Vec<PathBuf>,
        make: impl Fn() -> Result<T, TlsError> + Send + Sync + 'static,
    ) -> Result<Reloading<T>, TlsError> {
        // Taken before the files are read, so that a change in between is noticed the next time.
        let stamp = stamp(&paths);
        let value = make()?;
        Ok(Reloading { paths, make: Box::new(make), current: Mutex::new(Current { value, stamp, error: None }) })
    }

    /// The value for the current files, or the last good one if they cannot be used.
    pub(crate) fn get(&self) -> T {
        let mut current = self.current.lock();
        let stamp = stamp(&self.paths);
        if stamp != current.stamp {
            current.stamp = stamp;
            match (self.make)() {
                Ok(value) => {
                    tracing::info!(files = ?self.paths, "TLS files have changed and were reloaded");
                    current.value = value;
                    current.error = None;
                }
                Err(error) => {
                    tracing::warn!(%error, "TLS files have changed but cannot be loaded; continuing with the previous \
                                            versions");
                    current.error = Some(error.to_string());
                }
            }
        }
        current.value.clone()
    }

    /// Why the files could not be used when they were last read.
    pub(crate) fn error(&self) -> Option<String> {
        self.current.lock().error.clone()
    }

    /// When one of the files last changed, in seconds since 1970.
    pub(crate) fn changed_at(&self) -> i64 {
        self.current.lock().stamp.iter().flatten().map(|(seconds, ..)| *seconds).max().unwrap_or(0)
    }
}

fn stamp(paths: &[PathBuf]) -> Stamp {
    let of = |path: &PathBuf| {
        let data = std::fs::metadata(path).ok()?;
        // The time of the last status change also shows that a file's permissions have been repaired.
        Some((data.ctime(), data.ctime_nsec(), data.len(), data.ino()))
    };
    paths.iter().map(of).collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_broken_change_keeps_the_former_value() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("n");
        std::fs::write(&path, "1").unwrap();
        let read = path.clone();
        let number = Reloading::new(vec![path.clone()], move || {
            let text = std::fs::read_to_string(&read).map_err(|error| TlsError::file("n", &read, error))?;
            text.parse::<u32>().map_err(|error| TlsError::file("n", &read, error))
        })
        .unwrap();
        assert_eq!(number.get(), 1);
        std::fs::write(&path, "nothing").unwrap();
        assert_eq!(number.get(), 1);
        std::fs::remove_file(&path).unwrap();
        assert_eq!(number.get(), 1);
        std::fs::write(&path, "22").unwrap();
        assert_eq!(number.get(), 22);
    }

    #[test]
    fn an_unreadable_file_is_reported_until_its_permissions_are_repaired() {
        use std::fs::{Permissions, set_permissions};
        use std::os::unix::fs::PermissionsExt as _;
        use std::time::{Duration, Instant};

        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("n");
        std::fs::write(&path, "1").unwrap();
        let read = path.clone();
        // Root can read every file, so this looks at the permissions itself.
        let text = Reloading::new(vec![path.clone()], move || match read.metadata().unwrap().mode() & 0o400 {
            0 => Err(TlsError::file("n", &read, "permission denied")),
            _ => Ok(std::fs::read_to_string(&read).unwrap()),
        })
        .unwrap();
        std::fs::write(&path, "22").unwrap();
        set_permissions(&path, Permissions::from_mode(0o000)).unwrap();
        assert_eq!(text.get(), "1");
        assert!(text.error().unwrap().contains("permission denied"));

        // The file system's clock is coarse, so the first repair may leave the same time.
        let deadline = Instant::now() + Duration::from_secs(20);
        while text.get() != "22" {
            assert!(Instant::now() < deadline);
            set_permissions(&path, Permissions::from_mode(0o600)).unwrap();
        }
        assert_eq!(text.error(), None);
    }
}

//! Log rotation: `--enable-log-rotation` and `--log-rotation-config-json`.
//!
//! When `kontiki.log` is full, it is renamed to `kontiki-2026-11-23T06-17-19.000412.log`, and a new `kontiki.log`
//! begins. Old files are removed if they are too many or too old.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use kontiki_world::data_dir::directory_of;
use serde::Deserialize;

use super::timestamp;

const MEGABYTE: u64 = 1 << 20;
/// Default size of a file, as in etcd.
const MEGABYTES: u64 = 100;
const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// When a file is renamed, and how long old files are kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rotation {
    /// Bytes of a full file.
    bytes_max: u64,
    /// Old files are removed after this.
    age_max: Option<Duration>,
    /// Most old files.
    files_max: Option<usize>,
}

/// The object of `--log-rotation-config-json`. As in etcd, unknown keys are ignored.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Json {
    maxsize: u64,
    maxage: u64,
    maxbackups: usize,
    localtime: bool,
    compress: bool,
}

impl Rotation {
    /// Reads the settings. Also returns warnings about those without effect.
    pub fn parse(text: &str) -> Result<(Rotation, Vec<String>), String> {
        let object: serde_json::Map<String, serde_json::Value> =
            serde_json::from_str(text).map_err(|error| wrong(&error))?;
        // Go ignores the case of keys, and etcd's help writes MaxSize.
        let object: serde_json::Map<String, serde_json::Value> =
            object.into_iter().map(|(key, value)| (key.to_ascii_lowercase(), value)).collect();
        let json: Json = serde_json::from_value(object.into()).map_err(|error| wrong(&error))?;
        let megabytes = if json.maxsize == 0 { MEGABYTES } else { json.maxsize };
        let rotation = Rotation {
            bytes_max: megabytes.saturating_mul(MEGABYTE),
            age_max: Some(json.maxage)
                .filter(|days| *days > 0)
                .map(|days| DAY.saturating_mul(u32::try_from(days).unwrap_or(u32::MAX))),
            files_max: Some(json.maxbackups).filter(|files| *files > 0),
        };
        let mut warnings = Vec::new();
        for (on, what) in [
            (json.localtime, "localtime: rotated files are always named in UTC"),
            (json.compress, "compress: rotated files are not compressed"),
        ] {
            if on {
                warnings.push(format!("--log-rotation-config-json ignores {what}"));
            }
        }
        Ok((rotation, warnings))
    }
}

fn wrong(error: &serde_json::Error) -> String {
    format!("must be an object such as {{\"maxsize\": 100, \"maxbackups\": 5}}: {error}")
}

/// A log file that is renamed when it is full.
pub struct RotatedFile {
    path: PathBuf,
    rotation: Rotation,
    file: File,
    bytes: u64,
}

impl RotatedFile {
    /// Opens the file for appending.
    pub fn open(path: &str, rotation: Rotation) -> io::Result<RotatedFile> {
        let path = PathBuf::from(path);
        let file = append(&path)?;
        let bytes = file.metadata()?.len();
        Ok(RotatedFile { path, rotation, file, bytes })
    }

    /// Writes a line, to a new file if the current one is full. If a new file cannot be created, the line is appended
    /// to the current one, because a log that is too long is better than none.
    pub fn write(&mut self, line: &[u8]) -> io::Result<()> {
        if self.bytes > 0 && self.bytes + line.len() as u64 > self.rotation.bytes_max {
            let _ = self.rotate(SystemTime::now());
        }
        self.bytes += line.len() as u64;
        self.file.write_all(line)
    }

    fn rotate(&mut self, now: SystemTime) -> io::Result<()> {
        fs::rename(&self.path, self.aside(now))?;
        self.file = append(&self.path)?;
        self.bytes = 0;
        self.forget_old(now)
    }

    /// The new name for a file that is full now.
    fn aside(&self, now: SystemTime) -> PathBuf {
        let moment = timestamp(now).replace(':', "-");
        let name = format!("{}-{}{}", self.stem(), moment.trim_end_matches('Z'), self.end());
        self.path.with_file_name(name)
    }

    fn stem(&self) -> String {
        self.path.file_stem().unwrap_or_default().to_string_lossy().into_owned()
    }

    fn end(&self) -> String {
        self.path.extension().map(|end| format!(".{}", end.to_string_lossy())).unwrap_or_default()
    }

    /// Removes old files that are too old or too many.
    fn forget_old(&self, now: SystemTime) -> io::Result<()> {
        let mut old = self.put_aside()?;
        old.sort_unstable(); // by time, because their names contain it
        let surplus = self.rotation.files_max.map_or(0, |most| old.len().saturating_sub(most));
        for (number, path) in old.iter().enumerate() {
            let age = fs::metadata(path)
                .and_then(|data| data.modified())
                .map(|at| now.duration_since(at).unwrap_or_default());
            let too_old = self.rotation.age_max.is_some_and(|most| age.is_ok_and(|age| age > most));
            if number < surplus || too_old {
                fs::remove_file(path)?;
            }
        }
        Ok(())
    }

    fn put_aside(&self) -> io::Result<Vec<PathBuf>> {
        let directory = directory_of(&self.path);
        let (start, end) = (format!("{}-", self.stem()), self.end());
        let mut found = Vec::new();
        for entry in fs::read_dir(directory)? {
            let path = entry?.path();
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            let middle = name.strip_prefix(&start).and_then(|rest| rest.strip_suffix(&end));
            if middle.is_some_and(is_moment) {
                found.push(path);
            }
        }
        Ok(found)
    }
}

/// True if a text is a time in the form that [`RotatedFile::aside`] uses, so that no other file is ever removed.
fn is_moment(text: &str) -> bool {
    let form = "dddd-dd-ddTdd-dd-dd.dddddd";
    text.len() == form.len()
        && text
            .bytes()
            .zip(form.bytes())
            .all(|(byte, form)| if form == b'd' { byte.is_ascii_digit() } else { byte == form })
}

fn append(path: &Path) -> io::Result<File> {
    File::options().create(true).append(true).open(path)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    fn names(directory: &Path) -> Vec<String> {
        let mut names: Vec<String> =
            fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
        names.sort_unstable();
        names
    }

    #[test]
    fn settings_are_read_with_etcds_defaults() {
        let (rotation, warnings) =
            Rotation::parse(r#"{"maxsize": 0, "MaxAge": 3, "maxbackups": 2, "compress": true}"#).unwrap();
        assert_eq!(rotation, Rotation { bytes_max: 100 * MEGABYTE, age_max: Some(DAY * 3), files_max: Some(2) });
        assert_eq!(warnings.len(), 1);
        for wrong in ["", "{", "[]", r#"{"maxsize": -1}"#, r#"{"maxsize": "1"}"#] {
            assert!(Rotation::parse(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_full_file_is_put_aside_and_only_so_many_are_kept() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("k.log");
        fs::write(directory.path().join("k-mine.log"), "not ours").unwrap();
        let rotation = Rotation { bytes_max: 10, age_max: None, files_max: Some(2) };
        let mut file = RotatedFile::open(path.to_str().unwrap(), rotation).unwrap();
        for number in 0..5 {
            file.write(format!("line {number}\n").as_bytes()).unwrap();
            std::thread::sleep(Duration::from_millis(2)); // names differ by their times
        }
        assert_eq!(fs::read_to_string(&path).unwrap(), "line 4\n");
        let names = names(directory.path());
        assert_eq!(names.len(), 4, "{names:?}");
        assert!(names.contains(&"k-mine.log".to_owned()));
        let newest = names.iter().rev().find(|name| name.starts_with("k-2")).unwrap();
        assert_eq!(fs::read_to_string(directory.path().join(newest)).unwrap(), "line 3\n");
    }

    #[test]
    fn old_files_go_when_their_time_is_over() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("k.log");
        let rotation = Rotation { bytes_max: 1, age_max: Some(DAY), files_max: None };
        let mut file = RotatedFile::open(path.to_str().unwrap(), rotation).unwrap();
        file.write(b"a\n").unwrap();
        file.rotate(SystemTime::now()).unwrap();
        assert_eq!(names(directory.path()).len(), 2);
        file.rotate(SystemTime::now() + DAY * 2).unwrap();
        assert_eq!(names(directory.path()).len(), 1, "{:?}", names(directory.path()));
    }
}

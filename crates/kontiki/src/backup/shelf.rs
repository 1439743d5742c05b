//! The files of one cluster in a place.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::names::{BackupName, SegmentName};
use super::place::{PART, Place};

/// The extension of a snapshot.
pub const SNAPSHOT: &str = ".db";
/// The extension of the file that is written after a snapshot was verified.
pub const RECEIPT: &str = ".ok";

/// The folder of a cluster.
#[derive(Clone, Debug)]
pub struct Shelf {
    /// Where it is.
    pub place: Arc<dyn Place>,
    /// The cluster's ID.
    pub cluster: u64,
}

/// A backup that was verified after it was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backup {
    /// Its name.
    pub name: BackupName,
    /// The length of its snapshot.
    pub bytes: u64,
}

/// The backups of a cluster.
#[derive(Debug, Default)]
pub struct Backups {
    /// Those that count, the oldest first.
    pub good: Vec<Backup>,
    /// Files of backups that are being written or were interrupted, each with its path.
    pub unfinished: Vec<(BackupName, String)>,
}

impl Backups {
    /// The number for the next backup.
    pub fn next_number(&self) -> u32 {
        self.names().map(|name| name.number).max().unwrap_or(0).saturating_add(1)
    }

    /// The names of good and unfinished backups.
    pub fn names(&self) -> impl Iterator<Item = BackupName> {
        self.good.iter().map(|backup| backup.name).chain(self.unfinished.iter().map(|(name, _)| *name))
    }
}

/// The files with changes.
#[derive(Debug, Default)]
pub struct Segments {
    /// The complete ones, by timeline and first revision.
    pub whole: Vec<SegmentName>,
    /// Those that are being written or were interrupted, each with its path.
    pub unfinished: Vec<(SegmentName, String)>,
}

impl Shelf {
    /// The shelves of all clusters in a place.
    pub fn all(place: &Arc<dyn Place>) -> Result<Vec<Shelf>, String> {
        let id = |name: &String| u64::from_str_radix(name, 16).ok().filter(|id| format!("{id:x}") == *name);
        let clusters: BTreeSet<u64> = place.list("")?.folders.iter().filter_map(id).collect();
        Ok(clusters.into_iter().map(|cluster| Shelf { place: place.clone(), cluster }).collect())
    }

    /// The path of a file of a backup.
    pub fn backup_path(&self, name: &BackupName, extension: &str) -> String {
        format!("{:x}/backups/{name}{extension}", self.cluster)
    }

    /// The path of a segment.
    pub fn segment_path(&self, name: &SegmentName) -> String {
        format!("{:x}/changes/{name}", self.cluster)
    }

    /// Lists the backups.
    pub fn backups(&self) -> Result<Backups, String> {
        let folder = format!("{:x}/backups/", self.cluster);
        let files: BTreeMap<String, u64> = self.place.list(&folder)?.files.into_iter().collect();
        let mut backups = Backups::default();
        for (file, &bytes) in &files {
            let whole = file.strip_suffix(PART).unwrap_or(file);
            let Some(stem) = whole.strip_suffix(SNAPSHOT).or_else(|| whole.strip_suffix(RECEIPT)) else { continue };
            let Some(name) = BackupName::read(stem) else { continue };
            let is_good = [SNAPSHOT, RECEIPT].iter().all(|end| files.contains_key(&format!("{stem}{end}")));
            if !is_good || file.ends_with(PART) {
                backups.unfinished.push((name, format!("{folder}{file}")));
            } else if file.ends_with(SNAPSHOT) {
                backups.good.push(Backup { name, bytes });
            }
        }
        backups.good.sort_by_key(|backup| backup.name);
        Ok(backups)
    }

    /// Lists the segments.
    pub fn segments(&self) -> Result<Segments, String> {
        let folder = format!("{:x}/changes/", self.cluster);
        let mut segments = Segments::default();
        for (file, _) in self.place.list(&folder)?.files {
            segments.whole.extend(SegmentName::read(&file));
            let part = file.strip_suffix(PART).and_then(SegmentName::read);
            segments.unfinished.extend(part.map(|name| (name, format!("{folder}{file}"))));
        }
        segments.whole.sort();
        Ok(segments)
    }
}

//! The file `member/history`, which records the state from which this member's lineage began, and the name of that
//! lineage.
//!
//! Neither fact is needed to open the data, so a missing or corrupt file counts as empty.

use std::fmt;
use std::io;
use std::num::NonZeroU64;

use kontiki_world::Disk;

use super::Paths;
use super::identity::{checksum, read_text, replace_text};

const FORMAT: &str = "kontiki-history 1";

/// The ID of a cluster lineage: a random number that all members share. Every bootstrap and every restore begins a
/// lineage with a new ID, whereas the cluster ID is derived from flags and can repeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[doc(alias = "lineage")]
pub struct HistoryId(NonZeroU64);

impl HistoryId {
    /// `None` for zero.
    #[must_use]
    pub fn new(number: u64) -> Option<HistoryId> {
        NonZeroU64::new(number).map(HistoryId)
    }

    /// The number, which is not zero.
    #[must_use]
    pub fn get(self) -> u64 {
        self.0.get()
    }
}

impl fmt::Display for HistoryId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// A lineage ID that a leader has generated. If two leaders have each generated one, the smaller value wins, which is
/// the earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LineageName {
    /// The leader's last applied entry at that time.
    pub index: u64,
    pub id: HistoryId,
}

/// The contents of the file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LineageFile {
    /// A digest of the state from which this member was restored, or zero.
    pub origin: u64,
    pub name: Option<LineageName>,
}

impl LineageFile {
    pub fn read(disk: &dyn Disk, paths: &Paths) -> io::Result<LineageFile> {
        if !disk.exists(&paths.history)? {
            return Ok(LineageFile::default());
        }
        let parsed = read_text(disk, &paths.history)?.as_deref().and_then(LineageFile::parse);
        Ok(parsed.unwrap_or_else(|| {
            let path = paths.history.display();
            tracing::warn!(
                %path,
                "the cluster lineage file is corrupt; this member will get the lineage ID from its peers"
            );
            LineageFile::default()
        }))
    }

    fn parse(text: &str) -> Option<LineageFile> {
        let (body, sum) = text.trim_end().rsplit_once('\n')?;
        let mut lines = body.lines();
        if lines.next()? != FORMAT || sum != checksum(body) {
            return None;
        }
        let mut number = |word| u64::from_str_radix(lines.next()?.strip_prefix(word)?, 16).ok();
        let (origin, id, index) = (number("origin ")?, number("id ")?, number("index ")?);
        Some(LineageFile { origin, name: HistoryId::new(id).map(|id| LineageName { index, id }) })
    }

    pub fn write(&self, disk: &dyn Disk, paths: &Paths) -> io::Result<()> {
        let (id, index) = self.name.map_or((0, 0), |name| (name.id.get(), name.index));
        let body = format!("{FORMAT}\norigin {:x}\nid {id:016x}\nindex {index:x}", self.origin);
        replace_text(disk, &paths.history, &body)
    }
}

#[cfg(test)]
mod tests {
    use kontiki_world::{OpenMode, SimDisk};

    use super::*;

    #[test]
    fn the_file_comes_back_and_corruption_counts_as_nothing() {
        let (disk, paths) = (SimDisk::new(1), Paths::at("/member".into(), None));
        disk.create_dir_all(&paths.member).unwrap();
        assert_eq!(LineageFile::read(&disk, &paths).unwrap(), LineageFile::default());
        let name = HistoryId::new(u64::MAX).map(|id| LineageName { index: 77, id });
        for file in [LineageFile { origin: 5, name: None }, LineageFile { origin: 0, name }] {
            file.write(&disk, &paths).unwrap();
            assert_eq!(LineageFile::read(&disk, &paths).unwrap(), file);
        }
        disk.open(&paths.history, OpenMode::Existing).unwrap().write_all_at(b"1", 25).unwrap();
        assert_eq!(LineageFile::read(&disk, &paths).unwrap(), LineageFile::default());
    }
}

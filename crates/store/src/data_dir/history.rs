//! The file `member/history`: with which state this member's history began, and what that history is called.
//!
//! Neither fact is needed to open the data, so a file that is missing or damaged counts as empty.

use std::fmt;
use std::io;
use std::num::NonZeroU64;

use kontiki_world::Disk;

use super::Places;
use super::identity::{checksum, read_text, replace_text};

const FORMAT: &str = "kontiki-history 1";

/// The name of a history: a random number that all members share. Every founding and every restore begins a history with
/// a new one, whereas the cluster's ID follows from flags and can repeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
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

/// A name that a leader has drawn. If two leaders have drawn one, the smaller value counts, which is the earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HistoryName {
    /// The leader's last applied entry at that time.
    pub index: u64,
    pub id: HistoryId,
}

/// The contents of the file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HistoryFile {
    /// A digest of the state from which this member was restored, or zero.
    pub origin: u64,
    pub name: Option<HistoryName>,
}

impl HistoryFile {
    pub fn read(disk: &dyn Disk, places: &Places) -> io::Result<HistoryFile> {
        if !disk.exists(&places.history)? {
            return Ok(HistoryFile::default());
        }
        let parsed = read_text(disk, &places.history)?.as_deref().and_then(HistoryFile::parse);
        Ok(parsed.unwrap_or_else(|| {
            let path = places.history.display();
            tracing::warn!(
                %path,
                "the cluster lineage file is corrupt; this member will get the lineage ID from its peers"
            );
            HistoryFile::default()
        }))
    }

    fn parse(text: &str) -> Option<HistoryFile> {
        let (body, sum) = text.trim_end().rsplit_once('\n')?;
        let mut lines = body.lines();
        if lines.next()? != FORMAT || sum != checksum(body) {
            return None;
        }
        let mut number = |word| u64::from_str_radix(lines.next()?.strip_prefix(word)?, 16).ok();
        let (origin, id, index) = (number("origin ")?, number("id ")?, number("index ")?);
        Some(HistoryFile { origin, name: HistoryId::new(id).map(|id| HistoryName { index, id }) })
    }

    pub fn write(&self, disk: &dyn Disk, places: &Places) -> io::Result<()> {
        let (id, index) = self.name.map_or((0, 0), |name| (name.id.get(), name.index));
        let body = format!("{FORMAT}\norigin {:x}\nid {id:016x}\nindex {index:x}", self.origin);
        replace_text(disk, &places.history, &body)
    }
}

#[cfg(test)]
mod tests {
    use kontiki_world::{OpenMode, SimDisk};

    use super::*;

    #[test]
    fn the_file_comes_back_and_damage_counts_as_nothing() {
        let (disk, places) = (SimDisk::new(1), Places::at("/member".into(), None));
        disk.create_dir_all(&places.member).unwrap();
        assert_eq!(HistoryFile::read(&disk, &places).unwrap(), HistoryFile::default());
        let name = HistoryId::new(u64::MAX).map(|id| HistoryName { index: 77, id });
        for file in [HistoryFile { origin: 5, name: None }, HistoryFile { origin: 0, name }] {
            file.write(&disk, &places).unwrap();
            assert_eq!(HistoryFile::read(&disk, &places).unwrap(), file);
        }
        disk.open(&places.history, OpenMode::Existing).unwrap().write_all_at(b"1", 25).unwrap();
        assert_eq!(HistoryFile::read(&disk, &places).unwrap(), HistoryFile::default());
    }
}

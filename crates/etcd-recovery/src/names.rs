//! The names of directories, backups and segments. A name is accepted only if it is exactly what this program would
//! write, so other files are never taken for ours.

use std::fmt;

use kontiki_backups::time;

/// The name of a directory at a destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RepositoryName {
    /// The cluster's ID. Clusters that began with the same flags have the same one.
    pub cluster: u64,
    /// None for the directory of all clusters with this ID that do not know their lineage.
    pub branch: Option<Branch>,
}

/// A lineage, and one of the clusters that have it. There are several if directories were copied or put back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Branch {
    /// The ID of the lineage.
    pub lineage: u64,
    /// Counted from 1.
    pub number: u32,
}

impl Branch {
    /// A new branch of a lineage that has these directories.
    pub fn after(lineage: u64, directories: &[RepositoryName]) -> Branch {
        let last = directories.iter().filter_map(|name| Some(name.branch?.number)).max().unwrap_or(0);
        Branch { lineage, number: last.saturating_add(1) }
    }
}

impl RepositoryName {
    /// Reads the name of a directory.
    pub fn read(text: &str) -> Option<RepositoryName> {
        let mut parts = text.split('-');
        let cluster = u64::from_str_radix(parts.next()?, 16).ok()?;
        let lineage = parts.next().map(|text| u64::from_str_radix(text, 16)).transpose().ok()?;
        let number = parts.next().map_or(Ok(1), str::parse).ok()?;
        let name = RepositoryName { cluster, branch: lineage.map(|lineage| Branch { lineage, number }) };
        (name.to_string() == text).then_some(name)
    }
}

impl fmt::Display for RepositoryName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.branch {
            None => write!(f, "{:x}", self.cluster),
            Some(Branch { lineage, number: ..=1 }) => write!(f, "{:x}-{lineage:016x}", self.cluster),
            Some(Branch { lineage, number }) => write!(f, "{:x}-{lineage:016x}-{number}", self.cluster),
        }
    }
}

/// Identifies a series of backups and changes that have the same past. A cluster begins a new one after a gap in its
/// changes, and after a restore, when its revisions may mean something else than before.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Timeline {
    /// The incarnation of the member that began it.
    pub founder: u64,
    /// A random number.
    pub random: u32,
}

impl Timeline {
    /// Reads its digits.
    pub fn read(text: &str) -> Option<Timeline> {
        let (founder, random) = text.split_at_checked(16)?;
        Some(Timeline {
            founder: u64::from_str_radix(founder, 16).ok()?,
            random: u32::from_str_radix(random, 16).ok()?,
        })
    }
}

impl fmt::Display for Timeline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}{:08x}", self.founder, self.random)
    }
}

/// The name of a backup. Backups are ordered by their numbers, because clocks can jump.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct BackupName {
    /// One more than that of the backup before it.
    pub number: u32,
    /// When it was taken.
    pub time: u64,
    /// The store's revision in it.
    pub revision: i64,
    /// The member whose state it is.
    pub member: u64,
    /// None if it was made with `backup now`.
    pub timeline: Option<Timeline>,
}

impl BackupName {
    /// Reads a name without its extension.
    pub fn read(text: &str) -> Option<BackupName> {
        let [number, time, revision, member, timeline] = text.split('-').collect::<Vec<_>>()[..] else { return None };
        let name = BackupName {
            number: number.parse().ok()?,
            time: time::of_compact(time)?,
            revision: revision_of(revision.strip_prefix('r')?)?,
            member: u64::from_str_radix(member, 16).ok()?,
            timeline: Timeline::read(timeline),
        };
        (name.to_string() == text).then_some(name)
    }
}

impl fmt::Display for BackupName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08}-{}-r{}-{:x}-", self.number, time::compact(self.time), self.revision, self.member)?;
        match self.timeline {
            Some(timeline) => timeline.fmt(f),
            None => f.write_str("manual"),
        }
    }
}

/// The name of a file with changes. One with notes alone has no revisions: its first is the one after its last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SegmentName {
    /// Its timeline.
    pub timeline: Timeline,
    /// Its first revision.
    pub first: i64,
    /// Its last revision.
    pub last: i64,
    /// The latest time of a revision in it.
    pub until: u64,
    /// True if the file is in the directory from which its lineage has inherited it. This is no part of its name.
    pub is_inherited: bool,
}

impl SegmentName {
    /// Reads the name of a file.
    pub fn read(text: &str) -> Option<SegmentName> {
        let parts: Vec<&str> = text.rsplit_once('.')?.0.split('-').collect();
        let [timeline, first, last, until] = parts[..] else { return None };
        let first = revision_of(first)?;
        let last = revision_of(last)?;
        let name = SegmentName {
            timeline: Timeline::read(timeline)?,
            first,
            last,
            until: time::of_compact(until)?,
            is_inherited: false,
        };
        (first <= last + 1 && name.to_string() == text).then_some(name)
    }

    /// True if the file has notes alone.
    pub fn is_of_notes(&self) -> bool {
        self.first > self.last
    }
}

impl fmt::Display for SegmentName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let extension = if self.is_of_notes() { "notes" } else { "changes" };
        write!(f, "{}-{:012}-{:012}-{}.{extension}", self.timeline, self.first, self.last, time::compact(self.until))
    }
}

/// A revision after which there can be another one.
fn revision_of(text: &str) -> Option<i64> {
    text.parse().ok().filter(|revision| (0..i64::MAX).contains(revision))
}

//! The files of one lineage at a destination.

use std::collections::BTreeMap;
use std::sync::Arc;

use kontiki_backups::destination::{Destination, PART};
use kontiki_backups::heads::Heads;
use kontiki_backups::recorded::Recorded;
use kontiki_code_size::{ColdSort, CollectTree};

use crate::error::BackupError;
use crate::names::{BackupName, RepositoryName, SegmentName, Timeline};

pub mod legacy;

use legacy::Inherited;

/// The extension of a snapshot.
pub const SNAPSHOT: &str = ".db";
/// The extension of the file that is written after a snapshot was verified.
pub const RECEIPT: &str = ".ok";

/// Whether a writer still has its directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// It has.
    Held,
    /// Somebody else has taken over, or the files were removed.
    Replaced,
    /// The writer before has taken the directory back.
    Refused,
}

/// The directory of a lineage, together with the files that it has inherited.
#[derive(Clone, Debug)]
pub struct Repository {
    /// Where it is.
    pub destination: Arc<dyn Destination>,
    /// Its name.
    pub name: RepositoryName,
    /// Its files in the directory without a lineage.
    pub inherited: Arc<Inherited>,
}

/// A backup that was verified after it was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backup {
    /// Its name.
    pub name: BackupName,
    /// The length of its snapshot.
    pub bytes: u64,
    /// False if that length includes the overhead of encryption, which only the file's header tells.
    pub is_measured: bool,
}

impl Backup {
    /// True if no snapshot has this length, as after a copy that was interrupted.
    pub fn is_cut(&self) -> bool {
        self.bytes < 512 || self.is_measured && self.bytes % 512 != 32
    }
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

    /// When the oldest backup that a member has made was taken.
    pub fn oldest_scheduled_ms(&self) -> Option<u64> {
        self.good.iter().find(|backup| backup.name.timeline.is_some()).map(|backup| backup.name.time)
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

impl Repository {
    /// A repository that has inherited nothing.
    pub fn new(destination: &Arc<dyn Destination>, name: RepositoryName) -> Repository {
        Repository { destination: destination.clone(), name, inherited: Arc::default() }
    }

    /// A repository with what it has inherited.
    pub fn open(destination: &Arc<dyn Destination>, name: RepositoryName) -> Result<Repository, BackupError> {
        let mut repository = Repository::new(destination, name);
        if destination.list(&format!("{name}/"))?.files.iter().any(|(file, _)| file == legacy::INHERITED) {
            let path = format!("{name}/{}", legacy::INHERITED);
            let inherited = match destination.read_all(&path) {
                // This file never expires, so a lifecycle rule archives it, and it outlives the key that encrypted it.
                Err(error) if error.is_archived() || error.is_undecryptable() => None,
                read => Inherited::decode(&read?),
            };
            match inherited {
                Some(inherited) => repository.inherited = Arc::new(inherited),
                // The files then look like those of another lineage, so they can be restored and are not removed.
                None => tracing::warn!(file = destination.show(&path), "cannot read the list of inherited backups"),
            }
        }
        Ok(repository)
    }

    /// The names of all directories at a destination, in order.
    pub fn all(destination: &Arc<dyn Destination>) -> Result<Vec<RepositoryName>, BackupError> {
        let mut names: Vec<_> =
            destination.list("")?.directories.iter().filter_map(|name| RepositoryName::read(name)).collect();
        names.cold_sort();
        Ok(names)
    }

    /// The same for the directories of one lineage.
    pub fn branches(
        destination: &Arc<dyn Destination>,
        cluster: u64,
        lineage: u64,
    ) -> Result<Vec<RepositoryName>, BackupError> {
        let mut names = Repository::all(destination)?;
        names.retain(|name| name.cluster == cluster && name.branch.is_some_and(|branch| branch.lineage == lineage));
        Ok(names)
    }

    /// The whole directory of the clusters with this ID that do not know their lineage.
    pub fn former(&self) -> Repository {
        Repository::new(&self.destination, RepositoryName { branch: None, ..self.name })
    }

    /// The record of whose files it has.
    pub fn heads(&self) -> Heads<'_> {
        Heads::of(&*self.destination, &self.name.to_string())
    }

    /// Which backups are known to be from one history.
    pub fn recorded(&self) -> Recorded<'_> {
        Recorded::of(&*self.destination, &self.name.to_string())
    }

    /// Its path in full, for people.
    pub fn show(&self) -> String {
        self.destination.show(&self.name.to_string())
    }

    /// True if a backup is in the directory without a lineage.
    pub fn is_former(&self, name: &BackupName) -> bool {
        self.name.branch.is_none() || self.inherited.backups.contains(name)
    }

    /// True if a backup is certainly of this lineage. No other may be removed.
    pub fn owns(&self, name: &BackupName) -> bool {
        !self.is_former(name) || name.timeline.is_some_and(|timeline| self.inherited.proven.contains(&timeline))
    }

    /// The same for the changes of a timeline.
    pub fn owns_changes(&self, timeline: Timeline) -> bool {
        let is_former = self.name.branch.is_none() || self.inherited.changes.contains_key(&timeline);
        !is_former || self.inherited.proven.contains(&timeline)
    }

    fn directory_name(&self, is_inherited: bool) -> RepositoryName {
        RepositoryName { branch: self.name.branch.filter(|_| !is_inherited), ..self.name }
    }

    /// The path of a file of a backup.
    pub fn backup_path(&self, name: &BackupName, extension: &str) -> String {
        format!("{}/backups/{name}{extension}", self.directory_name(self.is_former(name)))
    }

    /// The path of a segment.
    pub fn segment_path(&self, name: &SegmentName) -> String {
        format!("{}/changes/{name}", self.directory_name(name.is_inherited))
    }

    fn is_heir(&self) -> bool {
        self.name.branch.is_some() && !self.inherited.backups.is_empty()
    }

    /// A backup with the exact length of its snapshot. This reads the header of an encrypted file.
    pub fn measure(&self, backup: &Backup) -> Result<Backup, BackupError> {
        if backup.is_measured {
            return Ok(*backup);
        }
        let bytes = self.destination.length(&self.backup_path(&backup.name, SNAPSHOT), backup.bytes)?;
        Ok(Backup { bytes, is_measured: true, ..*backup })
    }

    /// The newest of some backups that is known not to be truncated. One whose length cannot be read is skipped. That is
    /// not an error, because an archived backup must not prevent the next one.
    pub fn newest_whole(&self, backups: &Backups, counts: impl Fn(&BackupName) -> bool) -> Option<Backup> {
        let candidates = backups.good.iter().rev().filter(|backup| counts(&backup.name));
        let measure = |backup: &Backup| {
            let measured = self.measure(backup);
            measured.inspect_err(|error| tracing::debug!(%error, "skipping a backup that cannot be read")).ok()
        };
        candidates.filter_map(measure).find(|backup| !backup.is_cut())
    }

    /// Lists the backups. This reads no file.
    pub fn backups(&self) -> Result<Backups, BackupError> {
        let directory = format!("{}/backups/", self.name);
        let listing = self.destination.list(&directory)?;
        let files: BTreeMap<String, u64> = listing.files.into_iter().collect_map();
        let mut backups = if self.is_heir() { self.former().backups()? } else { Backups::default() };
        backups.good.retain(|backup| self.inherited.backups.contains(&backup.name));
        backups.unfinished.retain(|(name, _)| self.inherited.backups.contains(name));
        for (file, &bytes) in &files {
            let whole = file.strip_suffix(PART).unwrap_or(file);
            let Some(stem) = whole.strip_suffix(SNAPSHOT).or_else(|| whole.strip_suffix(RECEIPT)) else { continue };
            let Some(name) = BackupName::read(stem) else { continue };
            let is_good = [SNAPSHOT, RECEIPT].iter().all(|end| files.contains_key(&format!("{stem}{end}")));
            if !is_good || file.ends_with(PART) {
                backups.unfinished.push((name, format!("{directory}{file}")));
            } else if file.ends_with(SNAPSHOT) {
                backups.good.push(Backup { name, bytes, is_measured: !listing.encrypted.contains(file) });
            }
        }
        backups.good.cold_sort_by_key(|backup| backup.name);
        Ok(backups)
    }

    /// Lists the segments.
    pub fn segments(&self) -> Result<Segments, BackupError> {
        let directory = format!("{}/changes/", self.name);
        let mut segments = if self.is_heir() { self.former().segments()? } else { Segments::default() };
        segments.whole.retain(|name| self.inherited.has_segment(name));
        segments.whole.iter_mut().for_each(|name| name.is_inherited = true);
        segments.unfinished.retain(|(name, _)| self.inherited.has_segment(name));
        for (file, _) in self.destination.list(&directory)?.files {
            segments.whole.extend(SegmentName::read(&file));
            let part = file.strip_suffix(PART).and_then(SegmentName::read);
            segments.unfinished.extend(part.map(|name| (name, format!("{directory}{file}"))));
        }
        segments.whole.cold_sort();
        Ok(segments)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use kontiki_backups::destination::{Encrypted, Key, Memory};

    use super::*;
    use crate::names::Branch;

    #[test]
    fn a_backup_that_cannot_be_read_is_not_the_newest_whole_one() {
        let storage = Arc::new(Memory::default());
        let destination: Arc<dyn Destination> = Arc::new(Encrypted::with_key(storage, &Key::generate()));
        let repository = Repository::new(&destination, RepositoryName { cluster: 1, branch: None });
        let older = BackupName { number: 1, time: 1000, revision: 1, member: 1, timeline: None };
        let newer = BackupName { number: 2, time: 2000, ..older };
        for name in [older, newer] {
            destination.write(&repository.backup_path(&name, SNAPSHOT), &[0; 1024 + 32]).unwrap();
            destination.write(&repository.backup_path(&name, RECEIPT), b"").unwrap();
        }
        let backups = repository.backups().unwrap();

        destination.remove(&repository.backup_path(&newer, SNAPSHOT)).unwrap();
        assert_eq!(repository.newest_whole(&backups, |_| true).unwrap().name.number, 1);
        assert_eq!(repository.newest_whole(&backups, |name| name.number == 2), None);
    }

    #[test]
    fn a_list_of_inherited_backups_that_cannot_be_decrypted_blocks_nothing() {
        let name = RepositoryName { cluster: 1, branch: Some(Branch { lineage: 2, number: 1 }) };
        let storage = Memory::default();
        storage.write(&format!("{name}/{}.age", legacy::INHERITED), b"ciphertext").unwrap();
        let without_key: Arc<dyn Destination> = Arc::new(Encrypted::new(Arc::new(storage), "", "").unwrap());
        let repository = Repository::open(&without_key, name).unwrap();
        assert_eq!(*repository.inherited, Inherited::default());
    }
}

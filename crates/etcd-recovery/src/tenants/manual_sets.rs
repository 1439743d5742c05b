//! Tells the backups that `backup now --all` has taken together from the manual backups of a single tenant.
//!
//! A copy of an idle cluster descends from all of that cluster's files, so it can add a manual backup to any of its
//! directories. Only settings that name the backup show that it belongs with the other tenants' files.

use std::collections::BTreeSet;

use super::settings::SettingsDirectory;
use crate::error::BackupError;
use crate::names::{BackupName, SegmentName};
use crate::plan::{Chain, Target, plan};
use crate::repository::Backup;

/// The names of the manual backups that some settings name.
#[derive(Debug, Default)]
pub struct ManualSets {
    backups: BTreeSet<String>,
    /// A file that cannot be read, and that may name more backups.
    pub unreadable: Option<String>,
}

impl ManualSets {
    /// Reads all settings in these directories that were saved by `until`.
    pub fn of(directories: &[SettingsDirectory], until: u64) -> Result<ManualSets, BackupError> {
        let mut sets = ManualSets::default();
        for directory in directories {
            let mut unreadable = None;
            let mut has_own_key = false;
            for file in directory.files()?.whole.iter().filter(|file| file.time <= until) {
                match directory.read(file) {
                    Ok(settings) => {
                        has_own_key = true;
                        let names =
                            settings.manual.into_iter().flat_map(|it| it.tenants.into_values().chain([it.default]));
                        sets.backups.extend(names);
                    }
                    Err(BackupError::Destination(error)) if error.is_not_found() => {}
                    Err(BackupError::Destination(error)) if error.is_undecryptable() => {
                        unreadable = Some(directory.show(file));
                    }
                    Err(BackupError::Destination(error)) if !error.is_archived() => return Err(error.into()),
                    Err(_) => sets.unreadable = Some(directory.show(file)),
                }
            }
            // Other clusters at the destination may have other keys.
            if has_own_key && unreadable.is_some() {
                sets.unreadable = unreadable;
            }
        }
        Ok(sets)
    }

    /// True for a manual backup that belongs to none of the sets.
    pub fn is_lone(&self, backup: &BackupName) -> bool {
        backup.timeline.is_none() && !self.backups.contains(&backup.to_string())
    }

    /// The files that reach the target without starting from a lone backup. `None` if they end before `revision`.
    pub fn chain_reaching(
        &self,
        revision: i64,
        target: Target,
        (backups, segments): (&[Backup], &[SegmentName]),
        now: u64,
    ) -> Option<Chain> {
        let bases: Vec<Backup> = backups.iter().copied().filter(|backup| !self.is_lone(&backup.name)).collect();
        plan(target, &bases, backups, segments, now).ok().filter(|chain| chain.last() >= revision)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::io::Read;
    use std::path::PathBuf;
    use std::sync::Arc;

    use kontiki_backups::destination::{Cause, Destination, DestinationError, Listing, Memory};
    use kontiki_store::tenants::{BackupToken, ManualBackups, SavedSettings};

    use super::*;
    use crate::names::Timeline;
    use crate::tenants::branch_name;
    use crate::tenants::settings::SettingsName;

    fn manual(number: u32) -> BackupName {
        BackupName { number, time: number.into(), revision: 1, member: 1, timeline: None }
    }

    /// Settings from the times 1 and 2, which name the backups with the same numbers.
    fn two_sets() -> [SettingsDirectory; 1] {
        two_sets_in(&(Arc::new(Memory::default()) as Arc<dyn Destination>))
    }

    fn two_sets_in(destination: &Arc<dyn Destination>) -> [SettingsDirectory; 1] {
        let directory = SettingsDirectory::new(destination, branch_name(1, 1));
        for number in [1, 2] {
            let file = SettingsName { token: BackupToken { serial: number.into(), nonce: 0 }, time: number.into() };
            let names = ManualBackups { default: manual(number).to_string(), ..ManualBackups::default() };
            directory.write(&file, &SavedSettings { manual: Some(names), ..SavedSettings::default() }).unwrap();
        }
        [directory]
    }

    #[test]
    fn a_manual_backup_is_lone_until_settings_name_it() {
        let sets = ManualSets::of(&two_sets(), 1).unwrap();
        let scheduled = BackupName { timeline: Some(Timeline { founder: 1, random: 0 }), ..manual(3) };
        assert_eq!([manual(1), manual(2), scheduled].map(|backup| sets.is_lone(&backup)), [false, true, false]);
        assert_eq!(sets.unreadable, None);

        let backups = [1, 2].map(|number| Backup { name: manual(number), bytes: 1, is_measured: true });
        let base = |revision| Some(sets.chain_reaching(revision, Target::Latest, (&backups, &[]), 9)?.base.name);
        assert_eq!([base(1), base(2)], [Some(manual(1)), None]);
    }

    /// Fails to read the files whose paths contain some text.
    #[derive(Debug)]
    struct Failing(Memory, &'static str, DestinationError);

    impl Destination for Failing {
        fn list(&self, directory: &str) -> Result<Listing, DestinationError> {
            self.0.list(directory)
        }

        fn write_stream(&self, path: &str, from: &mut dyn Read, estimate: u64) -> Result<(), DestinationError> {
            self.0.write_stream(path, from, estimate)
        }

        fn read(&self, path: &str) -> Result<Box<dyn Read + '_>, DestinationError> {
            if path.contains(self.1) { Err(self.2.clone()) } else { self.0.read(path) }
        }

        fn remove(&self, path: &str) -> Result<(), DestinationError> {
            self.0.remove(path)
        }

        fn show(&self, path: &str) -> String {
            path.to_owned()
        }

        fn local(&self, _: &str) -> Option<PathBuf> {
            None
        }
    }

    #[test]
    fn only_a_file_that_is_gone_or_is_another_clusters_can_be_ignored() {
        let storage = Memory::default();
        two_sets_in(&(Arc::new(storage.clone()) as Arc<dyn Destination>));
        let is_reported = |paths, error| {
            let destination: Arc<dyn Destination> = Arc::new(Failing(storage.clone(), paths, error));
            let sets = ManualSets::of(&[SettingsDirectory::new(&destination, branch_name(1, 1))], 2);
            sets.ok().map(|sets| sets.unreadable.is_some())
        };
        let failed = |cause: fn(String) -> Cause| DestinationError::failed("read", "", cause(String::new()));
        let other_key = || DestinationError::OtherKey { path: String::new(), flag: String::new() };
        let first = "/00000001-";
        assert_eq!(is_reported(first, failed(Cause::NoSuchObject)), Some(false));
        assert_eq!(is_reported(first, failed(Cause::Archived)), Some(true));
        assert_eq!(is_reported(first, failed(Cause::Storage)), None);
        assert_eq!([first, ".settings"].map(|paths| is_reported(paths, other_key())), [Some(true), Some(false)]);
    }

    #[test]
    fn a_corrupt_file_is_reported_and_hides_no_other_set() {
        let directories = two_sets();
        let first = directories[0].files().unwrap().whole[0];
        directories[0].destination.write(&directories[0].path(&first), b"corrupt").unwrap();
        let sets = ManualSets::of(&directories, 2).unwrap();
        assert!(!sets.is_lone(&manual(2)));
        assert_eq!(sets.unreadable, Some(directories[0].show(&first)));
    }
}

#![allow(clippy::unwrap_used)]

use std::io::{self, Read};
use std::path::PathBuf;
use std::sync::Arc;

use kontiki_backups::destination::{Destination, DestinationError, Encrypted, Key, Listing, Memory};

use super::*;
use crate::names::{Branch, RepositoryName, SegmentName};
use crate::repository::legacy::Inherited;
use crate::repository::{RECEIPT, SNAPSHOT};

const HOUR: u64 = 3_600_000;
const NOW: u64 = 100 * HOUR;
const OWN: Timeline = Timeline { founder: 1, random: 1 };
const OTHER: Timeline = Timeline { founder: 2, random: 2 };
const EXPIRY: Expiry = Expiry { rule: Retention { age_ms: 10 * HOUR, count: 2 }, scheduled: true, by_all: false };
/// A length that a snapshot can have.
const WHOLE: usize = 544;

fn repository() -> Repository {
    let destination: Arc<dyn Destination> = Arc::new(Memory::default());
    Repository::new(&destination, RepositoryName { cluster: 1, branch: Some(Branch { lineage: 1, number: 1 }) })
}

/// Backup N of member 1 is taken at hour N, and has revision 10 N.
fn name(number: u32) -> BackupName {
    let (time, revision) = (u64::from(number) * HOUR, i64::from(number) * 10);
    BackupName { number, time, revision, member: 1, timeline: Some(OWN) }
}

fn write(repository: &Repository, name: BackupName, extensions: &[&str], bytes: usize) {
    for extension in extensions {
        repository.destination.write(&repository.backup_path(&name, extension), &vec![0; bytes]).unwrap();
    }
}

fn with_backups(names: &[BackupName]) -> Repository {
    let repository = repository();
    for name in names {
        write(&repository, *name, &[SNAPSHOT, RECEIPT], WHOLE);
    }
    repository
}

fn numbers(repository: &Repository) -> Vec<u32> {
    repository.backups().unwrap().good.iter().map(|backup| backup.name.number).collect()
}

fn segment(repository: &Repository, timeline: Timeline, first: i64, last: i64, until: u64) -> SegmentName {
    let name = SegmentName { timeline, first, last, until, is_inherited: false };
    repository.destination.write(&repository.segment_path(&name), b"changes").unwrap();
    name
}

#[test]
fn each_rule_removes_only_backups_of_its_kind() {
    let manual = |number| BackupName { timeline: None, ..name(number) };
    let repository = with_backups(&[manual(1), name(2), name(3), manual(4), name(5), name(6)]);
    let changes = segment(&repository, OWN, 1, 5, HOUR);
    let keep_one = Expiry { rule: Retention::newest(1), scheduled: false, by_all: false };
    assert_eq!(keep_one.apply(&repository, &manual(4), &[], NOW).unwrap(), 1);
    assert_eq!((numbers(&repository), repository.segments().unwrap().whole), (vec![2, 3, 4, 5, 6], vec![changes]));
    assert_eq!(EXPIRY.apply(&repository, &name(6), &[], NOW).unwrap(), 2);
    assert_eq!(numbers(&repository), [4, 5, 6]);
}

#[test]
fn the_backup_that_was_just_verified_and_those_of_spared_members_stay() {
    let repository = with_backups(&[name(1), BackupName { member: 2, ..name(2) }, name(3), name(4), name(5)]);
    EXPIRY.apply(&repository, &name(1), &[2], NOW).unwrap();
    assert_eq!(numbers(&repository), [1, 2, 4, 5]);
}

#[test]
fn members_that_all_take_backups_are_counted_separately() {
    let repository = with_backups(&[name(1), name(2), BackupName { member: 2, ..name(3) }]);
    assert_eq!(Expiry { by_all: true, ..EXPIRY }.apply(&repository, &name(3), &[], NOW).unwrap(), 0);
    assert_eq!(EXPIRY.apply(&repository, &name(3), &[], NOW).unwrap(), 1);
}

#[test]
fn a_truncated_backup_replaces_no_other() {
    let plain = repository();
    let encrypted: Arc<dyn Destination> = Arc::new(Encrypted::with_key(Arc::new(Memory::default()), &Key::generate()));
    for repository in [Repository::new(&encrypted, plain.name), plain] {
        for (number, bytes) in [(1, WHOLE), (2, WHOLE), (3, WHOLE - 1), (4, WHOLE)] {
            write(&repository, name(number), &[SNAPSHOT, RECEIPT], bytes);
        }
        EXPIRY.apply(&repository, &name(4), &[], NOW).unwrap();
        assert_eq!(numbers(&repository), [2, 3, 4]);
    }
}

#[test]
fn a_backup_that_cannot_be_measured_replaces_no_other() {
    /// Cannot read the files of backup 3.
    #[derive(Debug, Default)]
    struct Faulty(Memory);

    impl Destination for Faulty {
        fn read(&self, path: &str) -> Result<Box<dyn Read + '_>, DestinationError> {
            if path.contains(&name(3).to_string()) {
                return Err(DestinationError::failed("open", path, io::Error::from(io::ErrorKind::TimedOut)));
            }
            self.0.read(path)
        }

        fn list(&self, directory: &str) -> Result<Listing, DestinationError> {
            self.0.list(directory)
        }

        fn write_stream(&self, path: &str, from: &mut dyn Read, estimate: u64) -> Result<(), DestinationError> {
            self.0.write_stream(path, from, estimate)
        }

        fn remove(&self, path: &str) -> Result<(), DestinationError> {
            self.0.remove(path)
        }

        fn show(&self, path: &str) -> String {
            self.0.show(path)
        }

        fn local(&self, path: &str) -> Option<PathBuf> {
            self.0.local(path)
        }
    }

    let encrypted: Arc<dyn Destination> = Arc::new(Encrypted::with_key(Arc::new(Faulty::default()), &Key::generate()));
    let repository = Repository::new(&encrypted, repository().name);
    for number in 1..=4 {
        write(&repository, name(number), &[SNAPSHOT, RECEIPT], WHOLE);
    }
    EXPIRY.apply(&repository, &name(4), &[], NOW).unwrap();
    assert_eq!(numbers(&repository), [2, 3, 4]);
}

#[test]
fn changes_stay_if_a_backup_comes_before_them_or_may_be_about_to() {
    let repository = with_backups(&[name(1), name(2), name(3)]);
    segment(&repository, OWN, 11, 20, 2 * HOUR);
    segment(&repository, OTHER, 1, 2, NOW - 10 * HOUR);
    let kept = [
        segment(&repository, OWN, 20, 21, 2 * HOUR),
        segment(&repository, OWN, 21, 20, 2 * HOUR),
        segment(&repository, OTHER, 3, 4, NOW - 10 * HOUR + 1),
    ];
    EXPIRY.apply(&repository, &name(3), &[], NOW).unwrap();
    assert_eq!(repository.segments().unwrap().whole, kept);
}

#[test]
fn inherited_files_stay_unless_this_cluster_has_begun_their_timeline() {
    let inherited = [BackupName { timeline: Some(OTHER), ..name(1) }, name(2)];
    let mut repository = with_backups(&[name(3), name(4)]);
    for name in inherited {
        write(&repository.former(), name, &[SNAPSHOT, RECEIPT], WHOLE);
    }
    repository.inherited =
        Arc::new(Inherited { backups: inherited.into(), proven: [OWN].into(), ..Inherited::default() });
    EXPIRY.apply(&repository, &name(4), &[], NOW).unwrap();
    assert_eq!(numbers(&repository), [1, 3, 4]);
}

#[test]
fn an_unfinished_backup_is_removed_only_if_nobody_can_need_it() {
    const PARTIAL: &str = ".db.part";
    let of_other_member = |number, time| BackupName { member: 2, time, ..name(number) };
    let day_ago = NOW - 24 * HOUR;
    for (unfinished, extension, is_removed) in [
        (BackupName { time: NOW, ..name(4) }, SNAPSHOT, true),
        (BackupName { time: NOW, timeline: None, ..name(4) }, PARTIAL, false),
        (of_other_member(4, day_ago), PARTIAL, false),
        (of_other_member(4, day_ago - 1), PARTIAL, true),
        (of_other_member(5, 0), PARTIAL, false),
        (of_other_member(6, 0), PARTIAL, false),
        (name(6), PARTIAL, true),
        (name(6), SNAPSHOT, false),
    ] {
        let repository = with_backups(&[of_other_member(5, 0)]);
        write(&repository, unfinished, &[extension], WHOLE);
        clean(&repository, &repository.backups().unwrap(), Some(1), NOW).unwrap();
        assert_eq!(repository.backups().unwrap().unfinished.is_empty(), is_removed, "{unfinished}{extension}");
    }
}

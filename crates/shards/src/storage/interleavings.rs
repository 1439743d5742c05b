//! Writers, readers, checkpoints and compaction under many thread schedules.

use kontiki_sync::{explore, thread};
use kontiki_world::SimDisk;

use super::tests::{compact, open};
use super::*;
use crate::api::{Column, Span};

/// Two ranges of this size split a memtable leaf.
const ROWS: u8 = 5;
const VERSIONS: u8 = 3;

/// A replica whose rows all have the same version.
struct Range {
    layout: Arc<Layout>,
    /// Stands for the replica's lock.
    version: Mutex<u8>,
}

impl Range {
    fn new(storage: &Storage) -> Range {
        let range = Range { layout: Arc::new(Layout::new(storage.new_area().unwrap())), version: Mutex::new(0) };
        range.write_next_version(storage);
        range
    }

    /// Each version also adds a row, and erases the one that the last version added.
    fn write_next_version(&self, storage: &Storage) {
        let mut version = self.version.lock();
        let mut writer = storage.writer();
        writer.erase(self.layout.key(Column::Write, &[ROWS + *version]));
        *version += 1;
        for row in (1..ROWS).chain([ROWS + *version]) {
            writer.set(self.layout.key(Column::Write, &[row]), Some(vec![*version].into()));
        }
    }

    fn version_in(&self, view: View) -> u8 {
        let rows = RangeRows { view, layout: Arc::clone(&self.layout), span: Span::default() };
        let versions: Vec<u8> =
            rows.rows(Column::Write, &Span::default(), false).map(|row| row.unwrap().1[0]).collect();
        assert_eq!(versions, [versions[0]; ROWS as usize], "a view shows a part of a write");
        versions[0]
    }

    fn write_and_read(&self, storage: &Storage) {
        for _ in 1..VERSIONS {
            let version = self.version.lock();
            let (view, expected) = (storage.view_of_locked_range(), *version);
            drop(version);
            self.write_next_version(storage);
            assert_eq!(self.version_in(view), expected, "a view has changed");
        }
    }
}

fn checkpoint_beside_requests(starts_full: bool) {
    let disk = SimDisk::new(1);
    let storage = open(&disk);
    let ranges = [Range::new(&storage), Range::new(&storage)];
    if starts_full {
        disk.full(Some(0));
        assert!(!storage.save_all().unwrap());
        disk.full(None);
    }
    let before_checkpoint = thread::scope(|scope| {
        for range in &ranges {
            scope.spawn(|| range.write_and_read(&storage));
        }
        scope.spawn(|| {
            assert!(storage.save_all().unwrap());
            compact(&storage);
        });
        let versions = ranges.each_ref().map(|range| range.version_in(storage.view()));
        assert!(storage.save_all().unwrap());
        versions
    });
    assert_eq!(ranges.each_ref().map(|range| range.version_in(storage.view())), [VERSIONS; 2]);

    drop(storage);
    let reopened = open(&disk);
    for (range, seen) in ranges.iter().zip(before_checkpoint) {
        assert!(range.version_in(reopened.view()) >= seen, "a checkpoint lacks an earlier write");
    }
}

#[test]
fn views_and_checkpoints_contain_only_whole_writes() {
    explore(300, || checkpoint_beside_requests(false));
}

#[test]
fn a_repeated_checkpoint_absorbs_later_writes_without_disturbing_views() {
    explore(300, || checkpoint_beside_requests(true));
}

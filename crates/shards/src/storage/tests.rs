#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;

use kontiki_world::{FaultyDisk, Random, SimDisk};

use super::*;
use crate::api::{Column, Span};

pub(crate) fn open(disk: &SimDisk) -> Storage {
    disk.create_dir_all(Path::new("/store")).unwrap();
    disk.sync_dir(Path::new("/")).unwrap();
    open_on(disk.clone()).unwrap()
}

fn open_on(disk: impl Disk + 'static) -> Result<Storage, Unusable> {
    let settings = Settings { memory_bytes: 256 << 10, cache_bytes: 1 << 20, ..Settings::default() };
    Storage::open(&(Arc::new(disk) as _), Path::new("/store"), &settings, &Thresholds::SMALL, 7)
        .map(|(storage, _)| storage)
}

pub(super) fn compact(storage: &Storage) {
    let conditions = Conditions { is_idle: true, is_log_full: false, may_compact: true };
    while let Some(compaction) = storage.maintain(conditions).unwrap() {
        let Some(compaction) = storage.merge(compaction).unwrap() else { return };
        if !storage.install(compaction).unwrap() {
            return;
        }
    }
}

pub(crate) fn noise(random: &mut Random, bytes: usize) -> Bytes {
    (0..bytes).map(|_| random.below(256) as u8).collect()
}

fn key(random: &mut Random) -> Bytes {
    (0..1 + random.below(3)).map(|_| [0, 1, 7, 255][random.below(4) as usize]).collect()
}

fn span(random: &mut Random) -> Span {
    Span::new(key(random), if random.one_in(4) { Bytes::new() } else { key(random) })
}

type Model = BTreeMap<Bytes, Bytes>;

fn compare(rows: &RangeRows, model: &Model, random: &mut Random) {
    let (span, reverse, key) = (span(random), random.one_in(2), key(random));
    let mut expected: Vec<_> = model.clone().into_iter().filter(|(key, _)| span.contains(key)).collect();
    if reverse {
        expected.reverse();
    }
    let found: Result<Vec<_>, _> = rows.rows(Column::Write, &span, reverse).collect();
    assert_eq!(found.unwrap(), expected);
    assert_eq!(rows.row(Column::Write, &key).unwrap().as_ref(), model.get(&key));
}

#[test]
fn views_show_one_moment_whatever_happens_later() {
    for seed in 0..6 {
        let (disk, random) = (SimDisk::new(seed), &mut Random::new(seed));
        let storage = open(&disk);
        let (mut layout, mut model, mut kept) = (Layout::new(storage.new_area().unwrap()), Model::new(), Vec::new());
        for step in 0..600_u32 {
            match random.below(40) {
                0 => assert!(storage.save_all().unwrap()),
                3 => compact(&storage),
                4 => {
                    disk.full(Some(0));
                    assert!(!storage.save_all().unwrap());
                    disk.full(None);
                }
                5..=8 => {
                    let key = key(random);
                    storage.writer().erase(layout.key(Column::Write, &key));
                    model.remove(&key);
                }
                1 => kept.clear(),
                2 => {
                    let Some(span) = span(random).intersect(&Span::default()) else { continue };
                    storage.writer().discard(layout.pieces(Column::Write, &span));
                    layout.assign(Column::Write, &span, storage.new_area().unwrap());
                    model.retain(|key, _| !span.contains(key));
                }
                kind => {
                    let (key, value) = (key(random), (kind > 10).then(|| Bytes::from(step.to_string())));
                    storage.writer().set(layout.key(Column::Write, &key), value.clone());
                    drop(if let Some(value) = value { model.insert(key, value) } else { model.remove(&key) });
                }
            }
            let rows = RangeRows { view: storage.view(), layout: Arc::new(layout.clone()), span: Span::default() };
            compare(&rows, &model, random);
            if let Some(span) = span(random).intersect(&rows.span) {
                let part = RangeRows { layout: Arc::new(layout.part(&span)), span: span.clone(), ..rows.clone() };
                let within = part.page(None, usize::MAX).unwrap().into_iter().map(|row| (row.key, row.value));
                assert!(within.eq(model.clone().into_iter().filter(|(key, _)| span.contains(key))));
            }
            if random.one_in(30) {
                kept.push((rows, model.clone()));
            }
            kept.iter().for_each(|(rows, model)| compare(rows, model, random));
        }
    }
}

#[test]
fn a_writer_holds_up_neither_writers_nor_readers_of_other_ranges() {
    let storage = open(&SimDisk::new(1));
    let row = row_key(storage.new_area().unwrap(), Column::Plain, b"key");
    let (sender, found) = std::sync::mpsc::channel();
    std::thread::scope(|scope| {
        let _other_range = storage.writer();
        scope.spawn(|| {
            storage.writer().set(row.clone(), Some("value".into()));
            sender.send(storage.view_of_locked_range().get(&row)).unwrap();
        });
        assert_eq!(found.recv_timeout(std::time::Duration::from_secs(30)), Ok(Ok(Some("value".into()))));
    });
}

#[test]
fn concurrent_writers_are_atomic_for_views_and_checkpoints() {
    const ROWS: u8 = 40;
    let disk = SimDisk::new(1);
    let storage = &open(&disk);
    storage.set_flush_threads(3);
    let areas = [(); 4].map(|()| storage.new_area().unwrap());
    // Each round overwrites all rows of its area, and replaces the lock of the round before.
    let round_of = |rows: Vec<(Bytes, Bytes)>| {
        let round = rows.first()?.1[0];
        assert_eq!(rows.len(), usize::from(ROWS) + 1);
        assert!(rows.iter().all(|(_, value)| value[0] == round));
        Some(round)
    };
    let round_in = |view: &View, area: Area| round_of(view.scan(area.all(), false).map(Result::unwrap).collect());
    let write = |area| {
        for round in 1..=120 {
            let before = storage.view_of_locked_range();
            let mut writer = storage.writer();
            writer.erase(row_key(area, Column::Lock, &[round - 1]));
            for number in 0..ROWS {
                writer.set(row_key(area, Column::Plain, &[number]), Some(vec![round; 3_000].into()));
            }
            writer.set(row_key(area, Column::Lock, &[round]), Some(vec![round].into()));
            drop(writer);
            assert_eq!(round_in(&before, area).unwrap_or(0), round - 1);
        }
    };
    std::thread::scope(|scope| {
        let writers = areas.map(|area| scope.spawn(move || write(area)));
        while !writers.iter().all(std::thread::ScopedJoinHandle::is_finished) {
            assert!(storage.save_all().unwrap());
            scope.spawn(|| compact(storage));
            let saved = storage.saved();
            let view = storage.view();
            for area in areas {
                let durable = round_of(saved.scan(area.all(), false, true).map(Result::unwrap).collect());
                assert!(durable <= round_in(&view, area));
            }
        }
    });
    assert!(storage.save_all().unwrap());
    disk.crash();
    let view = open(&disk).view();
    assert_eq!(areas.map(|area| round_in(&view, area)), [Some(120); 4]);
}

#[test]
fn overlapping_readers_do_not_make_a_hot_row_fill_the_memtable() {
    let storage = open(&SimDisk::new(1));
    let row = row_key(storage.new_area().unwrap(), Column::Plain, b"hot");
    let mut readers = std::collections::VecDeque::new();
    for _ in 0..1_000 {
        readers.push_front(storage.view());
        readers.truncate(3);
        storage.writer().set(row.clone(), Some(vec![0; 1_000].into()));
    }
    assert!(storage.unsaved_bytes() < 10_000, "{}", storage.unsaved_bytes());
}

#[test]
fn a_crash_leaves_the_last_checkpoint_and_garbage_goes() {
    let (disk, random) = (SimDisk::new(1), &mut Random::new(1));
    let storage = open(&disk);
    let (kept, dropped) = (storage.new_area().unwrap(), storage.new_area().unwrap());
    let row = |area, number: u8| row_key(area, Column::Plain, &[number]);
    storage.writer().set(row(kept, 1), Some("saved".into()));
    (0..120).for_each(|number| storage.writer().set(row(dropped, number), Some(noise(random, 1_000))));
    storage.save_all().unwrap();
    storage.writer().discard([dropped.all()]);
    storage.save_all().unwrap();
    storage.writer().set(row(kept, 1), Some("lost".into()));
    disk.crash();
    drop(storage);

    let storage = open(&disk);
    assert!(storage.new_area().unwrap().0 > dropped.0);
    assert!(storage.data_bytes() < 3_000 && storage.saved().totals().disk_bytes > 120_000);
    compact(&storage);
    assert!(storage.saved().totals().disk_bytes < 100);
    assert_eq!(storage.view().get(&row(kept, 1)).unwrap().unwrap(), "saved");
}

#[test]
fn rows_count_while_a_checkpoint_saves_them() {
    let storage = open(&SimDisk::new(1));
    let row = row_key(storage.new_area().unwrap(), Column::Plain, b"large");
    storage.writer().set(row.clone(), Some(vec![0; 5000].into()));
    storage.save_all().unwrap();
    storage.writer().set([&row[..], b"r"].concat(), Some(vec![0; 5000].into()));
    storage.freeze();
    assert!(storage.data_bytes() >= 10_000, "{}", storage.data_bytes());
}

#[test]
fn locks_that_come_and_go_leave_nothing_for_scans_to_pass_over() {
    let storage = open(&SimDisk::new(1));
    let area = storage.new_area().unwrap();
    let lock = |number: u32| row_key(area, Column::Lock, &number.to_be_bytes());
    let come_and_go = |number| {
        storage.writer().set(lock(number), Some("held".into()));
        let reader = storage.view();
        storage.writer().erase(lock(number));
        assert_eq!(reader.get(&lock(number)).unwrap().unwrap(), "held");
    };
    (0..10_000).for_each(come_and_go);
    assert!(storage.unsaved_bytes() < 20_000, "{}", storage.unsaved_bytes());
    storage.save_all().unwrap();
    assert_eq!(storage.saved().totals().disk_bytes, 0);
}

#[test]
fn a_disk_that_another_program_has_filled_is_freed_by_deletions() {
    let (disk, random) = (SimDisk::new(1), &mut Random::new(1));
    drop(open(&disk));
    let disk = FaultyDisk::new(Arc::new(disk), 1);
    let storage = open_on(disk.clone()).unwrap();
    let area = storage.new_area().unwrap();
    let row = |number: u32| row_key(area, Column::Plain, &number.to_be_bytes());
    (0..2_000).for_each(|number| storage.writer().set(row(number), Some(noise(random, 1_000))));
    storage.save_at_start().unwrap();
    assert!(!storage.is_full());

    // More is in memory than even the reserve can take.
    (2_000..2_400).for_each(|number| storage.writer().set(row(number), Some(noise(random, 1_000))));
    disk.full(Some(0));
    assert!(!storage.save_all().unwrap() && storage.is_full());
    assert!(storage.view().get(&row(2_399)).unwrap().is_some());
    (0..2_400).filter(|number| number % 4 != 0).for_each(|number| storage.writer().set(row(number), None));
    assert!(storage.save_all().unwrap());
    compact(&storage);
    assert!(!storage.is_full());
    assert_eq!(storage.view().scan(area.all(), false).map(Result::unwrap).count(), 600);
}

/// A state file as `e36a1c2` wrote it, with rows in area 1 and garbage in area 2.
fn former_state(seed: u64) -> (SimDisk, Vec<(Bytes, Bytes)>) {
    let (disk, random) = (SimDisk::new(seed), &mut Random::new(1));
    disk.create_dir_all(Path::new("/store")).unwrap();
    let file = disk.open(Path::new("/store/state"), OpenMode::New).unwrap();
    disk.sync_dir(Path::new("/store")).unwrap();
    let sealed =
        kontiki_checksummed_file::Sealed::open(conversion::Blocks(file), 3, kontiki_checksummed_file::Buffering::USUAL)
            .unwrap();
    let database =
        redb::Builder::new().create_with_backend(kontiki_checksummed_file::Handle(Arc::new(sealed))).unwrap();
    let mut row =
        |area, number: u32| (row_key(Area(area), Column::Plain, &number.to_be_bytes()).into(), noise(random, 500));
    let rows: Vec<(Bytes, Bytes)> = (0..600).map(|number| row(1, number)).collect();
    let totals = (meta::totals().into(), encode_after(vec![1], &(3_u32, 310_000_u64, true)));
    let garbage =
        ([&meta::Kind::Garbage.all().start[..], &Area(2).all().start].concat().into(), Area(2).all().end.into());
    let write = database.begin_write().unwrap();
    let mut table = write.open_table(redb::TableDefinition::<&[u8], &[u8]>::new("rows")).unwrap();
    for (key, value) in rows.iter().chain(&[row(2, 0), totals, garbage]) {
        table.insert(&key[..], &value[..]).unwrap();
    }
    drop(table);
    write.commit().unwrap();
    (disk, rows)
}

fn all_rows(storage: &Storage) -> Vec<(Bytes, Bytes)> {
    storage.view().scan(Piece { start: Vec::new(), end: vec![255] }, false).map(Result::unwrap).collect()
}

#[test]
fn a_conversion_survives_a_power_failure_at_every_step() {
    let (original, rows) = former_state(0);
    for changes in 0.. {
        let disk = original.copy(changes).unwrap();
        disk.lose_power_after(changes);
        drop(open_on(disk.clone()));
        let has_ended = !disk.has_lost_power();
        disk.crash();
        let storage = open(&disk);
        assert!(all_rows(&storage) == rows, "after {changes} changes");
        assert_eq!(storage.new_area().unwrap(), Area(3));
        assert_eq!(disk.list(Path::new("/store/tables")).unwrap().len() as u64, storage.saved().totals().files);
        if has_ended {
            assert!(changes > 10);
            break;
        }
    }
}

#[test]
fn a_conversion_that_has_no_room_does_not_begin() {
    let (disk, rows) = former_state(0);
    let disk = FaultyDisk::new(Arc::new(disk), 1);
    disk.full(Some(1 << 20));
    let refusal = open_on(disk.clone()).err().unwrap();
    assert!(refusal.reason.contains("needs 2 MiB of temporary disk space") && !refusal.damaged, "{refusal}");
    assert!(disk.list(Path::new("/store/tables")).unwrap().is_empty());
    disk.full(Some(2 << 20));
    assert!(all_rows(&open_on(disk).unwrap()) == rows);
}

#[test]
fn a_checkpoint_fetches_deleted_rows_ahead() {
    let disk = SimDisk::new(1);
    let random = &mut Random::new(1);
    let storage = open(&disk);
    let area = storage.new_area().unwrap();
    let keys = || (0..600_u32).map(|number| row_key(area, Column::Plain, &number.to_be_bytes()));
    keys().for_each(|key| storage.writer().set(key, Some(noise(random, 4_000))));
    assert!(storage.save_all().unwrap());
    keys().for_each(|key| storage.writer().set(key, None));
    assert!(storage.save_all().unwrap());
    assert!(disk.bytes_read_ahead() >= 600 * 4_000, "{}", disk.bytes_read_ahead());
}

#[test]
fn a_checkpoint_is_behind_if_half_of_the_next_one_has_accumulated() {
    let storage = open(&SimDisk::new(1));
    let key = row_key(storage.new_area().unwrap(), Column::Plain, b"key");
    let write_half = || storage.writer().set(key.clone(), Some(vec![0; storage.checkpoint_bytes as usize / 2].into()));
    write_half();
    assert!(!storage.is_checkpoint_behind(), "none is being written");
    storage.freeze();
    assert!(!storage.is_checkpoint_behind());
    write_half();
    assert!(storage.is_checkpoint_behind());
    assert!(storage.save_all().unwrap());
    assert!(!storage.is_checkpoint_behind());
}

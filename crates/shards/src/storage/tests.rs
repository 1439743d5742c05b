#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;

use kontiki_world::{Random, SimDisk};

use super::*;
use crate::api::{Column, Span};

fn open(disk: &SimDisk) -> Storage {
    disk.create_dir_all(Path::new("/store")).unwrap();
    disk.sync_dir(Path::new("/")).unwrap();
    Storage::open(disk, Path::new("/store/state"), 1 << 20, 7).unwrap().0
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
                0 => storage.save_all().unwrap(),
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
fn a_crash_leaves_the_last_checkpoint_and_garbage_goes_in_portions() {
    let disk = SimDisk::new(1);
    let storage = open(&disk);
    let (kept, dropped) = (storage.new_area().unwrap(), storage.new_area().unwrap());
    let row = |area, number: u8| row_key(area, Column::Plain, &[number]);
    storage.writer().set(row(kept, 1), Some("saved".into()));
    storage.save_all().unwrap();
    let alone = storage.saved_bytes();
    (0..120).for_each(|number| storage.writer().set(row(dropped, number), Some("garbage".into())));
    storage.writer().discard([dropped.all()]);
    storage.save_all().unwrap();
    storage.writer().set(row(kept, 1), Some("lost".into()));
    disk.crash();
    drop(storage);

    let storage = open(&disk);
    assert_eq!(storage.view().get(&row(kept, 1)).unwrap().unwrap(), "saved");
    assert!(storage.new_area().unwrap().0 > dropped.0);
    for _ in 0..2 {
        assert!(storage.has_garbage());
        storage.save_all().unwrap();
    }
    assert_eq!((storage.has_garbage(), storage.saved_bytes()), (false, alone));
    assert_eq!(storage.view().scan(dropped.all(), false).count(), 0);
}

#[test]
fn rows_count_while_a_checkpoint_saves_them() {
    let storage = open(&SimDisk::new(1));
    let row = row_key(storage.new_area().unwrap(), Column::Plain, b"large");
    storage.writer().set(row.clone(), Some(vec![0; 5000].into()));
    storage.save_all().unwrap();
    assert_eq!(storage.data_bytes(), storage.saved_bytes());
    storage.writer().set([&row[..], b"r"].concat(), Some(vec![0; 5000].into()));
    storage.freeze().unwrap();
    assert!(storage.data_bytes() >= 10_000, "{}", storage.data_bytes());
}

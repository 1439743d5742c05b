//! What a start does with the files that it finds: leftovers, headers that contradict each other, and repairs that
//! fail.

use kontiki_world::{Damage as DiskDamage, Fault, FaultyDisk, Operation};

use super::*;
use crate::format::names::FileKind;
use crate::format::{Part, SegmentHeader};

/// A log with entries 1 to `last`, with one batch for each. A segment has room for six of them.
fn written(options: Options, last: u64) -> (Arc<SimDisk>, Log) {
    let (disk, mut log) = fresh(options);
    for index in 1..=last {
        log.save(append(G1, entries(index, index, 1, 500)));
        flush(&mut log);
    }
    (disk, log)
}

fn segment_header(files: &Image, number: u64) -> SegmentHeader {
    SegmentHeader::decode(files[&segment_name(number)][..].first_chunk().unwrap(), Part::Log).unwrap()
}

fn set_headers(files: &mut Image, header: &SegmentHeader, parts: &[Part]) {
    for part in parts {
        let name = if *part == Part::Log { segment_name(header.number) } else { ledger_name(header.number) };
        files.get_mut(&name).unwrap()[..64].copy_from_slice(&header.encode(*part));
    }
}

/// One header is from an earlier use of the file, and was not replaced because a write was lost.
#[test]
fn of_two_valid_headers_the_one_whose_data_follows_counts() {
    let (disk, log) = written(small(), 3);
    let (expected, files) = (state(&log), image(&disk));
    let old = SegmentHeader { salt: 8, ..segment_header(&files, 1) };
    for part in [Part::Log, Part::Ledger] {
        let mut files = files.clone();
        set_headers(&mut files, &old, &[part]);
        let disk = disk_of(&files);
        let (log, _) = open(&disk, small()).unwrap();
        assert_eq!(state(&log), expected);
        match log.findings() {
            [Finding::Restored { file, offset: 0, damage: Damage::OtherHeader }] if part == Part::Log => {
                assert_eq!(file, &segment_path(1));
            }
            [Finding::Ledger { file, offset: 0, damage: Damage::OtherHeader }] if part == Part::Ledger => {
                assert_eq!(file, &ledger_path(1));
            }
            other => panic!("{part:?}: {other:?}"),
        }
        drop(log);
        assert_eq!(open(&disk, small()).unwrap().0.findings(), [], "{part:?}: it is repaired");
    }
}

#[test]
fn batches_are_counted_over_all_segments() {
    let (disk, log) = written(small(), 10);
    assert_eq!(log.segments(), 2);
    let files = image(&disk);
    let second = segment_header(&files, 2);
    for first_sequence in [1, 2, second.first_sequence + 1] {
        let mut files = files.clone();
        set_headers(&mut files, &SegmentHeader { first_sequence, ..second }, &[Part::Log, Part::Ledger]);
        let disk = disk_of(&files);
        let damage = corruption::damage_of(&disk);
        let least = Damage::WrongSequence { expected: 2, found: 1 };
        assert_eq!(damage == least, first_sequence == 1, "{first_sequence}: {damage:?}");
        assert_eq!(image(&disk), files, "nothing is changed");
    }
}

#[test]
fn of_the_leftovers_one_becomes_the_reserve() {
    use FileKind::{New, NewLedger, Reserve, ReserveLedger, Spare, SpareLedger};
    let (disk, log) = written(small(), 1);
    drop(log);
    let files = image(&disk);
    let ledger_bytes = files[&ledger_name(1)].len();
    // The leftovers with their numbers and lengths, and those that remain if a reserve is wanted.
    type File = (FileKind, u64, usize);
    type Case = (Vec<File>, Vec<(FileKind, u64)>);
    let spare = |number| [(Spare, number, 4096), (SpareLedger, number, ledger_bytes)];
    let made = vec![(Reserve, 1), (ReserveLedger, 1)];
    let cases: Vec<Case> = vec![
        (vec![], made.clone()),
        (spare(5).to_vec(), vec![(Spare, 5), (SpareLedger, 5)]),
        ([spare(5), spare(6)].concat(), vec![(Spare, 5), (SpareLedger, 5)]),
        (vec![(Reserve, 5, 4096), (ReserveLedger, 5, ledger_bytes)], vec![(Reserve, 5), (ReserveLedger, 5)]),
        (vec![(Spare, 5, 8192), (SpareLedger, 5, ledger_bytes)], made.clone()),
        (vec![(Spare, 5, 4096), (SpareLedger, 5, ledger_bytes + 1)], made.clone()),
        (vec![(Spare, 5, 4096)], made.clone()),
        (vec![(SpareLedger, 5, ledger_bytes)], made.clone()),
        (vec![(New, 2, 4096), (NewLedger, 2, ledger_bytes), (NewLedger, 1, ledger_bytes)], made),
    ];
    for (left, remain) in cases {
        for reserve in [true, false] {
            let mut files = files.clone();
            files.extend(left.iter().map(|(kind, number, length)| (kind.name(*number), vec![7; *length])));
            let disk = disk_of(&files);
            let (log, _) = open(&disk, Options { reserve, ..small() }).unwrap();
            let mut expected = vec![segment_name(1), ledger_name(1)];
            expected.extend(remain.iter().filter(|_| reserve).map(|(kind, number)| kind.name(*number)));
            expected.sort();
            assert_eq!(image(&disk).into_keys().collect::<Vec<_>>(), expected, "{left:?}, reserve {reserve}");
            assert_eq!((log.space(), log.findings()), (Space::Ample, &[][..]));
        }
    }
}

/// A start was interrupted while it made a ledger again.
#[test]
fn a_ledger_that_was_begun_is_used_if_it_fits() {
    let (disk, log) = written(small(), 3);
    let expected = state(&log);
    drop(log);
    let files = image(&disk);
    let header = segment_header(&files, 1);
    let ledger = &files[&ledger_name(1)];
    let begun = |header: &SegmentHeader, length: usize| {
        let mut bytes = header.encode(Part::Ledger).to_vec();
        bytes.resize(length, 0);
        bytes
    };
    let other = SegmentHeader { salt: 8, ..header };
    for left in [begun(&header, ledger.len()), begun(&header, ledger.len() + 4096), begun(&other, ledger.len()), vec![]]
    {
        let mut files = files.clone();
        files.remove(&ledger_name(1));
        files.insert(FileKind::NewLedger.name(1), left);
        let disk = disk_of(&files);
        let (log, _) = open(&disk, small()).unwrap();
        assert_eq!((state(&log), log.findings()), (expected.clone(), &[][..]), "a crash is no damage");
        assert_eq!(&image(&disk)[&ledger_name(1)], ledger);
        assert_eq!(image(&disk).len(), 2);
    }
}

#[test]
fn only_a_full_disk_costs_the_reserve() {
    let options = Options { reserve: true, ..small() };
    for (damage, opens) in [(DiskDamage::Full, true), (DiskDamage::Error, false)] {
        let (sim, log) = written(options, 1);
        drop(log);
        drop(open(&sim, options).unwrap()); // makes the reserve
        sim.remove(&ledger_path(1)).unwrap();
        let files = image(&sim);
        let disk = FaultyDisk::new(sim.clone(), 1);
        let fault = disk.inject(Fault {
            operation: Operation::Resize,
            name: FileKind::NewLedger.name(1),
            after: 0,
            times: 1,
            damage,
        });
        let opened = Log::open(Arc::new(disk.clone()), &dir(), IDENTITY, options);
        assert_eq!((opened.is_ok(), disk.struck(fault)), (opens, 1));
        if let Err(error) = opened {
            assert!(error.to_string().starts_with("log: cannot allocate space for /data/log/"), "{error}");
            assert!(files.keys().all(|name| image(&sim).contains_key(name)), "the reserve is still there");
        }
    }
}

#[test]
fn a_repair_that_fails_is_reported_and_the_other_copy_serves() {
    // The segment, whether a header in it is damaged, the operation that fails, and whether that is reported.
    for (number, damaged, operation, reported) in [
        (1, true, Operation::Write, true),
        (1, true, Operation::Sync, true),
        (1, false, Operation::Sync, false),
        (2, true, Operation::Write, true),
    ] {
        let case = format!("segment {number}, damaged {damaged}, {operation:?}");
        let (sim, log) = written(small(), 10);
        assert_eq!(log.segments(), 2);
        let first = log.shared.segments.iter().nth(number as usize - 1).unwrap().header.first_sequence;
        let offset = u64::from(log.shared.segments.find(first + 1).unwrap().1.offset);
        drop(log);
        if damaged {
            file(&sim, &segment_path(number)).write_all_at(b"rot", offset + 8).unwrap();
        }
        let disk = FaultyDisk::new(sim.clone(), 1);
        let name = segment_name(number);
        let fault = disk.inject(Fault { operation, name, after: 0, times: 1, damage: DiskDamage::Error });
        let (mut log, _) = Log::open(Arc::new(disk.clone()), &dir(), IDENTITY, small()).unwrap();
        assert_eq!(disk.struck(fault), 1, "{case}");
        assert_eq!(all(&log, G1), entries(1, 10, 1, 500), "{case}");
        let unrepaired = log.findings().iter().find_map(|finding| match finding {
            Finding::Unrepaired { file, offset, .. } => Some((file.clone(), *offset)),
            _ => None,
        });
        assert_eq!(unrepaired, reported.then(|| (segment_path(number), offset)), "{case}");
        log.save(append(G1, entries(11, 11, 1, 10)));
        flush(&mut log);
        assert_eq!(log.segments(), if number == 2 { 3 } else { 2 }, "{case}: nothing is written beside the damage");
    }
}

#[test]
fn after_a_failed_write_the_log_changes_no_more() {
    let disk = fault::FragileDisk::new(SimDisk::new(1));
    let (mut log, _) = Log::open(Arc::new(disk.clone()), &dir(), IDENTITY, small()).unwrap();
    log.save(append(G1, entries(1, 5, 1, 10)));
    flush(&mut log);
    log.save(append(G1, entries(6, 6, 1, 10)));
    disk.fail_after(0);
    assert!(log.start_write().unwrap().run().is_err() && log.has_failed());
    let before = log.recovered(G1);
    log.save(append(G1, entries(7, 7, 1, 10)));
    log.save(append(G2, entries(1, 1, 1, 10)));
    log.compact(G1, position(3, 1));
    log.reset(G1, position(9, 1));
    log.mend(G1, Ticket(1), entries(2, 2, 1, 10)).unwrap();
    assert_eq!((log.recovered(G1), log.recovered(G2)), (before, None));
    let error = log.entries(G1, Index(1), Index(2), 100).unwrap_err();
    assert_eq!(
        error.to_string(),
        "log: no further writes are possible because an earlier write failed; restart the process"
    );
}

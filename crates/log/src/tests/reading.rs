//! Reading from disk: pages that cannot be read, entries that were read for later, and limits for the size.

use super::fault::FragileDisk;
use super::*;
use crate::group::extent::Extent;
use crate::read::ahead::{ReadAhead, Rest};
use crate::read::file::read_lenient;

#[test]
fn pages_that_cannot_be_read_are_reported_once_and_read_as_zeros() {
    const PAGE: u64 = 4096;
    const LENGTH: u64 = 4 * PAGE + 1000;
    let byte = |at: u64| (at % 251) as u8 + 1;
    let content: Vec<u8> = (0..LENGTH).map(byte).collect();
    let path = dir().join("file");
    // The bad pages, what is read, and the parts that are reported.
    type Case<'a> = (&'a [u64], u64, u64, &'a [(u64, u64)]);
    let cases: [Case<'_>; 9] = [
        (&[], 100, 4 * PAGE, &[]),
        (&[3], 100, PAGE, &[]),
        (&[1], 100, 4 * PAGE, &[(PAGE, PAGE)]),
        (&[1, 2], 100, 4 * PAGE, &[(PAGE, 2 * PAGE)]),
        (&[0, 2], 100, 4 * PAGE, &[(100, PAGE - 100), (2 * PAGE, PAGE)]),
        (&[1], PAGE + 7, 10, &[(PAGE + 7, 10)]),
        (&[4], 0, 6 * PAGE, &[(4 * PAGE, 1000)]),
        (&[], 0, 6 * PAGE, &[]),
        (&[], LENGTH + 10, 50, &[]),
    ];
    for (bad, offset, length, reported) in cases {
        let disk = FragileDisk::new(SimDisk::new(1));
        disk.create_dir_all(&dir()).unwrap();
        let file = disk.open(&path, OpenMode::New).unwrap();
        file.write_all_at(&content, 0).unwrap();
        bad.iter().for_each(|page| disk.fail_reads("file", page * PAGE..(page + 1) * PAGE));
        let mut buffer = vec![9; length as usize];
        let findings = read_lenient(file.as_ref(), &path, &mut buffer, offset);
        let expected: Vec<Finding> = reported
            .iter()
            .map(|(offset, bytes)| {
                let (file, error) = (path.clone(), "a bad sector".to_owned());
                Finding::Unreadable { file, offset: *offset, bytes: *bytes, error }
            })
            .collect();
        assert_eq!(findings, expected, "{bad:?}, {length} bytes at {offset}");
        for (at, found) in (offset..).zip(buffer) {
            let lost = at >= LENGTH || reported.iter().any(|(offset, bytes)| (*offset..offset + bytes).contains(&at));
            assert_eq!(found, if lost { 0 } else { byte(at) }, "{bad:?}, byte {at}");
        }
    }
}

fn extent(sequence: u64, first: u64, last: u64) -> Extent {
    Extent { sequence, first: Index(first), count: (last + 1 - first) as u32, bytes: 100 }
}

fn rest(group: GroupId, extent: Extent, bytes: usize) -> Rest {
    Rest { group, extent, entries: entries(extent.first.0, extent.last().0, 1, 10), bytes }
}

/// Takes up to `most` entries. Returns the length of the data that they keep in memory, and their indexes.
fn take(ahead: &ReadAhead, group: GroupId, extent: Extent, first: u64, most: usize) -> Option<(usize, Vec<u64>)> {
    let mut taken = Vec::new();
    let bytes = ahead.read(group, extent, Index(first), |entry| {
        let more = taken.len() < most;
        if more {
            taken.push(entry.index.0);
        }
        more
    })?;
    Some((bytes, taken))
}

#[test]
fn entries_that_were_read_for_later_are_given_once() {
    let mut ahead = ReadAhead::default();
    let all = extent(3, 5, 9);
    ahead.keep(rest(G1, all, 777));
    assert_eq!(take(&ahead, G1, all, 6, 2), Some((777, vec![6, 7])));
    assert_eq!(take(&ahead, G1, extent(3, 8, 9), 8, 1), Some((777, vec![8])), "after a compaction");
    for (group, extent, first) in
        [(G2, all, 6), (G1, extent(4, 5, 9), 6), (G1, extent(3, 5, 8), 6), (G1, all, 4), (G1, all, 10)]
    {
        assert_eq!(take(&ahead, group, extent, first, 9), None, "{group}, {extent:?}, from {first}");
    }
    assert_eq!(take(&ahead, G1, all, 9, 9), Some((777, vec![9])));
    assert_eq!(take(&ahead, G1, all, 9, 9), None, "the reader has passed the end");

    ahead.keep(rest(G1, all, 1));
    ahead.keep(rest(G1, all, 2));
    ahead.keep(rest(G2, all, 3));
    ahead.compacted(G1, Index(8));
    assert_eq!(take(&ahead, G1, all, 9, 0), Some((2, vec![])), "the newer one counts");
    ahead.compacted(G1, Index(9));
    assert_eq!(take(&ahead, G1, all, 9, 9), None);
    assert_eq!(take(&ahead, G2, all, 9, 9), Some((3, vec![9])));
}

#[test]
fn entries_for_later_have_a_limit() {
    let ahead = ReadAhead::default();
    for (sequence, mib) in [(1, 10), (2, 6)] {
        ahead.keep(rest(G1, extent(sequence, 1, 2), mib << 20));
    }
    assert!(take(&ahead, G1, extent(1, 1, 2), 1, 0).is_some(), "sixteen MiB are allowed");
    ahead.keep(rest(G1, extent(3, 1, 2), 1));
    let kept = [1, 2, 3].map(|sequence| take(&ahead, G1, extent(sequence, 1, 2), 1, 0).is_some());
    assert_eq!(kept, [false, true, true], "the oldest ones go");
    ahead.keep(rest(G1, extent(4, 1, 2), 17 << 20));
    let kept = [3, 4].map(|sequence| take(&ahead, G1, extent(sequence, 1, 2), 1, 0).is_some());
    assert_eq!(kept, [false, true], "the newest stays, however large it is");
}

/// All requests for a log of twelve entries, wherever they are: on disk, in memory, or both.
#[test]
fn as_many_entries_are_returned_as_fit() {
    for (cache_bytes, compacted) in [(0, 0), (700, 0), (1 << 20, 0), (0, 2), (700, 4)] {
        let (_, mut log) = fresh(Options { cache_bytes, segment_bytes: 8192, ..small() });
        let mut whole = Vec::new();
        for batch in 0..4 {
            let some = entries(batch * 3 + 1, batch * 3 + 3, 1, 50 + 40 * batch as usize);
            whole.extend(some.clone());
            log.save(append(G1, some));
            flush(&mut log);
        }
        log.compact(G1, position(compacted, 1));
        for first in 0..=13 {
            for last in 0..=14 {
                for bytes_max in [0, 150, 151, 400, 1000, u64::MAX] {
                    let case = format!("cache {cache_bytes}, {first} to {last}, {bytes_max} bytes");
                    let (first, last) = (Index(first), Index(last));
                    let found = log.entries(G1, first, last, bytes_max);
                    let (end, size) = log.fit(G1, first, last, bytes_max);
                    if first.0 <= compacted {
                        assert!(matches!(found, Err(LogError::Compacted { .. })), "{case}");
                        assert_eq!((end, size), (first.previous(), 0), "{case}");
                        continue;
                    }
                    let mut expected: Vec<Entry> = Vec::new();
                    let mut left = bytes_max;
                    for entry in whole.iter().filter(|entry| entry.index >= first && entry.index <= last) {
                        if entry.size() > left && !expected.is_empty() {
                            break;
                        }
                        left = left.saturating_sub(entry.size());
                        expected.push(entry.clone());
                    }
                    assert_eq!(found.unwrap(), expected, "{case}");
                    let expected_end = expected.last().map_or(first.previous(), |entry| entry.index);
                    assert_eq!((end, size), (expected_end, expected.iter().map(Entry::size).sum()), "{case}");
                }
            }
        }
    }
}

#[test]
fn the_end_of_the_log_is_measured_backwards() {
    let (_, mut log) = fresh(small());
    let mut whole = Vec::new();
    for batch in 0..4 {
        let some = entries(batch * 3 + 1, batch * 3 + 3, 1, 50 + 40 * batch as usize);
        whole.extend(some.clone());
        log.save(append(G1, some));
        flush(&mut log);
    }
    log.compact(G1, position(4, 1));
    for last in 5..=12 {
        for bytes_max in [0, 81, 82, 150, 400, 500, 1000, u64::MAX] {
            let mut left = bytes_max;
            let fitting = whole[4..last as usize].iter().rev().take_while(|entry| {
                let fits = entry.size() <= left;
                left = left.saturating_sub(entry.size());
                fits
            });
            let expected = Index(last + 1 - fitting.count() as u64);
            assert_eq!(log.first_within(G1, Index(last), bytes_max), expected, "up to {last}, {bytes_max} bytes");
        }
    }
    assert_eq!(log.first_within(G2, Index(0), 100), Index(1), "a group without a log");
}

#[test]
fn a_group_without_a_log_has_no_entries() {
    let (_, log) = fresh(small());
    assert_eq!((log.first(G1), log.last(G1)), (Index(1), Index(0)));
    assert_eq!([0, 1].map(|index| log.term_at(G1, Index(index))), [Some(Term(0)), None]);
    assert_eq!(log.fit(G1, Index(1), Index(9), 100), (Index(0), 0));
    assert_eq!(log.entries(G1, Index(1), Index(9), 100).unwrap(), []);
    assert!(log.gaps(G1).is_empty() && log.recovered(G1).is_none() && log.place(G1, Index(1)).is_none());
}

#[test]
fn in_a_batch_of_many_groups_each_but_the_first_reads_only_its_own_payloads() {
    const SIZE: usize = 5_000;
    let disk = FragileDisk::new(SimDisk::new(1));
    let options = Options { segment_bytes: 1 << 20, cache_bytes: 0, ..small() };
    let opened = || Log::open(Arc::new(disk.clone()), &dir(), IDENTITY, options).unwrap().0;
    let mut log = opened();
    for group in (1..=70).rev() {
        log.save(append(GroupId(group), entries(1, 1, group, SIZE)));
    }
    // The second record of a group replaces a part of its first one.
    log.save(append(G1, entries(2, 3, 1, 10)));
    log.save(append(G1, entries(3, 3, 2, 10)));
    flush(&mut log);
    drop(log);
    let log = opened();
    assert_eq!(all(&log, G2), entries(1, 1, 2, SIZE));
    // The directory, and the payloads of the groups that were saved first.
    disk.fail_reads(&segment_name(1), 0..3 * SIZE as u64);
    for group in 3..=60 {
        assert_eq!(all(&log, GroupId(group)), entries(1, 1, group, SIZE));
    }
    assert_eq!(all(&log, G1), [entries(1, 1, 1, SIZE), entries(2, 2, 1, 10), entries(3, 3, 2, 10)].concat());
    let lost = log.entries(GroupId(70), Index(1), Index(1), u64::MAX).unwrap_err();
    assert!(matches!(lost, LogError::Lost { damage: Damage::Unreadable(_), .. }), "{lost}");
}

#[test]
fn a_follower_that_reads_in_small_messages_is_prefetched_for() {
    let (disk, mut log) = fresh(Options::default());
    for first in (1..=100).step_by(2) {
        log.save(append(G1, entries(first, first + 1, 1, 6_000)));
        flush(&mut log);
    }
    let (log, _) = open(&disk, Options { cache_bytes: 0, ..Options::default() }).unwrap();
    let before = disk.bytes_read_ahead();
    log.entries(G1, Index(1), Index(2), u64::MAX).unwrap();
    assert_eq!(disk.bytes_read_ahead(), before);
    log.entries(G1, Index(3), Index(18), u64::MAX).unwrap();
    assert!(disk.bytes_read_ahead() > before);
}

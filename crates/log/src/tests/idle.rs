//! Groups in which nothing happens: which segments they keep, and how they free segments and memory.

use super::*;

/// Another group writes until so many more segments have begun, and needs none of its entries.
fn roll(log: &mut Log, segments: u64) {
    let group = GroupId(9);
    let current = |log: &Log| log.shared.segments.current().map_or(0, |segment| segment.number());
    let goal = current(log) + segments;
    while current(log) < goal {
        let next = log.last(group).0 + 1;
        log.save(append(group, entries(next, next, 1, 500)));
        log.compact(group, position(next, 1));
        flush(log);
    }
}

/// The first group has so many entries of this size, two segments back.
fn idle(count: u64, size: usize) -> (Arc<SimDisk>, Log) {
    let (disk, mut log) = fresh(small());
    log.save(append(G1, entries(1, count, 1, size)));
    flush(&mut log);
    roll(&mut log, 2);
    (disk, log)
}

#[test]
fn the_groups_of_the_oldest_segment_are_named_with_the_oldest_first() {
    let (_, mut log) = fresh(small());
    assert_eq!((log.segments_behind(), log.pinning()), (0, vec![]));
    for group in [G2, G1] {
        log.save(append(group, entries(1, 1, 1, 10)));
        flush(&mut log);
    }
    assert_eq!((log.segments_behind(), log.pinning(), log.pinned()), (0, vec![], None));
    roll(&mut log, 1);
    log.save(append(GroupId(3), entries(1, 1, 1, 10)));
    roll(&mut log, 2);
    assert_eq!((log.segments_behind(), log.pinning(), log.pinned()), (3, vec![G2, G1], Some((G2, 3))));
    [G1, G2].into_iter().for_each(|group| log.compact(group, position(1, 1)));
    roll(&mut log, 1);
    assert_eq!((log.segments_behind(), log.pinning()), (3, vec![GroupId(3)]));
}

#[test]
fn up_to_sixteen_entries_without_payload_move_to_the_present_segment() {
    for (count, size, moves) in [(1, 0, true), (16, 0, true), (17, 0, false), (1, 1, false)] {
        let (disk, mut log) = idle(count, size);
        assert_eq!(log.renew(G1), moves, "{count} of {size} bytes");
        roll(&mut log, 1);
        assert_eq!(log.segments_behind() < 3, moves);
        drop(log);
        assert_eq!(all(&open(&disk, small()).unwrap().0, G1), entries(1, count, 1, size));
    }
}

#[test]
fn nothing_is_written_for_a_group_that_keeps_no_old_segment_or_has_lost_entries() {
    let (_, mut log) = idle(2, 0);
    log.save(append(G2, entries(1, 1, 1, 10)));
    flush(&mut log);
    while let Some(job) = log.start_write() {
        log.finish_write(job.run().unwrap());
    }
    assert!(log.renew(G2) && log.renew(GroupId(77)));
    log.lose(G1, Index(2), Index(2));
    assert!(!log.renew(G1));
    assert!(log.start_write().is_none());
    assert!(fresh(small()).1.renew(G1), "a log without segments");
}

#[test]
fn a_relaxed_group_keeps_only_what_is_not_durable_in_memory() {
    for relaxes in [false, true] {
        let (disk, mut log) = fresh(small());
        log.save(append(G1, entries(1, 1, 1, 50)));
        flush(&mut log);
        let place = log.place(G1, Index(1)).unwrap();
        log.save(append(G1, entries(2, 2, 1, 50)));
        if relaxes {
            log.relax(G1);
        }
        let zeros = vec![0; place.bytes as usize];
        file(&disk, &segment_path(place.segment)).write_all_at(&zeros, place.offset).unwrap();
        assert_eq!(log.entries(G1, Index(1), Index(1), u64::MAX).is_err(), relaxes, "it is read from the disk");
        assert_eq!(log.entries(G1, Index(2), Index(2), u64::MAX).unwrap(), entries(2, 2, 1, 50));
    }
}

#[test]
fn only_entries_that_are_durable_and_whole_have_a_place() {
    let (_, mut log) = fresh(small());
    log.save(append(G1, entries(1, 6, 1, 10)));
    flush(&mut log);
    log.save(append(G1, entries(7, 7, 1, 10)));
    log.compact(G1, position(1, 1));
    log.lose(G1, Index(3), Index(4));
    let placed: Vec<u64> = (1..=8).filter(|index| log.place(G1, Index(*index)).is_some()).collect();
    assert_eq!(placed, [2, 5, 6]);
}

#[test]
fn the_entries_of_other_groups_can_still_be_evicted_when_one_relaxes() {
    let mut cache = group::cache::Cache::new(0);
    cache.add(&entry(1, 1, "payload"));
    cache.allow_eviction(group::cache::Evictable { group: G1, last: Index(1) });
    cache.relax();
    assert_eq!(cache.next_evictable().map(|evictable| evictable.group), Some(G1));
}

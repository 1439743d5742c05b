#![allow(clippy::unwrap_used)]
use super::*;

fn plan(target: Target, bases: &[Backup], backups: &[Backup], segments: &[SegmentName]) -> Result<Chain, String> {
    super::plan(target, bases, backups, segments, time::now()).map_err(|refusal| refusal.to_string())
}

/// Revision N is made at second N.
fn backup(number: u32, revision: i64, random: Option<u32>) -> Backup {
    let timeline = random.map(|random| Timeline { founder: 1, random });
    Backup {
        name: BackupName { number, time: revision as u64 * 1000, revision, member: 1, timeline },
        bytes: 1,
        is_measured: true,
    }
}

fn segments(ranges: &[(u32, i64, i64)]) -> Vec<SegmentName> {
    let segment = |&(random, first, last): &(u32, i64, i64)| SegmentName {
        timeline: Timeline { founder: 1, random },
        first,
        last,
        until: last as u64 * 1000,
        is_inherited: false,
    };
    ranges.iter().map(segment).collect()
}

#[test]
fn a_target_is_reached_from_the_nearest_backup_with_changes() {
    let backups = [backup(1, 10, Some(1)), backup(2, 20, Some(1)), backup(3, 22, None)];
    let segments = segments(&[(1, 8, 15), (1, 12, 14), (1, 14, 25), (1, 26, 30), (2, 31, 40)]);
    let base = |target| plan(target, &backups, &backups, &segments).map(|chain| chain.base.name.number);
    assert_eq!([19, 20, 22, 23].map(|revision| base(Target::Revision(revision)).unwrap()), [1, 2, 3, 3]);
    assert_eq!([Target::Time(19_999), Target::Time(24_000), Target::Latest].map(|at| base(at).unwrap()), [1, 3, 3]);
    assert!(base(Target::Revision(31)).unwrap_err().contains("the latest backed-up revision is 30"));
    assert!(base(Target::Time(9_000)).unwrap_err().contains("earlier than the oldest usable backup"));
    assert_eq!(ranges(&backups, &segments).iter().map(Chain::last).collect::<Vec<_>>(), [30, 22]);
}

#[test]
fn the_backups_of_an_idle_cluster_prolong_its_range() {
    let others = [at(70_000, backup(3, 15, None)), at(80_000, backup(4, 15, Some(2))), backup(5, 90, Some(1))];
    let backups = [&[backup(1, 10, Some(1)), at(60_000, backup(2, 15, Some(1)))][..], &others].concat();
    let range = &ranges(&backups, &segments(&[(1, 11, 15)]))[0];
    assert_eq!((range.until(), range.until_with(&backups)), (15_000, 60_000));
}

#[test]
fn backups_are_divided_where_revisions_repeat() {
    let first = [backup(1, 10, Some(1)), backup(2, 12, None), backup(3, 20, Some(2))];
    let later = |number, revision, random| {
        let backup = backup(number, revision, random);
        Backup { name: BackupName { time: u64::from(number) * 100_000, ..backup.name }, ..backup }
    };
    let second = [later(4, 22, Some(3)), later(5, 23, None), later(6, 1, None)];
    let lines = lines(&[first, second].concat(), &segments(&[(1, 11, 15), (2, 21, 25)]));
    assert_eq!(lines, [&first[..], &second[..2], &second[2..]]);
}

#[test]
fn a_time_that_a_wrong_clock_has_passed_twice_is_refused() {
    let mut backups = [backup(1, 1000, Some(1)), backup(2, 1010, Some(1)), backup(3, 1020, Some(1))];
    let (segments, target) = (segments(&[(1, 1001, 1008), (1, 1009, 1020)]), Target::Time(1_005_000));
    backups[2].name.time = 100_000;
    let refusal = plan(target, &backups, &backups, &segments).unwrap_err();
    assert!(refusal.contains(
        "behind at the later revision, add --backup 1. If the clock was ahead at the earlier revision, add \
         --backup 3"
    ));
    assert_eq!(plan(target, &backups[..1], &backups, &segments).unwrap().base.name.number, 1);
    assert_eq!(plan(target, &backups[2..], &backups, &segments).unwrap().base.name.number, 3);
    (backups[1].name.time, backups[2].name.time) = (u64::MAX, 1_020_000);
    assert_eq!(plan(Target::Time(1_030_000), &backups, &backups, &segments).unwrap().base.name.number, 3);
}

#[test]
fn a_target_in_a_gap_is_refused() {
    let backups = [backup(1, 10, Some(1)), backup(2, 30, Some(2))];
    let segments = segments(&[(1, 11, 15), (2, 31, 35), (2, 38, 40)]);
    for target in [Target::Revision(16), Target::Time(20_000), Target::Revision(39), Target::Latest] {
        let refusal = plan(target, &backups, &backups, &segments).unwrap_err();
        assert!(refusal.contains("there is a gap"), "{target:?}: {refusal}");
    }
    assert!(plan(Target::Time(34_000), &backups, &backups, &segments).is_ok());
}

fn at(time: u64, backup: Backup) -> Backup {
    Backup { name: BackupName { time, ..backup.name }, ..backup }
}

fn spans(chain: &Chain) -> Vec<(i64, i64)> {
    chain.segments.iter().chain(&chain.notes).map(|segment| (segment.first, segment.last)).collect()
}

#[test]
fn a_chain_has_each_segment_that_adds_a_revision_and_the_notes_after_its_end() {
    let scheduled = backup(1, 10, Some(1));
    let mut segments = segments(&[(1, 5, 10), (1, 11, 10), (1, 11, 15), (1, 12, 15), (1, 16, 15), (1, 17, 20)]);
    segments[4].until = 15_500;
    let chain = Chain::of(scheduled, &segments);
    assert_eq!((spans(&chain), chain.beyond, chain.until()), (vec![(11, 15), (16, 15)], Some(segments[5]), 15_500));
    assert_eq!(Chain::of(scheduled, &segments[2..4]).notes, None);
}

#[test]
fn a_manual_backup_is_compared_with_the_segment_that_has_its_revision() {
    let backups = [backup(1, 2, Some(1)), backup(2, 10, None), backup(3, 30, Some(2))];
    let segments = segments(&[(1, 3, 4), (1, 5, 10), (1, 6, 10), (1, 11, 15)]);
    assert_eq!(spans(&Chain::reaching_furthest(backups[1], &backups, &segments)), [(5, 10), (11, 15)]);
}

#[test]
fn only_a_later_backup_with_a_higher_revision_shows_a_gap() {
    let segments = segments(&[(1, 11, 15)]);
    let latest = |backups: [Backup; 2]| plan(Target::Latest, &[backup(2, 10, Some(1))], &backups, &segments);
    assert!(latest([backup(1, 20, Some(2)), backup(2, 10, Some(1))]).is_ok());
    assert!(latest([backup(2, 10, Some(1)), backup(2, 20, Some(2))]).is_ok());
    assert!(latest([backup(2, 10, Some(1)), backup(3, 15, Some(2))]).is_ok());
    assert!(latest([backup(2, 10, Some(1)), backup(3, 16, Some(2))]).unwrap_err().contains("revision is 16"));
}

#[test]
fn a_revision_comes_from_an_earlier_backup_if_only_that_one_reaches_it() {
    let backups = [backup(1, 10, Some(1)), backup(2, 12, Some(2))];
    let chain = plan(Target::Revision(15), &backups, &backups, &segments(&[(1, 11, 15)])).unwrap();
    assert_eq!(chain.base, backups[0]);
}

#[test]
fn every_manual_backup_and_every_timeline_has_a_range_of_its_own() {
    let backups = [backup(1, 10, Some(1)), backup(2, 12, Some(2)), backup(3, 12, None), backup(4, 12, None)];
    assert_eq!(ranges(&backups, &segments(&[(1, 11, 15)])).len(), 4);
}

#[test]
fn a_clock_is_wrong_only_if_it_went_back_by_more_than_the_skew() {
    let is_refused = |revision, saved_at, moment| {
        let backups = [at(saved_at, backup(1, revision, Some(1))), at(100_000, backup(2, 20, Some(2)))];
        plan(Target::Time(moment), &backups, &backups, &[]).is_err()
    };
    assert_eq!([160_000, 160_001].map(|saved_at| is_refused(10, saved_at, 100_000)), [false, true]);
    assert_eq!([200_000, 200_001].map(|saved_at| is_refused(10, saved_at, 200_000)), [false, true]);
    assert!(!is_refused(20, 300_000, 100_000), "both backups have the same state");
}

#[test]
fn the_advice_for_a_wrong_clock_names_a_backup_from_before_the_moment() {
    let backups =
        [at(50_000, backup(1, 5, Some(1))), at(300_000, backup(2, 10, Some(1))), at(100_000, backup(3, 20, Some(1)))];
    let refusal = plan(Target::Time(150_000), &backups, &backups, &[]).unwrap_err();
    assert!(refusal.contains("behind at the later revision, add --backup 1."), "{refusal}");
}

#[test]
fn a_timeline_follows_another_only_after_its_end() {
    let count = |founder, revision, time| {
        let timeline = Some(Timeline { founder, random: 2 });
        let next = at(time, backup(2, revision, None));
        let next = Backup { name: BackupName { timeline, ..next.name }, ..next };
        lines(&[backup(1, 100, Some(1)), next], &segments(&[(1, 101, 200)])).len()
    };
    assert_eq!([199, 200].map(|revision| count(1, revision, 0)), [2, 1]);
    assert_eq!([139_999, 140_000].map(|time| count(2, 200, time)), [2, 1]);
}

#[test]
fn a_backup_joins_the_line_of_its_timeline_and_a_manual_one_any_line_that_leads_to_it() {
    let backups = [backup(1, 10, Some(1)), at(90_000, backup(2, 5, None)), backup(3, 20, Some(1))];
    assert_eq!(lines(&backups, &[]), [vec![backups[0], backups[2]], vec![backups[1]]]);
    let out_of_order = [backup(1, 10, None), backup(2, 9, None)];
    assert_eq!(lines(&out_of_order, &[]).len(), 1);
    let manual = [backup(1, 10, None), at(90_000, backup(2, 5, None))];
    assert_eq!(lines(&manual, &[]).len(), 2);
}

#[test]
fn a_target_is_named_in_messages() {
    let targets = [Target::Latest, Target::Revision(7), Target::Time(0)].map(|target| target.to_string());
    assert_eq!(targets, ["the latest state", "revision 7", "the state at 1970-01-01T00:00:00.000Z"]);
}

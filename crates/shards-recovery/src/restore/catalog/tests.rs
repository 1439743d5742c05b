#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use bytes::Bytes;
use kontiki_backups::Host;
use kontiki_backups::destination::Memory;
use kontiki_shards::backup::{BlockWriter, Layer, Piece};
use kontiki_shards::{Keyspace, RangeId, Span};

use super::*;

const QUOTA: &str = "/kontiki/policy/quota/1";

fn second(number: u64) -> Timestamp {
    Timestamp::of_millis(number * 1_000)
}

fn backup(number: u64) -> Backup {
    Backup { at: second(number), base: Timestamp::ZERO, is_scheduled: true }
}

fn keyspace(id: u64) -> Keyspace {
    Keyspace { id: id as u32, name: format!("created before second {id}") }
}

/// Each file has a quota with its last second, and each segment a new keyspace.
fn catalog(backups: &[u64], segments: &[(u64, u64)], timelines: &[u64]) -> Catalog {
    let destination = Arc::new(Memory::default());
    let repository =
        Repository { host: Host::real(), destination, cluster: 1, branch: 1, thresholds: Default::default() };
    let write = |path: String, bytes: &[u8]| repository.destination.write(&path, bytes).unwrap();
    let quota = |number: u64| vec![(Bytes::from(QUOTA), Bytes::from(number.to_string()))];
    for &number in backups {
        let mut manifest = Manifest::default();
        manifest.head.settings = [vec![("other".into(), "kept".into())], quota(number)].concat();
        manifest.head.keyspaces = vec![keyspace(0)];
        let layer = Layer { backup: second(number), range: RangeId(2), span: Span::new("", ""), checksum: 0, bytes: 4 };
        manifest.pieces.push(Piece { layers: vec![layer], ..manifest.piece_for(&Span::new("", "")) });
        write(repository.layer_path(second(number), RangeId(2)), b"rows");
        write(repository.manifest_path(&backup(number)), &manifest.encode());
    }
    for &(after, until) in segments {
        let mut file = BlockWriter::default();
        file.add(&Block::Keyspaces(vec![keyspace(0), keyspace(until)]));
        file.add(&Block::Decisions(quota(until)));
        write(repository.segment_path(&Segment { after: second(after), until: second(until) }), &file.finish().0);
    }
    for &start in timelines {
        write(repository.timeline_path(second(start)), b"");
    }
    Catalog::read(&repository).unwrap()
}

fn moment(backup: Option<u64>, time: Option<u64>) -> Moment {
    Moment { backup: backup.map(second), time: time.map(second) }
}

#[test]
fn a_moment_is_reached_from_the_last_backup_before_it_with_no_more_segments_than_needed() {
    let catalog = catalog(&[10, 20], &[(5, 10), (10, 15), (12, 15), (15, 22), (22, 30)], &[]);
    let choose = |backup, time| {
        let chosen = catalog.choose(moment(backup, time)).unwrap();
        let ends: Vec<u64> = chosen.segments.iter().map(|segment| segment.until.physical() / 1_000).collect();
        (chosen.backup.at.physical() / 1_000, ends, chosen.at.physical() / 1_000)
    };
    assert_eq!(choose(None, None), (20, vec![22, 30], 30));
    assert_eq!(choose(None, Some(15)), (10, vec![15], 15));
    assert_eq!(choose(None, Some(16)), (10, vec![15, 22], 16));
    assert_eq!(choose(None, Some(20)), (20, vec![], 20));
    assert_eq!(choose(Some(10), None), (10, vec![], 10));
    assert_eq!(choose(Some(10), Some(30)), (10, vec![15, 22, 30], 30));
    assert!(matches!(catalog.choose(moment(None, Some(9))), Err(RestoreError::NoSuchBackup { .. })));
    assert!(matches!(catalog.choose(moment(None, Some(31))), Err(RestoreError::NotSaved { .. })));
}

#[test]
fn the_latest_state_is_refused_if_later_files_cannot_be_reached() {
    let latest = |segments, timelines| catalog(&[10], segments, timelines).choose(Moment::default());
    let with_gap = &[(10, 15), (17, 20)];
    assert!(matches!(latest(with_gap, &[]), Err(RestoreError::Gap { next, .. }) if next == second(17)));
    assert!(matches!(latest(with_gap, &[18]), Err(RestoreError::Gap { .. })));
    assert!(matches!(latest(with_gap, &[17]), Err(RestoreError::TimelineWithoutBackup { .. })));
    assert!(matches!(latest(&[(10, 15)], &[16]), Err(RestoreError::TimelineWithoutBackup { .. })));
    assert!(latest(&[(10, 15), (15, 15)], &[15]).is_ok());
}

#[test]
fn windows_end_at_gaps() {
    let catalog = catalog(&[10, 12, 15, 20], &[(10, 15)], &[]);
    assert_eq!(catalog.log.end(), Some(second(15)));
    assert_eq!(
        Window::describe_all(&catalog.windows()),
        "from 1970-01-01T00:00:10.000Z to 1970-01-01T00:00:15.000Z, and at 1970-01-01T00:00:20.000Z"
    );
}

#[test]
fn limits_are_from_before_the_moment_and_keyspaces_from_after_it() {
    let catalog = catalog(&[10], &[(10, 15), (15, 20)], &[]);
    for (time, quota, keyspaces) in [(12, "10", &[0, 15][..]), (17, "15", &[0, 15, 20]), (20, "20", &[0, 20])] {
        let head = catalog.choose(moment(None, Some(time))).unwrap().manifest.head;
        assert_eq!(head.settings, [("other".into(), "kept".into()), (Bytes::from(QUOTA), Bytes::from(quota))]);
        assert_eq!(head.keyspaces, keyspaces.iter().copied().map(keyspace).collect::<Vec<_>>());
        assert_eq!(head.timestamp, second(time));
    }
}

#[test]
fn a_backup_that_lacks_a_file_is_refused_with_the_one_before_it() {
    let catalog = catalog(&[10, 20], &[(10, 15)], &[]);
    let repository = &catalog.repository;
    for path in [repository.layer_path(second(20), RangeId(2)), repository.manifest_path(&backup(20))] {
        repository.destination.remove(&path).unwrap();
        let Err(RestoreError::UnusableBackup { earlier, .. }) = catalog.choose(Moment::default()) else { panic!() };
        assert_eq!(earlier, Some((backup(10), second(15))));
    }
}

#[test]
fn a_keyspace_stays_deleted_if_only_the_segment_around_the_moment_says_so() {
    let catalog = catalog(&[10], &[(10, 15)], &[]);
    let key = Bytes::from("/kontiki/policy/deleted/7");
    let deletion = (key, Bytes::from(format!("{} 1000 - shop", second(11))));
    let mut file = BlockWriter::default();
    file.add(&Block::Decisions(vec![deletion.clone()]));
    let path = catalog.repository.segment_path(&catalog.log.segments[0]);
    catalog.repository.destination.write(&path, &file.finish().0).unwrap();
    assert!(catalog.choose(moment(None, Some(12))).unwrap().manifest.head.settings.contains(&deletion));
}

#[test]
fn each_branch_has_files_of_its_own() {
    let first = catalog(&[10], &[], &[]).repository;
    assert_eq!(Catalog::read(&first.with_branch(2)).unwrap().backups, []);
}

/// Writes each segment with one change for each of its seconds.
fn fill_segments(catalog: &Catalog) {
    for segment in &catalog.log.segments {
        let change = |number: u64| {
            serde_json::from_value(serde_json::json!({ "key": "key", "start": 0, "commit": second(number) })).unwrap()
        };
        let seconds = segment.after.physical() / 1_000 + 1..=segment.until.physical() / 1_000;
        let mut file = BlockWriter::default();
        file.add(&Block::Changes(seconds.map(change).collect()));
        catalog.repository.destination.write(&catalog.repository.segment_path(segment), &file.finish().0).unwrap();
    }
}

#[test]
fn overlapping_segments_yield_each_change_up_to_the_moment_once() {
    let catalog = catalog(&[10], &[(8, 13), (11, 17)], &[]);
    fill_segments(&catalog);
    let chosen = catalog.choose(moment(None, Some(15))).unwrap();
    for (wants_more, expected) in [(true, &[11, 12, 13, 14, 15][..]), (false, &[11, 12, 13])] {
        let mut seconds = Vec::new();
        let mut take = |changes: Vec<kontiki_txn::KeyChange>| {
            seconds.extend(changes.iter().map(|change| change.commit.physical() / 1_000));
            wants_more
        };
        chosen.changes(&mut take).unwrap();
        assert_eq!(seconds, expected);
    }
}

#[test]
fn a_choice_knows_its_pieces_and_says_when_raw_keys_are_older() {
    let catalog = catalog(&[10], &[(10, 15)], &[]);
    let choose = |time| catalog.choose(moment(None, Some(time))).unwrap();
    assert_eq!((choose(10).bytes(), choose(10).pieces(&Span::new("a", "b")).count()), (4, 1));
    assert!(choose(10).describe().starts_with("cluster 1 as of 1970-01-01T00:00:10.000Z"));
    assert!(!choose(10).describe().contains("Raw keys"));
    assert!(choose(12).describe().ends_with("Raw keys were restored as of 1970-01-01T00:00:10.000Z."));
}

#[tokio::test]
async fn a_corrupt_layer_is_found_before_the_restore_begins() {
    // The layers of this catalog are not valid files.
    let chosen = catalog(&[10], &[], &[]).choose(Moment::default()).unwrap();
    let observer: Arc<dyn crate::progress::Observer> = Arc::new(crate::progress::Silent);
    let checked = chosen.check(vec![Span::new("", "")], &observer).await;
    assert!(matches!(checked, Err(RestoreError::UnusableBackup { .. })));
}

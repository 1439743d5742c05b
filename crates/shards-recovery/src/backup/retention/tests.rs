//! Retention together with point-in-time recovery. Each seed draws a history of full and incremental backups, segments of the change
//! log and retention runs, some of which meet errors. After every run, all that retention promises to keep must be restorable.
#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;
use std::io::{Cursor, Read};
use std::path::PathBuf;
use std::sync::Arc;

use kontiki_backups::Host;
use kontiki_backups::destination::{Cause, Destination, DestinationError, Listing};
use kontiki_shards::backup::{Layer, Manifest};
use kontiki_shards::{RangeId, Span};
use kontiki_sync::Mutex;
use kontiki_world::Random;

use super::*;
use crate::backup::make::{Plan, base};
use crate::repository::Segment;

const HOUR_MS: u64 = 3_600_000;
/// The bounds of the ranges.
const BOUNDS: [&str; 4] = ["", "g", "p", ""];

/// A backup destination in memory.
#[derive(Debug, Default)]
struct Memory {
    files: Mutex<BTreeMap<String, Vec<u8>>>,
    /// One operation fails after this many more have succeeded.
    fails_after: Mutex<Option<u64>>,
    /// No file can be read until it has been fetched from an archive.
    is_archived: bool,
}

fn failure(text: &str) -> DestinationError {
    DestinationError::failed("use", "memory", std::io::Error::other(text.to_owned()))
}

impl Memory {
    fn count_operation(&self) -> Result<(), DestinationError> {
        let mut fails_after = self.fails_after.lock();
        let is_due = *fails_after == Some(0);
        *fails_after = fails_after.and_then(|left| left.checked_sub(1));
        if is_due { Err(failure("injected error")) } else { Ok(()) }
    }
}

impl Destination for Memory {
    fn list(&self, folder: &str) -> Result<Listing, DestinationError> {
        self.count_operation()?;
        let files = self.files.lock();
        let inside = files.iter().filter_map(|(path, bytes)| Some((path.strip_prefix(folder)?, bytes.len() as u64)));
        Ok(Listing { files: inside.map(|(name, length)| (name.to_owned(), length)).collect(), ..Listing::default() })
    }

    fn write_stream(&self, path: &str, from: &mut dyn Read, _: u64) -> Result<(), DestinationError> {
        let mut bytes = Vec::new();
        from.read_to_end(&mut bytes).unwrap();
        self.files.lock().insert(path.to_owned(), bytes);
        Ok(())
    }

    fn read(&self, path: &str) -> Result<Box<dyn Read + '_>, DestinationError> {
        self.count_operation()?;
        if self.is_archived {
            return Err(DestinationError::failed("read", path, Cause::Archived(String::new())));
        }
        let bytes = self.files.lock().get(path).cloned().ok_or_else(|| failure("no such file"))?;
        Ok(Box::new(Cursor::new(bytes)))
    }

    fn remove(&self, path: &str) -> Result<(), DestinationError> {
        self.count_operation()?;
        self.files.lock().remove(path);
        Ok(())
    }

    fn show(&self, path: &str) -> String {
        path.to_owned()
    }

    fn local(&self, _: &str) -> Option<PathBuf> {
        None
    }
}

/// How often the histories have reached the situations in which retention can go wrong.
#[derive(Debug, Default)]
struct Coverage {
    /// A segment began before the oldest scheduled backup that was kept, and ended after it.
    straddling_segments: u64,
    /// A backup that was kept used a layer of one that was removed.
    inherited_layers: u64,
    removed_segments: u64,
    interrupted_runs: u64,
}

struct History<'a> {
    seed: u64,
    random: Random,
    memory: Arc<Memory>,
    repository: Repository,
    now_ms: u64,
    /// The end of the change log.
    saved: Timestamp,
    coverage: &'a mut Coverage,
}

impl History<'_> {
    fn step(&mut self) {
        let longest = if self.random.one_in(10) { 40 * HOUR_MS } else { 2 * HOUR_MS };
        self.now_ms += 1 + self.random.below(longest);
        match self.random.below(8) {
            0..3 => self.save_changes(),
            3..6 => self.back_up(),
            _ => self.apply_retention(),
        }
    }

    fn save_changes(&mut self) {
        let until = Timestamp::of_millis(self.now_ms);
        let after = match self.random.below(10) {
            // A deposed leader has saved some of these changes too.
            0 => Timestamp::of_millis(self.saved.physical() - self.random.below(3 * HOUR_MS)),
            // Garbage collection has removed changes before they were saved.
            1 => Timestamp::of_millis(self.saved.physical().midpoint(self.now_ms)),
            _ => self.saved,
        };
        self.memory.write(&self.repository.segment_path(&Segment { after, until }), b"changes").unwrap();
        self.saved = until;
    }

    fn back_up(&mut self) {
        let at = Timestamp::of_millis(self.now_ms);
        let is_scheduled = !self.random.one_in(4);
        let plan = Plan { is_scheduled, is_full: self.random.one_in(8), ..Plan::default() };
        let (base, previous) = base(&self.repository, &self.repository.backups().unwrap(), &plan).unwrap();
        let mut manifest = Manifest::default();
        for (range, bounds) in (1..).map(RangeId).zip(BOUNDS.windows(2)) {
            let span = Span::new(bounds[0], bounds[1]);
            let mut piece = previous.piece_for(&span);
            if self.random.one_in(6) {
                piece.layers.clear();
            }
            if piece.layers.is_empty() || self.random.one_in(2) {
                self.memory.write(&self.repository.layer_path(at, range), b"rows").unwrap();
                piece.layers.push(Layer { backup: at, range, span, checksum: 0, bytes: 4 });
            }
            manifest.pieces.push(piece);
        }
        // Retention also runs while a backup has written its layers, but not its manifest yet.
        if self.random.one_in(4) {
            self.apply_retention();
        }
        let backup = Backup { at, base, is_scheduled };
        self.memory.write(&self.repository.manifest_path(&backup), &manifest.encode()).unwrap();
        self.check_layers(&backup);
        if self.random.one_in(6) {
            self.save_changes(); // this segment ends exactly at the backup
        }
    }

    fn apply_retention(&mut self) {
        let scheduled = !self.random.one_in(4);
        let age = if scheduled { self.random.below(20) * HOUR_MS } else { 0 };
        let retention = Retention { age_ms: age, count: self.random.below(4) as usize };
        let backups = self.repository.backups().unwrap();
        let segments = self.repository.change_log().unwrap();

        let fails_after = self.random.one_in(3).then(|| self.random.below(12));
        *self.memory.fails_after.lock() = fails_after;
        let outcome = apply(&self.repository, retention, scheduled);
        let has_met_error = self.memory.fails_after.lock().take().is_none() && fails_after.is_some();

        let context = format!("seed {}, {retention:?}, {outcome:?}", self.seed);
        let kept = self.repository.backups().unwrap();
        let promised = promised(retention, scheduled, &backups);
        if !has_met_error {
            assert!(outcome.is_ok(), "{context}");
            assert_eq!(kept, promised, "{context}");
        } else {
            assert!(promised.iter().all(|backup| kept.contains(backup)), "{context}: only {kept:?} are left");
            self.coverage.interrupted_runs += 1;
        }
        kept.iter().for_each(|backup| self.check_layers(backup));

        // From the oldest scheduled backup on, every moment that could be restored still can. An older backup of a command is
        // promised only its own moment.
        let oldest = kept.iter().find(|backup| backup.is_scheduled).map_or(Timestamp::ZERO, |backup| backup.at);
        let left = self.repository.change_log().unwrap();
        for backup in kept.iter().filter(|backup| backup.at >= oldest) {
            assert_eq!(left.reach(backup), segments.reach(backup), "{context}: the changes after {backup:?}");
        }
        if scheduled && outcome.is_ok_and(|removed| removed > 0) {
            assert!(left.segments.iter().all(|segment| segment.until > oldest), "{context}: useless changes are kept");
            self.coverage.removed_segments += (segments.segments.len() - left.segments.len()) as u64;
            self.coverage.straddling_segments +=
                left.segments.iter().filter(|segment| segment.after < oldest).count() as u64;
        }
    }

    /// A backup that is listed must have all its files.
    fn check_layers(&mut self, backup: &Backup) {
        let manifest = self.repository.manifest(backup).unwrap();
        let missing = self.repository.missing(manifest.layers(), &self.repository.layers().unwrap());
        assert_eq!(missing, None, "seed {}: {backup:?} needs this layer", self.seed);
        let listed = self.repository.backups().unwrap();
        let is_inherited = |layer: &&Layer| listed.iter().all(|backup| backup.at != layer.backup);
        self.coverage.inherited_layers += manifest.layers().filter(is_inherited).count() as u64;
    }
}

/// The backups that must stay: those of the other kind, the newest of this kind, and those that are not old enough.
fn promised(retention: Retention, scheduled: bool, backups: &[Backup]) -> Vec<Backup> {
    let newest_ms = backups.last().map_or(0, |backup| backup.at.physical());
    let must_stay = |backup: &&Backup| {
        let newer = backups.iter().filter(|other| other.is_scheduled == backup.is_scheduled && other.at > backup.at);
        backup.is_scheduled != scheduled
            || newer.count() < retention.count.max(1)
            || newest_ms - backup.at.physical() < retention.age_ms
    };
    backups.iter().filter(must_stay).copied().collect()
}

#[test]
fn every_promised_moment_can_be_restored_after_any_retention() {
    let mut coverage = Coverage::default();
    for seed in 0..100 {
        let memory = Arc::new(Memory::default());
        let repository = Repository {
            host: Host::real(),
            destination: memory.clone(),
            cluster: 1,
            branch: 1,
            thresholds: Default::default(),
        };
        let now_ms = 1_000 * HOUR_MS;
        let saved = Timestamp::of_millis(now_ms);
        let mut history =
            History { seed, random: Random::new(seed), memory, repository, now_ms, saved, coverage: &mut coverage };
        (0..40).for_each(|_| history.step());
    }
    let Coverage { straddling_segments, inherited_layers, removed_segments, interrupted_runs } = coverage;
    let counts = [straddling_segments, inherited_layers, removed_segments, interrupted_runs];
    assert!(counts.iter().all(|count| *count >= 50), "{coverage:?}");
}

/// The paths of these files that are left after all but the newest backup have expired.
fn left_of(backups: &[(Backup, Vec<u8>)], files: impl Fn(&Repository) -> Vec<String>) -> Vec<bool> {
    let memory = Arc::new(Memory::default());
    let repository = Repository {
        host: Host::real(),
        destination: memory.clone(),
        cluster: 1,
        branch: 1,
        thresholds: Default::default(),
    };
    for (backup, manifest) in backups {
        memory.write(&repository.manifest_path(backup), manifest).unwrap();
    }
    let paths = files(&repository);
    for path in &paths {
        memory.write(path, b"file").unwrap();
    }
    apply(&repository, Retention::newest(1), true).unwrap();
    paths.iter().map(|path| memory.files.lock().contains_key(path)).collect()
}

fn hour(number: u64) -> Timestamp {
    Timestamp::of_millis(number * HOUR_MS)
}

fn backup(at: u64, base: u64) -> (Backup, Vec<u8>) {
    (Backup { at: hour(at), base: hour(base), is_scheduled: true }, Manifest::default().encode())
}

#[test]
fn files_without_a_manifest_stay_for_a_day_unless_a_later_backup_has_expired() {
    let layers = |hours: [u64; 2]| move |it: &Repository| hours.map(|at| it.layer_path(hour(at), RangeId(2))).to_vec();
    assert_eq!(left_of(&[backup(100, 0)], layers([76, 77])), [false, true]);
    assert_eq!(left_of(&[backup(90, 0), backup(100, 0)], layers([90, 91])), [false, true]);
    let unfinished = |it: &Repository| [76, 77].map(|at| it.manifest_path(&backup(at, 0).0) + ".part").to_vec();
    assert_eq!(left_of(&[backup(100, 0)], unfinished), [false, true]);
}

#[test]
fn a_backup_that_cannot_be_read_keeps_every_layer_up_to_its_base() {
    let layers = |it: &Repository| [80, 90].map(|at| it.layer_path(hour(at), RangeId(2))).to_vec();
    let unreadable = |base| (Backup { is_scheduled: false, ..backup(100, base).0 }, b"corrupt".to_vec());
    assert_eq!(left_of(&[backup(80, 0), backup(90, 80), unreadable(80), backup(110, 0)], layers), [true, false]);
    let base = (Backup { is_scheduled: false, ..backup(95, 0).0 }, Manifest::default().encode());
    let left = left_of(&[backup(90, 0), base, unreadable(95), backup(110, 0)], layers);
    assert_eq!(left, [false, false], "its base says what it can need");
}

#[test]
fn a_backup_stays_until_a_restorable_one_replaces_it() {
    let layers = |it: &Repository| [80, 90].map(|at| it.layer_path(hour(at), RangeId(2))).to_vec();
    let mut incomplete = Manifest::default();
    incomplete.pieces.push(incomplete.piece_for(&Span::default()));
    let missing = Layer { backup: hour(100), range: RangeId(2), span: Span::default(), checksum: 0, bytes: 4 };
    incomplete.pieces[0].layers.push(missing);
    for manifest in [b"corrupt".to_vec(), incomplete.encode()] {
        assert_eq!(left_of(&[backup(80, 0), backup(90, 0), (backup(100, 0).0, manifest)], layers), [false, true]);
    }
}

#[test]
fn a_manual_backup_that_cannot_be_read_is_not_among_those_to_keep() {
    let backups = [1, 2, 3, 4, 5].map(|at| Backup { is_scheduled: false, ..backup(at, 0).0 });
    let expired = choose(Retention::newest(3), &backups, 5 * HOUR_MS, |backup| backup.at != hour(4));
    assert_eq!(Vec::from_iter(expired), backups[..1]);
}

#[test]
fn the_change_log_before_the_oldest_backup_is_removed_when_a_backup_expires() {
    let files = |it: &Repository| [100, 101].map(|start| it.timeline_path(hour(start))).to_vec();
    assert_eq!(left_of(&[backup(90, 0), backup(100, 0)], files), [false, true]);
    assert_eq!(left_of(&[backup(100, 0)], files), [true, true]);
}

#[test]
fn an_unreadable_backup_replaces_an_older_one_only_if_it_is_archived() {
    for is_archived in [false, true] {
        let destination = Arc::new(Memory { is_archived, ..Memory::default() });
        let repository =
            Repository { host: Host::real(), destination, cluster: 1, branch: 1, thresholds: Default::default() };
        let backup = Backup { at: Timestamp::of_millis(1), base: Timestamp::ZERO, is_scheduled: true };
        assert_eq!(is_restorable(&repository, &backup, &Layers::new()), is_archived);
    }
}

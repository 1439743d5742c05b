//! Compares a tree with a map in memory: through compaction, power failures, full disks and damage.
#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use kontiki_lsm::{Access, Compaction, Effort, Error, Options, Span, Tree, Version};
use kontiki_world::{Damage, Disk, Fault, FaultyDisk, Operation, Random, SimDisk};

type Model = BTreeMap<Bytes, Bytes>;
type Changes = BTreeMap<Bytes, Option<Bytes>>;

const MANIFEST: &str = "/tree/manifest";
const TABLES: &str = "/tree/tables";

/// Keys of the groups below 1 are mirrored.
fn options(disk: &SimDisk, partition_bytes: u64) -> Options {
    let (manifest, tables, mirrored_before) = (MANIFEST.into(), TABLES.into(), Bytes::from_static(&[1]));
    Options { manifest, tables, partition_bytes, cache_bytes: 16 << 10, mirrored_before, salt: disk.syncs() }
}

fn open_with(disk: &SimDisk, partition_bytes: u64) -> Tree {
    disk.create_dir_all(Path::new("/tree")).unwrap();
    let options = options(disk, partition_bytes);
    let open = if disk.exists(Path::new(MANIFEST)).unwrap() { Tree::open } else { Tree::create };
    open(Arc::new(disk.clone()), options).unwrap()
}

fn open(disk: &SimDisk) -> Tree {
    open_with(disk, 4 << 10)
}

fn key(group: u8, number: u64) -> Bytes {
    [&[group][..], &(number as u32).to_be_bytes()].concat().into()
}

fn group(group: u8) -> Span {
    Span { start: vec![group], end: vec![group + 1] }
}

fn noise(random: &mut Random, bytes: u64) -> Bytes {
    (0..bytes).map(|_| random.below(256) as u8).collect()
}

fn write(tree: &mut Tree, changes: &Changes, discarded: &[Span], note: Bytes) -> Result<(), Error> {
    let cuts: Vec<Bytes> = changes.keys().skip(40).step_by(40).take(2).cloned().collect();
    let mut flush = tree.flush_in_parts(discarded, &cuts);
    changes.iter().try_for_each(|(key, value)| flush.add(key, value.as_deref()))?;
    flush.commit(note)
}

fn compact(tree: &mut Tree, effort: Effort) {
    assert!((0..10_000).any(|_| !tree.compact(effort).unwrap()), "compaction does not end");
}

fn rows(version: &Version, span: &Span, reverse: bool) -> Result<Vec<(Bytes, Bytes)>, Error> {
    version.scan(span.clone(), reverse, true).collect()
}

/// Rows in a few groups of keys. From time to time a group is discarded, and a new one takes its place.
#[derive(Clone)]
struct Expected {
    rows: Model,
    groups: Vec<u8>,
    note: Bytes,
}

impl Expected {
    fn new() -> Expected {
        Expected { rows: Model::new(), groups: vec![0, 1, 2, 3], note: Bytes::new() }
    }

    fn any_key(&self, random: &mut Random) -> Bytes {
        let key = key(self.groups[random.below(4) as usize], random.below(150));
        // Some keys are longer than a block.
        if random.one_in(40) { [&key[..], &[7; 300]].concat().into() } else { key }
    }

    /// Makes one random step in the tree, and in the model even if it fails there.
    fn step(&mut self, tree: &mut Tree, random: &mut Random) -> Result<(), Error> {
        if random.one_in(2) {
            return tree
                .compact([Effort::Usual, Effort::Idle, Effort::Full(3_000)][random.below(3) as usize])
                .map(drop);
        }
        self.flush(tree, random)
    }

    fn flush(&mut self, tree: &mut Tree, random: &mut Random) -> Result<(), Error> {
        let (mut changes, mut discarded, deletions) = (Changes::new(), Vec::new(), 1 + random.below(6));
        for _ in 0..random.below(120) >> random.below(4) {
            let len = if random.one_in(100) { 6_000 } else { random.below(80) };
            let value = if random.one_in(3) { vec![len as u8; len as usize].into() } else { noise(random, len) };
            changes.insert(self.any_key(random), (!random.one_in(deletions)).then_some(value));
        }
        for (key, value) in changes.clone() {
            drop(if let Some(value) = value { self.rows.insert(key, value) } else { self.rows.remove(&key) });
        }
        if random.one_in(12) {
            let gone = self.groups.remove(1 + random.below(3) as usize);
            self.groups.push(self.groups[2].max(gone) + 1);
            self.rows.retain(|key, _| key[0] != gone);
            discarded.push(group(gone));
        }
        self.note = noise(random, 8);
        write(tree, &changes, &discarded, self.note.clone())
    }

    fn within(&self, span: &Span) -> Vec<(Bytes, Bytes)> {
        self.rows.clone().into_iter().filter(|(key, _)| span.start[..] <= *key && *key < span.end[..]).collect()
    }

    fn check_all(&self, version: &Version) {
        for span in self.groups.iter().copied().map(group) {
            assert!(rows(version, &span, false).unwrap() == self.within(&span), "{span:?}");
        }
    }

    fn check_some(&self, version: &Version, random: &mut Random) {
        let (first, reverse) = (self.any_key(random), random.one_in(2));
        assert_eq!(version.get(&first).unwrap().as_ref(), self.rows.get(&first));
        let span = Span { start: first.to_vec(), end: key(first[0], random.below(200)).to_vec() };
        let mut found = rows(version, &span, reverse).unwrap();
        if reverse {
            found.reverse();
        }
        assert!(found == self.within(&span), "{span:?} {reverse}");
    }
}

fn grown(seed: u64, steps: u64) -> (SimDisk, Expected) {
    let (disk, random, mut expected) = (SimDisk::new(seed), &mut Random::new(seed), Expected::new());
    let mut tree = open(&disk);
    (0..steps).for_each(|_| expected.step(&mut tree, random).unwrap());
    (disk, expected)
}

fn table_files(disk: &SimDisk) -> Vec<(PathBuf, u64)> {
    disk.files().into_iter().filter(|(path, _)| path.starts_with(TABLES)).collect()
}

#[test]
fn every_version_keeps_showing_its_moment() {
    for seed in 0..8 {
        let (disk, random, mut expected) = (SimDisk::new(seed), &mut Random::new(seed), Expected::new());
        let (mut tree, mut kept) = (open(&disk), Vec::new());
        for step in 0..300 {
            expected.step(&mut tree, random).unwrap();
            expected.check_some(tree.version(), random);
            if step % 50 == 0 {
                kept.push((Arc::clone(tree.version()), expected.clone()));
            }
        }
        compact(&mut tree, Effort::Idle);
        expected.check_all(tree.version());
        kept.iter().for_each(|(version, expected)| expected.check_all(version));
        let (totals, live) =
            (tree.version().totals(), expected.rows.iter().map(|(k, v)| k.len() + v.len()).sum::<usize>());
        assert!(totals.live_bytes.abs_diff(live as u64) < live as u64 / 4, "{totals:?} for {live}");
        assert_eq!(totals.disk_bytes, table_files(&disk).iter().map(|(_, len)| len).sum());
    }
}

#[test]
fn a_power_failure_at_any_point_leaves_the_step_done_or_undone() {
    for seed in 0..30 {
        let (original, before) = grown(seed, 10 + seed);
        for changes in 0.. {
            let (disk, random, mut after) = (original.copy(changes).unwrap(), &mut Random::new(!seed), before.clone());
            let mut tree = open(&disk);
            disk.lose_power_after(changes);
            let (is_done, has_power) = (after.step(&mut tree, random).is_ok(), !disk.has_lost_power());
            disk.crash();
            let mut tree = open(&disk);
            assert!(!is_done || *tree.note() == after.note, "seed {seed}, after {changes} changes");
            if *tree.note() == after.note { &after } else { &before }.check_all(tree.version());
            tree.remove_orphans();
            assert_eq!(table_files(&disk).len() as u64, tree.version().totals().files);
            if has_power {
                break;
            }
        }
    }
}

/// Compactions between their phases.
#[derive(Default)]
struct Running {
    begun: Vec<Compaction>,
    merged: Vec<Compaction>,
}

impl Running {
    /// Runs one phase of a random compaction.
    fn step(&mut self, tree: &mut Tree, random: &mut Random) -> Result<(), Error> {
        match random.below(3) {
            0 if !self.begun.is_empty() => {
                let mut compaction = self.begun.remove(random.below(self.begun.len() as u64) as usize);
                compaction.run()?;
                self.merged.push(compaction);
            }
            1 if !self.merged.is_empty() => {
                let mut compaction = self.merged.remove(random.below(self.merged.len() as u64) as usize);
                let outcome = tree.install(&mut compaction);
                compaction.close();
                outcome?;
            }
            _ => self.begun.extend(tree.begin_compaction(Effort::Idle)),
        }
        Ok(())
    }
}

#[test]
fn compactions_overlap_with_each_other_and_with_flushes_through_full_disks_and_power_failures() {
    let mut most_running = 0;
    for seed in 0..20 {
        let (disk, mut expected) = grown(seed, 10);
        let random = &mut Random::new(!seed);
        let mut tree = open_with(&disk, 2 << 10);
        let mut running = Running::default();
        for _ in 0..300 {
            disk.full(random.one_in(10).then(|| random.below(10_000)));
            if random.one_in(60) {
                disk.lose_power_after(random.below(12));
            }
            let mut after = expected.clone();
            let outcome =
                if random.one_in(4) { after.flush(&mut tree, random) } else { running.step(&mut tree, random) };
            most_running = most_running.max(tree.running_compactions());
            if disk.has_lost_power() {
                running = Running::default();
                disk.crash();
                tree = open_with(&disk, 2 << 10);
                tree.remove_orphans();
            } else {
                assert!(matches!(outcome, Ok(()) | Err(Error::Full { .. })), "seed {seed}: {outcome:?}");
            }
            if outcome.is_ok() || *tree.note() == after.note {
                expected = after;
            }
            expected.check_all(tree.version());
            expected.check_some(tree.version(), random);
            if running.merged.is_empty() {
                assert_eq!(table_files(&disk).len() as u64, tree.version().totals().files, "seed {seed}");
            }
        }
    }
    assert!(most_running >= 4, "{most_running}");
}

#[test]
fn a_span_that_is_discarded_during_a_compaction_still_frees_its_space() {
    let random = &mut Random::new(1);
    let mut tree = open(&SimDisk::new(1));
    let changes = (0..20).map(|number| (key(1 + number as u8 % 2, number), Some(noise(random, 95)))).collect();
    for _ in 0..4 {
        write(&mut tree, &changes, &[], Bytes::new()).unwrap();
    }
    let mut compaction = tree.begin_compaction(Effort::Idle).unwrap();
    compaction.run().unwrap();
    write(&mut tree, &Changes::new(), &[group(2)], Bytes::new()).unwrap();
    tree.install(&mut compaction).unwrap();
    compaction.close();
    assert_eq!(tree.version().totals().height, 1);
    compact(&mut tree, Effort::Idle);
    assert_eq!(tree.version().totals().live_bytes, 1_000);
}

#[test]
fn a_table_that_a_compaction_cuts_is_not_taken_for_corrupt_when_a_span_is_discarded() {
    let random = &mut Random::new(1);
    let mut tree = open_with(&SimDisk::new(1), 16 << 10);
    let few = [0, 38, 39].map(|number| (key(1, number), Some(noise(random, 1)))).into();
    write(&mut tree, &few, &[], Bytes::new()).unwrap();
    // These flushes are small, so only the compaction splits the partition.
    for first in 0..8 {
        let changes = (first..40).step_by(8).map(|number| (key(1, number), Some(noise(random, 1_500)))).collect();
        write(&mut tree, &changes, &[], Bytes::new()).unwrap();
    }
    let mut compaction = tree.begin_compaction(Effort::Idle).unwrap();
    compaction.run().unwrap();
    write(&mut tree, &few, &[], Bytes::new()).unwrap();
    let last = Span { start: key(1, 39).to_vec(), end: vec![2] };
    write(&mut tree, &Changes::new(), &[last], Bytes::new()).unwrap();
    tree.install(&mut compaction).unwrap();
    compaction.close();
    assert_eq!(tree.version().findings(), 0);
}

#[test]
fn a_read_that_must_not_block_needs_cached_blocks_and_reports_no_corruption() {
    let (disk, expected) = grown(3, 20);
    let mut options = options(&disk, 4 << 10);
    options.cache_bytes = 1 << 20;
    let tree = Tree::open(Arc::new(disk), options).unwrap();
    let version = tree.version();
    let (key, value) = expected.rows.first_key_value().unwrap();
    assert!(matches!(version.get_with(key, Access::MemoryOnly), Err(Error::WouldBlock)));
    assert!(matches!(version.scan_with(group(0), false, Access::MemoryOnly).next(), Some(Err(Error::WouldBlock))));
    assert_eq!(version.findings(), 0);
    version.get(key).unwrap();
    assert_eq!(version.get_with(key, Access::MemoryOnly).unwrap().as_ref(), Some(value));
}

/// What happens after a step has met a fault.
#[derive(Clone, Copy, Debug)]
enum SecondEvent {
    PowerCut,
    Restart,
    RestartAndPowerCut,
}

/// Checks that the tree on the disk is intact after the second event. It must have the step if that was reported as done, or if
/// a restarted process has seen it.
fn check_after(event: SecondEvent, disk: &SimDisk, before: &Expected, after: &Expected, is_done: bool) {
    let mut must_have_step = is_done;
    if let SecondEvent::RestartAndPowerCut = event {
        let mut tree = open(disk);
        tree.remove_orphans();
        must_have_step |= *tree.note() == after.note;
    }
    if let SecondEvent::PowerCut | SecondEvent::RestartAndPowerCut = event {
        disk.crash();
    }
    let tree = open(disk);
    let has_step = *tree.note() == after.note;
    assert!(has_step || !must_have_step, "{event:?}: the step is lost");
    assert_eq!(tree.version().damage(), [], "{event:?}");
    if has_step { after } else { before }.check_all(tree.version());
}

#[test]
fn an_error_in_any_operation_followed_by_a_restart_or_a_power_cut_loses_nothing() {
    use Operation::{Open, Read, Remove, Rename, Resize, Sync, SyncDir, Write};
    let mut faults = 0;
    for seed in 0..12 {
        let (original, before) = grown(seed, 10 + seed);
        for operation in [Open, Read, Write, Sync, Resize, Rename, Remove, SyncDir] {
            for event in [SecondEvent::PowerCut, SecondEvent::Restart, SecondEvent::RestartAndPowerCut] {
                // A step reads hundreds of blocks, and all of them in the same way.
                for successes in 0..6 {
                    let disk = original.copy(faults).unwrap();
                    let faulty = FaultyDisk::new(Arc::new(disk.clone()), seed);
                    let mut tree = Tree::open(Arc::new(faulty.clone()), options(&disk, 4 << 10)).unwrap();
                    let name = "*".to_owned();
                    faulty.inject(Fault { operation, name, after: successes, times: 1, damage: Damage::Error });
                    let mut after = before.clone();
                    let is_done = after.step(&mut tree, &mut Random::new(!seed)).is_ok();
                    if faulty.take_hit().is_none() {
                        break;
                    }
                    faults += 1;
                    check_after(event, &disk, &before, &after, is_done);
                }
            }
        }
    }
    assert!(faults > 200, "{faults}");
}

#[test]
fn a_step_without_space_changes_nothing_and_can_be_repeated() {
    let (disk, mut expected) = grown(1, 20);
    let (mut tree, mut refusals) = (open(&disk), 0);
    for seed in 0..40 {
        for bytes in (0..).step_by(1_500) {
            let mut after = expected.clone();
            disk.full(Some(bytes));
            match after.step(&mut tree, &mut Random::new(seed)) {
                Ok(()) => {
                    expected = after;
                    break;
                }
                Err(error) => assert!(matches!(error, Error::Full { .. }), "{error}"),
            }
            refusals += 1;
            assert_eq!(table_files(&disk).len() as u64, tree.version().totals().files);
        }
        expected.check_all(tree.version());
    }
    assert!(refusals > 20, "{refusals}");
    expected.check_all(open(&disk).version());
}

#[test]
fn a_flipped_bit_is_found_remembered_and_costs_only_its_keys() {
    let (mut lost, mut cured) = (0, 0);
    for seed in 0..150 {
        let ((disk, mut expected), random) = (grown(seed % 10, 40), &mut Random::new(seed));
        let files = table_files(&disk);
        let (path, len) = &files[random.below(files.len() as u64) as usize];
        disk.rot(path, random.below(*len), 1 << random.below(8)).unwrap();
        let mut tree = open(&disk);
        (0..200).for_each(|_| tree.scrub(700));
        let (damage, findings) = (tree.version().damage(), tree.version().findings());
        let is_lost = |key: &Bytes| damage.iter().any(|block| block.span.overlaps(&Span::inclusive(key, key)));
        assert!(damage.iter().all(|block| block.span.start[0] > 0), "a mirrored row is lost");
        lost += damage.len();
        cured += usize::from(damage.is_empty() && findings > 0);

        compact(&mut tree, Effort::Idle);
        write(&mut tree, &Changes::new(), &[], Bytes::new()).unwrap();
        let mut tree = open(&disk);
        for (key, value) in &expected.rows {
            match tree.version().get(key) {
                Ok(found) => assert_eq!(found.as_ref(), Some(value), "seed {seed}"),
                Err(error) => assert!(is_lost(key), "seed {seed}: {error}"),
            }
        }
        assert_eq!(open(&disk).version().damage(), damage, "seed {seed}");

        // The user gives up the groups that are hit, and then the blocks.
        let hit: Vec<Span> =
            (1..200).map(group).filter(|span| damage.iter().any(|it| it.span.overlaps(span))).collect();
        expected.groups.retain(|kept| !hit.contains(&group(*kept)));
        write(&mut tree, &Changes::new(), &hit, Bytes::new()).unwrap();
        damage.iter().for_each(|block| tree.version().abandon(block));
        compact(&mut tree, Effort::Usual);
        let mut tree = open(&disk);
        tree.scrub(u64::MAX);
        assert_eq!(tree.version().findings(), 0, "seed {seed}");
        expected.check_all(tree.version());
    }
    assert!(lost > 30 && cured > 10, "{lost} {cured}");
}

#[test]
fn the_manifest_survives_damage_to_one_copy_and_an_older_one_removes_nothing() {
    let (disk, expected) = grown(2, 30);
    let old = kontiki_world::data_dir::read_file(&disk, Path::new(MANIFEST), u64::MAX).unwrap();
    for offset in [0, 17, 21, 40, old.len() as u64 / 2 + 40] {
        let disk = disk.copy(0).unwrap();
        disk.rot(Path::new(MANIFEST), offset, 4).unwrap();
        expected.check_all(open(&disk).version());
    }
    let (mut tree, mut later, random) = (open(&disk), expected, &mut Random::new(2));
    (0..60).for_each(|_| later.step(&mut tree, random).unwrap());
    let files = table_files(&disk);
    kontiki_world::data_dir::replace_file(&disk, Path::new(MANIFEST), &old).unwrap();
    let mut tree = open(&disk);
    tree.remove_orphans();
    assert!(!tree.version().damage().is_empty());
    assert_eq!(table_files(&disk), files);
}

#[test]
fn even_overwrites_cost_few_bytes_and_little_space() {
    const KEYS: u64 = 40_000;
    let (disk, random) = (SimDisk::new(1), &mut Random::new(1));
    let mut tree = open_with(&disk, 128 << 10);
    let value = noise(random, 4_000);
    let mut round = |tree: &mut Tree, numbers: Vec<u64>| {
        let mut row = |number| (key(1, number), Some(value.slice(random.below(3_000) as usize..).slice(..100)));
        write(tree, &numbers.into_iter().map(&mut row).collect(), &[], Bytes::new()).unwrap();
        compact(tree, Effort::Usual);
    };
    round(&mut tree, (0..KEYS).collect());
    let (loaded, choice) = (tree.written(), &mut Random::new(2));
    assert!(loaded.1 < loaded.0 / 10, "sorted rows are written once: {loaded:?}");
    for _ in 0..60 {
        round(&mut tree, (0..KEYS / 30).map(|_| choice.below(KEYS)).collect());
        let totals = tree.version().totals();
        assert!(totals.disk_bytes < loaded.0 / 4 * 5 && totals.height < 8, "{totals:?} after {loaded:?}");
    }
    let written = tree.written().0 + tree.written().1 - loaded.0;
    assert!(written < 2 * loaded.0 * 9, "{written} bytes for twice {}", loaded.0);

    let deletions = (0..KEYS).filter(|number| number % 10 > 0).map(|number| (key(1, number), None)).collect();
    write(&mut tree, &deletions, &[], Bytes::new()).unwrap();
    compact(&mut tree, Effort::Usual);
    assert!(tree.version().totals().disk_bytes < loaded.0 / 8);
}

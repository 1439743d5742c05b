//! A log that is copied in two passes: while it is being written, and again afterwards. The second pass deletes nothing.

use kontiki_world::Random;

use super::*;

fn options() -> Options {
    Options { reserve: true, spare_segments: 2, ..small() }
}

/// Writes fewer than `batches_bound` batches of votes, entries and compactions.
fn work(log: &mut Log, random: &mut Random, batches_bound: u64) {
    for _ in 0..random.below(batches_bound) {
        for group in [G1, G2] {
            let index = log.last(group).0 + 1;
            let size = random.below(500) as usize;
            let hard_state = Some(vote(index, random.below(3) + 1));
            log.save(Write { hard_state, ..append(group, entries(index, index, index, size)) });
            let compacted = index.saturating_sub(random.below(12));
            if compacted >= log.first(group).0 && random.one_in(3) {
                log.compact(group, position(compacted, compacted));
            }
        }
        flush(log);
    }
}

/// Copies the files in two parts each. Meanwhile they are written, recycled and removed.
fn copy_while_running(disk: &SimDisk, log: &mut Log, random: &mut Random) -> Image {
    let batches_bound = [1, 2, 12][random.below(3) as usize];
    let mut copy = Image::new();
    for name in disk.list(&dir()).unwrap() {
        let Ok(file) = disk.open(&dir().join(&name), OpenMode::Existing) else { continue };
        let mut bytes = vec![0; file.len().unwrap() as usize];
        let middle = random.below(bytes.len() as u64) as usize;
        for part in [0..middle, middle..bytes.len()] {
            work(log, random, batches_bound);
            file.read_exact_at(&mut bytes[part.clone()], part.start as u64).unwrap();
        }
        copy.insert(name, bytes);
    }
    copy
}

/// The files after both passes, and the original.
fn copy_twice(random: &mut Random) -> (Image, Log) {
    let (disk, mut log) = fresh(options());
    work(&mut log, random, 40);
    let mut copy = copy_while_running(&disk, &mut log, random);
    work(&mut log, random, 40);
    copy.extend(image(&disk));
    (copy, log)
}

#[test]
fn the_copy_has_exactly_the_votes_and_entries_of_the_original_and_keeps_working() {
    let mut with_leftovers = 0;
    for seed in 0..300 {
        let mut random = Random::new(seed);
        let (copy, original) = copy_twice(&mut random);
        let disk = disk_of(&copy);
        let inspection =
            inspect(disk.clone(), &dir(), &mut |_| ()).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        with_leftovers += usize::from(inspection.findings.iter().any(Finding::is_left_by_copy));
        if random.one_in(2) {
            disk.lose_power_after(random.below(20));
            drop(open(&disk, options()));
            disk.crash();
        }

        let (mut log, groups) = open(&disk, options()).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        assert_eq!(state(&log), state(&original), "seed {seed}");
        assert_eq!(groups, inspection.groups, "seed {seed}");

        work(&mut log, &mut random, 40);
        let expected = state(&log);
        disk.crash();
        let (log, _) = open(&disk, options()).unwrap();
        assert_eq!(state(&log), expected, "seed {seed}");
        assert!(!log.findings().iter().any(Finding::is_left_by_copy), "seed {seed}: leftovers remain");
    }
    assert!(with_leftovers > 50, "{with_leftovers}");
}

#[test]
fn a_copy_that_lacks_a_needed_segment_is_refused_and_left_unchanged() {
    let mut refusals = 0;
    for seed in 0..100 {
        let (copy, original) = copy_twice(&mut Random::new(seed));
        let segments = &original.shared.segments;
        let newest = segments.current().map(|segment| segment.number());
        for lost in segments.iter().filter(|segment| segment.live > 0 && Some(segment.number()) != newest) {
            let mut files = copy.clone();
            files.remove(&segment_name(lost.number()));
            files.remove(&ledger_name(lost.number()));
            let disk = disk_of(&files);
            assert!(matches!(open(&disk, options()), Err(LogError::Damaged { .. })), "seed {seed}");
            assert!(image(&disk) == files, "seed {seed}");
            refusals += 1;
        }
    }
    assert!(refusals > 50, "{refusals}");
}

//! Recovery of the write-ahead log from its segments and ledgers.
//!
//! An input is the number of the first segment and a list of parts: a segment, its ledger, the next segment, and so on.
//! An empty part is a missing file. The first byte of any other part says whether the file has its preallocated length.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use kontiki_log::{Entry, Identity, Log, Options, Recovered, Write, inspect, segment_name};
use kontiki_raft::{GroupId, HardState, Index, LogPosition, NodeId, Term, Ticket};
use kontiki_world::data_dir::read_file;
use kontiki_world::{Disk, SimDisk};

use crate::input::{self, with_mode};
use crate::memory::{self, MIB};

const DIRECTORY: &str = "/log";
const IDENTITY: Identity = Identity { cluster_id: 1, member_id: 2 };
const FILE_BYTES: usize = 4096;
const FILES_MAX: usize = 6;
const PREALLOCATED: u8 = 0;
/// The length of the header of a ledger.
const HEADER_BYTES: usize = 64;
/// A header may announce a segment of 4 GiB, for which recovery rightly creates a ledger of 1 GiB. The disk here is in memory.
const SEGMENT_BYTES_MAX: u64 = 256 << 10;

type Groups = BTreeMap<GroupId, Recovered>;

fn open(disk: &SimDisk, cache_bytes: u64) -> Option<(Log, Groups)> {
    let options =
        Options { segment_bytes: FILE_BYTES as u64, cache_bytes, spare_segments: 0, salt: Some(3), reserve: false };
    Log::open(Arc::new(disk.clone()), Path::new(DIRECTORY), IDENTITY, options).ok()
}

/// The path of the file for a part.
fn path_of(first_segment: u8, part: usize) -> PathBuf {
    let segment = Path::new(DIRECTORY).join(segment_name(u64::from(first_segment) + part as u64 / 2));
    if part.is_multiple_of(2) { segment } else { segment.with_extension("ledger") }
}

pub fn check(input: &[u8]) {
    let Some((first_segment, rest)) = input.split_first() else { return };
    let disk = SimDisk::new(1);
    disk.create_dir_all(Path::new(DIRECTORY)).unwrap();
    let parts = input::split(rest);
    for (number, part) in parts.iter().copied().take(FILES_MAX).enumerate() {
        if announces_large_segment(part) {
            return;
        }
        let path = path_of(*first_segment, number);
        match part {
            [] => {}
            [PREALLOCATED, bytes @ ..] => input::store(&disk, &path, &input::pad(bytes, FILE_BYTES)),
            [_, bytes @ ..] => input::store(&disk, &path, bytes),
        }
    }
    let has_ledger_rows = parts.iter().skip(1).step_by(2).any(|ledger| ledger.len() > 1 + HEADER_BYTES);
    memory::at_most(4 * MIB + 256 * input.len(), || check_recovery(&disk, has_ledger_rows));
}

/// The length of the segment is the last field of a header.
fn announces_large_segment(part: &[u8]) -> bool {
    let file = input::pad(part.get(1..).unwrap_or_default(), HEADER_BYTES);
    let length = file[..HEADER_BYTES].last_chunk().copied().map(u64::from_le_bytes);
    length.is_some_and(|length| length > SEGMENT_BYTES_MAX)
}

fn check_recovery(disk: &SimDisk, has_ledger_rows: bool) {
    let inspection = inspect(Arc::new(disk.clone()), Path::new(DIRECTORY), &mut |_| ());
    let segments = count_segments(disk);
    // Without a cache, every entry is read from its segment.
    let Some((mut log, mut groups)) = open(disk, 0) else { return };
    let entries = read_entries(&log, &groups);
    // If a segment and its ledger name different members, only recovery knows which of the two is meant.
    if let Ok(inspection) = inspection
        && inspection.identity.is_none_or(|identity| identity == IDENTITY)
    {
        assert_eq!(inspection.groups, groups, "inspecting a log and opening it give the same state");
    }
    if let Some(job) = log.start_scrub(u64::MAX) {
        log.finish_scrub(job.run());
    }
    drop(log);

    // With a cache, recovery also decodes the payloads, and may reject them.
    let Some((log, reopened)) = open(disk, MIB as u64) else { return };
    // The first batch of each segment lists all groups, so recovery may remove an older segment. A forged batch can leave one out.
    if count_segments(disk) < segments {
        groups.retain(|group, _| reopened.contains_key(group));
    }
    assert_eq!(reopened, groups, "the repairs of the first recovery do not change the state");
    let cached = read_entries(&log, &groups);
    // Only its checksum ties a ledger row to a batch. Without real checksums, the two can be valid and still differ.
    if !has_ledger_rows {
        assert_eq!(cached, entries, "the cache and the segments have the same entries");
    }
}

fn count_segments(disk: &SimDisk) -> usize {
    disk.files().iter().filter(|(path, _)| path.extension().is_some_and(|extension| extension == "log")).count()
}

/// Reads each group from its first entry and from the end of each gap.
fn read_entries(log: &Log, groups: &Groups) -> Vec<Entry> {
    let mut all = Vec::new();
    for (group, state) in groups {
        let after_gaps = state.gaps.iter().map(|gap| gap.last.next());
        for first in after_gaps.chain([state.compacted.index.next()]) {
            let entries = log.entries(*group, first, state.last, u64::MAX).unwrap_or_default();
            for (position, entry) in (0..).zip(&entries) {
                assert_eq!(entry.index.0, first.0 + position, "entries are contiguous");
                assert!(entry.index <= state.last);
            }
            all.extend(entries);
        }
    }
    all
}

pub fn seeds() -> Vec<Vec<u8>> {
    let disk = SimDisk::new(1);
    let (mut log, _) = open(&disk, 0).unwrap();
    let mut seeds = Vec::new();
    let steps: [fn(&mut Log); 8] = [
        |log| append(log, 1, 1, 1..=3, 5),
        |log| append(log, 2, 1, 1..=1, 0),
        |log| append(log, 1, 2, 3..=4, 9),
        |log| {
            log.lose(GroupId(1), Index(2), Index(2));
            log.mend(GroupId(1), Ticket(1), vec![entry(1, 2, 5)]).unwrap();
        },
        |log| log.reset(GroupId(2), LogPosition { term: Term(3), index: Index(9) }),
        // This batch does not fit, and starts the second segment. Its zeros are trimmed from the seed.
        |log| append(log, 1, 2, 5..=5, 3700),
        |log| log.compact(GroupId(1), LogPosition { term: Term(2), index: Index(4) }),
        |log| append(log, 2, 3, 10..=11, 1),
    ];
    for step in steps {
        step(&mut log);
        while let Some(job) = log.start_write() {
            log.finish_write(job.run().unwrap());
        }
        seeds.push(seed(&disk, usize::MAX));
        // The state after a power failure that has lost the newest ledger rows. Only one copy of each batch header is left
        // to mutate.
        seeds.push(seed(&disk, HEADER_BYTES));
    }
    seeds
}

fn entry(term: u64, index: u64, payload_bytes: usize) -> Entry {
    Entry { index: Index(index), term: Term(term), payload: vec![0; payload_bytes].into() }
}

fn append(log: &mut Log, group: u64, term: u64, indexes: std::ops::RangeInclusive<u64>, payload_bytes: usize) {
    log.save(Write {
        group: GroupId(group),
        ticket: Ticket(1),
        hard_state: Some(HardState { term: Term(term), voted_for: Some(NodeId(2)) }),
        entries: indexes.map(|index| entry(term, index, payload_bytes)).collect(),
    });
}

fn seed(disk: &SimDisk, ledger_bytes: usize) -> Vec<u8> {
    let first_segment = (1..u8::MAX).find(|number| disk.exists(&path_of(*number, 0)).unwrap()).unwrap();
    let mut parts = Vec::new();
    for number in 0..FILES_MAX {
        let Ok(mut file) = read_file(disk, &path_of(first_segment, number), u64::MAX) else { break };
        if !number.is_multiple_of(2) {
            file.truncate(ledger_bytes);
        }
        parts.push(with_mode(PREALLOCATED, input::trim(&file)));
    }
    with_mode(first_segment, &input::join(&parts))
}

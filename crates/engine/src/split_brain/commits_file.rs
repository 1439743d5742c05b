//! The file in which a process records the commit index of its groups (`docs/internals/formats/identity.md`).
//!
//! Raft does not persist the commit index. After a crash, a replica would therefore let any leader replace the entries
//! after its checkpoint, including a leader that was elected by stale copies of the other members.
//!
//! A committed entry stays committed, so the file is correct however old it is, and it is never synced. A corrupt file
//! is ignored. The file has room for the most recently active groups; the other groups rely on checkpoints and seals.

use std::collections::{BTreeMap, VecDeque};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::{Buf, BufMut};
use kontiki_code_size::CollectTree;
use kontiki_raft::{GroupId, Index, LogPosition, Term};
use kontiki_world::data_dir::read_file;
use kontiki_world::{Disk, File, OpenMode};

const NAME: &str = "commits";
const MAGIC: &[u8; 8] = b"commits1";
/// The number of groups that fit into a 4 KiB block.
const GROUPS_MAX: usize = 170;
const NEWCOMERS_MAX: usize = 2 * GROUPS_MAX;
const GROUP_BYTES: usize = 24;

type Positions = BTreeMap<GroupId, LogPosition>;

#[derive(Debug)]
struct Target {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    file: OnceLock<Arc<dyn File>>,
}

pub(crate) struct CommitsFile {
    /// Shared with the job that writes the file.
    target: Arc<Target>,
    positions: Positions,
    /// The latest notes of groups that found the file full. With thousands of active groups, most notes would be
    /// replaced before the next write, so they wait here until then.
    newcomers: VecDeque<(GroupId, LogPosition)>,
    /// The contents at startup, for groups that have not yet applied their logs up to that position again.
    found: Positions,
    has_news: bool,
    next_write: Duration,
}

/// Records the commit indexes of groups on disk. Nothing waits for this job.
#[derive(Debug)]
pub struct CommitsJob {
    target: Arc<Target>,
    bytes: Vec<u8>,
}

impl CommitsJob {
    /// Writes one block without syncing it. Disk failures are left to the log to report.
    pub fn run(self) {
        let Target { disk, path, file } = &*self.target;
        let opened = file.get().cloned().map_or_else(|| disk.open(path, OpenMode::ExistingOrNew), Ok);
        if let Err(error) = opened.and_then(|opened| file.get_or_init(|| opened).write_all_at(&self.bytes, 0)) {
            tracing::debug!(%error, "cannot record the commit position");
        }
    }
}

impl CommitsFile {
    pub fn open(disk: Arc<dyn Disk>, dir: &Path) -> CommitsFile {
        let path = dir.join(NAME);
        let found = read_file(&*disk, &path, 4096).ok().and_then(|bytes| decode(&bytes)).unwrap_or_default();
        let target = Arc::new(Target { disk, path, file: OnceLock::new() });
        CommitsFile {
            target,
            positions: found.clone(),
            newcomers: VecDeque::new(),
            found,
            has_news: false,
            next_write: Duration::ZERO,
        }
    }

    /// The last entry of a group that was committed before this process started, as far as the file shows.
    pub fn committed(&self, group: GroupId) -> Option<LogPosition> {
        self.found.get(&group).copied()
    }

    /// A replica has applied its log up to this entry.
    pub fn note(&mut self, group: GroupId, applied: LogPosition) {
        if let Some(found) = self.found.get(&group) {
            if applied.index < found.index && applied.term <= found.term {
                return;
            }
            self.found.remove(&group);
        }
        if let Some(position) = self.positions.get_mut(&group) {
            self.has_news |= std::mem::replace(position, applied) != applied;
            return;
        }
        self.has_news = true;
        if self.positions.len() < GROUPS_MAX {
            self.positions.insert(group, applied);
            return;
        }
        if self.newcomers.len() == NEWCOMERS_MAX {
            self.newcomers.pop_front();
        }
        self.newcomers.push_back((group, applied));
    }

    /// Lets each newcomer replace the group with the next ID.
    fn admit_newcomers(&mut self) {
        for (group, applied) in self.newcomers.drain(..) {
            if self.positions.insert(group, applied).is_none() {
                let others = self.positions.range(group..).skip(1).chain(&self.positions);
                let next = others.map(|(id, _)| *id).next().expect("the map is full");
                self.positions.remove(&next);
            }
        }
    }

    pub fn has_news(&self) -> bool {
        self.has_news
    }

    /// Starts a write if anything has changed. Writes do not overlap, and at most one starts per `pause`.
    pub fn start_write(&mut self, now: Duration, pause: Duration) -> Option<CommitsJob> {
        if !self.has_news || now < self.next_write || Arc::strong_count(&self.target) > 1 {
            return None;
        }
        (self.has_news, self.next_write) = (false, now + pause);
        self.admit_newcomers();
        Some(CommitsJob { target: Arc::clone(&self.target), bytes: encode(&self.positions) })
    }
}

fn encode(positions: &Positions) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(MAGIC.len() + 8 + positions.len() * GROUP_BYTES);
    bytes.extend_from_slice(MAGIC);
    bytes.put_u32(positions.len() as u32);
    for (group, at) in positions {
        [group.0, at.index.0, at.term.0].into_iter().for_each(|number| bytes.put_u64(number));
    }
    bytes.put_u32(crc32c::crc32c(&bytes));
    bytes
}

fn decode(bytes: &[u8]) -> Option<Positions> {
    let mut rest = bytes.strip_prefix(MAGIC)?;
    let count = rest.try_get_u32().ok()? as usize;
    let (groups, mut end) = rest.split_at_checked(count.checked_mul(GROUP_BYTES)?)?;
    let checksum = crc32c::crc32c(&bytes[..bytes.len() - end.len()]);
    let group =
        |mut it: &[u8]| (GroupId(it.get_u64()), LogPosition { index: Index(it.get_u64()), term: Term(it.get_u64()) });
    (end.try_get_u32().ok()? == checksum).then(|| groups.chunks(GROUP_BYTES).map(group).collect_map())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_file_is_one_block_and_corruption_makes_it_empty() {
        let at = |number| (GroupId(number), LogPosition { index: Index(number * 7), term: Term(3) });
        let positions: Positions = (0..GROUPS_MAX as u64).map(at).collect();
        let bytes = encode(&positions);
        assert_eq!((bytes.len(), decode(&bytes)), (4096, Some(positions)));
        for place in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[place] ^= 0x40;
            assert_eq!((decode(&changed), decode(&bytes[..place])), (None, None), "byte {place}");
        }
    }
}

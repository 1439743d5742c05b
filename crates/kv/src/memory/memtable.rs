//! The tables in memory: what was written since the last checkpoint.

use std::collections::{BTreeMap, HashMap, btree_map};
use std::hint::black_box;
use std::ops::{Bound, Range};
use std::sync::Arc;

use bytes::Bytes;
use kontiki_sync::RwLock;

use crate::memory::digest_backlog::DigestBacklog;
use crate::memory::range_tombstone::RangeTombstone;
use crate::rows::key;
use crate::rows::place::{ChainTip, ChangePosition, Links};
use crate::rows::stored::StoredVersion;
use crate::table::Table;

/// Memory that a row takes in addition to its bytes: a tree entry and the headers of two allocations.
const ROW_OVERHEAD: usize = 96;
/// Memory that a key takes in addition to its first version: its entries in the list, by hash and in order.
const KEY_OVERHEAD: usize = 216;
/// Memory that a version takes in addition to its row.
const VERSION_OVERHEAD: usize = 128;

/// At most this many keys of a range are looked up together.
const SIDE_BY_SIDE: usize = 32;

/// After a revision has added this many keys in order, the next ones form a run.
const RUN_AFTER: usize = if cfg!(test) { 2 } else { 4_096 };

/// The rows of one table. `None` marks a row of a lower layer as removed.
pub(crate) type Rows = BTreeMap<Box<[u8]>, Option<Bytes>>;

/// All tables, and about how much memory they take. Versions of keys are not in a table but in a list, in the order of
/// history.
#[derive(Debug, Default)]
pub(crate) struct Memtable {
    versions: Vec<ListedVersion>,
    chains: Chains,
    /// Versions with large values: the index of the log entry, and the position in the list.
    large: Vec<(u64, usize)>,
    tables: [Rows; Table::ALL.len()],
    /// In the order of history. They hide older versions of all layers, and rows of `lease_keys` in older layers.
    range_tombstones: Vec<RangeTombstone>,
    /// Empty while the digest is known.
    pub digest_backlog: DigestBacklog,
    bytes: usize,
}

/// What the state file had of a key when this layer got its first version of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum InFile {
    /// Not known, for example because another layer in memory has the key.
    Unknown,
    /// The state file has no head of the key.
    Absent,
    /// The end of the chain in the head, and the length of the head. Nothing changes the head before this layer is
    /// written out.
    Known(ChainTip<ChangePosition>, u32),
}

/// What a layer knows of a key.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Lookup<'m> {
    /// Its newest version, which may be a deletion.
    Version(&'m StoredVersion),
    /// The key does not exist, because a range tombstone is newer than all of its versions.
    InDeletedRange,
    /// The older layers decide.
    Unknown,
}

/// The tables of a layer, shared with its readers.
pub(crate) type SharedMemtable = Arc<RwLock<Memtable>>;

/// A version in the list.
#[derive(Debug)]
pub(crate) struct ListedVersion {
    pub stored: StoredVersion,
    /// The chain of its key.
    pub chain: u32,
    /// Links to other versions in the list. Links to versions in older layers are not known here.
    pub links: Links<u32>,
}

impl Memtable {
    /// Adds a version of a key, written by the log entry `index`. `in_file` is used only for the key's first version
    /// here.
    pub(crate) fn push(&mut self, prefix: &[u8], version: StoredVersion, index: u64, in_file: InFile) {
        let last = self.versions.last();
        assert!(last.is_none_or(|last| last.stored.place < version.place), "versions are written in order");
        self.bytes += version.len() + VERSION_OVERHEAD;
        if version.is_large() {
            self.large.push((index, self.versions.len()));
        }
        let newest = u32::try_from(self.versions.len()).expect("a layer is written out long before it has so many");
        let (chain, links) = match self.chains.find(prefix) {
            Some(at) => (at, self.chains.list[at as usize].tip.extend(newest)),
            None => {
                self.bytes += prefix.len() + KEY_OVERHEAD;
                (self.chains.insert(prefix, newest, in_file, version.place.0), Links::default())
            }
        };
        self.versions.push(ListedVersion { stored: version, chain, links });
    }

    /// Adds a range tombstone, and detaches the keys in its range that this layer has attached to leases.
    pub(crate) fn push_range_tombstone(&mut self, tombstone: RangeTombstone) {
        let mut prefix = Vec::new();
        for (row_key, row) in &mut self.tables[Table::LeaseKeys as usize] {
            prefix.clear();
            key::put_prefix(&mut prefix, &row_key[size_of::<i64>()..]);
            if tombstone.covers(&prefix) {
                *row = None;
            }
        }
        self.bytes += tombstone.from.len() + tombstone.to.as_ref().map_or(0, Bytes::len) + VERSION_OVERHEAD;
        self.range_tombstones.push(tombstone);
    }

    pub(crate) fn range_tombstones(&self) -> &[RangeTombstone] {
        &self.range_tombstones
    }

    /// What this layer knows of a key at a place in history.
    pub(crate) fn lookup(&self, prefix: &[u8], place: ChangePosition) -> Lookup<'_> {
        let version = self.at(prefix, place);
        let written = version.map_or((0, 0), |version| version.place);
        if self.range_tombstones.iter().any(|tombstone| tombstone.first <= place && tombstone.hides(prefix, written)) {
            return Lookup::InDeletedRange;
        }
        version.map_or(Lookup::Unknown, Lookup::Version)
    }

    /// A layer with only these versions of this one, which assumes nothing about the state file.
    pub(crate) fn excerpt(&self, versions: &[ListedVersion]) -> Memtable {
        let mut excerpt = Memtable::default();
        for version in versions {
            excerpt.push(self.prefix(version), version.stored.clone(), 0, InFile::Unknown);
        }
        excerpt
    }

    /// All versions in this layer, in order.
    pub(crate) fn versions(&self) -> &[ListedVersion] {
        &self.versions
    }

    /// The number of versions that a checkpoint writes for this layer, including the deletions of its range tombstones.
    pub(crate) fn changes(&self) -> usize {
        let deleted: usize = self.range_tombstones().iter().map(|tombstone| tombstone.count as usize).sum();
        self.versions.len() + deleted
    }

    /// The versions from a place on.
    pub(crate) fn since(&self, place: ChangePosition) -> impl Iterator<Item = &ListedVersion> {
        let first = self.versions.partition_point(|version| version.stored.place < place);
        self.versions[first..].iter()
    }

    /// The prefix of the version's key.
    pub(crate) fn prefix(&self, version: &ListedVersion) -> &[u8] {
        &self.chains.list[version.chain as usize].prefix
    }

    /// The links of a version, as places. `first` has the links of the key's first version in this layer, which lead to
    /// older layers.
    pub(crate) fn links(&self, version: &ListedVersion, first: Links<ChangePosition>) -> Links<ChangePosition> {
        let place = |at: Option<u32>| at.map(|at| self.place(at));
        Links {
            previous: place(version.links.previous).or(first.previous),
            skip: place(version.links.skip).or(first.skip),
        }
    }

    /// The links of a key's first version here, and the end of the chain after its last one. `before` is the end of the
    /// chain before this layer, if the key had versions.
    pub(crate) fn tip(
        &self,
        chain: u32,
        before: Option<ChainTip<ChangePosition>>,
    ) -> (Links<ChangePosition>, ChainTip<ChangePosition>) {
        let ChainTip { newest, skip, steps } = self.chains.list[chain as usize].tip;
        let newest = self.place(newest);
        let (first, mut tip) = match before {
            Some(mut tip) => (tip.extend(newest), tip),
            None => (Links::default(), ChainTip::begin(newest)),
        };
        match skip {
            Some(skip) => tip = ChainTip { newest, skip: Some(self.place(skip)), steps },
            None => tip.steps += steps,
        }
        (first, tip)
    }

    /// What the state file had of the key before this layer.
    pub(crate) fn in_file(&self, chain: u32) -> InFile {
        self.chains.list[chain as usize].in_file
    }

    fn place(&self, at: u32) -> ChangePosition {
        self.versions[at as usize].stored.place
    }

    /// The version at exactly this place, if this layer has it.
    pub(crate) fn written_at(&self, place: ChangePosition) -> Option<&StoredVersion> {
        let at = self.versions.binary_search_by_key(&place, |version| version.stored.place).ok()?;
        Some(&self.versions[at].stored)
    }

    /// The log entries that wrote large values, in order. An entry with several of them is repeated.
    pub(crate) fn large_entries(&self) -> impl Iterator<Item = u64> {
        self.large.iter().map(|(index, _)| *index)
    }

    /// Versions with large values, in order, each with the index of its log entry.
    pub(crate) fn large(&self) -> impl Iterator<Item = (u64, &StoredVersion)> {
        self.large.iter().map(|(index, at)| (*index, &self.versions[*at].stored))
    }

    /// The newest version of a key at or before a place, if this layer has one.
    fn at(&self, prefix: &[u8], place: ChangePosition) -> Option<&StoredVersion> {
        let chain = self.chains.find(prefix)?;
        self.newest(&self.chains.list[chain as usize], place)
    }

    fn newest(&self, chain: &Chain, place: ChangePosition) -> Option<&StoredVersion> {
        let mut version = &self.versions[chain.tip.newest as usize];
        while version.stored.place > place {
            let skip = version.links.skip.map(|at| &self.versions[at as usize]);
            version = match skip.filter(|skip| skip.stored.place > place) {
                Some(skip) => skip,
                None => &self.versions[version.links.previous? as usize],
            };
        }
        Some(&version.stored)
    }

    /// The number of keys that have versions in this layer.
    pub(crate) fn keys(&self) -> usize {
        self.chains.list.len()
    }

    /// These keys, in order, each with the number of its chain and its newest version.
    pub(crate) fn newest_of_each(&self) -> impl Iterator<Item = (u32, &[u8], &StoredVersion)> {
        self.chains.range(&[], None).map(|(at, chain)| {
            let newest = &self.versions[chain.tip.newest as usize];
            (at, &chain.prefix[..], &newest.stored)
        })
    }

    /// The keys in a range of prefixes, in order, each with its newest version at or before a place. `expected` is a
    /// guess of how many will be used.
    ///
    /// Each version and each row is in another part of memory. Several are looked up together, because then the
    /// processor fetches them at the same time.
    pub(crate) fn visible(
        &self,
        from: &[u8],
        to: Option<&[u8]>,
        place: ChangePosition,
        expected: usize,
    ) -> impl Iterator<Item = (&[u8], &StoredVersion)> {
        let mut chains = self.chains.range(from, to).map(|(_, chain)| chain);
        let some = move || {
            let some: Vec<&Chain> = chains.by_ref().take(expected.min(SIDE_BY_SIDE)).collect();
            black_box(some.iter().fold(0, |sum, chain| sum ^ self.place(chain.tip.newest).0));
            let found = some.iter().filter_map(|chain| Some((&chain.prefix[..], self.newest(chain, place)?)));
            let found: Vec<(&[u8], &StoredVersion)> = found.collect();
            black_box(found.iter().fold(0, |sum, (_, version)| sum ^ version.row[0]));
            (!some.is_empty()).then_some(found)
        };
        std::iter::from_fn(some).flatten()
    }

    /// Writes a row, or marks it as removed.
    pub(crate) fn put(&mut self, table: Table, key: Box<[u8]>, value: Option<Bytes>) {
        self.bytes += key.len() + value.as_ref().map_or(0, Bytes::len) + ROW_OVERHEAD;
        let key_len = key.len();
        if let Some(old) = self.tables[table as usize].insert(key, value) {
            self.bytes -= key_len + old.as_ref().map_or(0, Bytes::len) + ROW_OVERHEAD;
        }
    }

    /// The row, or `None` within if it is marked as removed. `None` if this layer does not know the row.
    pub(crate) fn get(&self, table: Table, key: &[u8]) -> Option<&Option<Bytes>> {
        self.tables[table as usize].get(key)
    }

    /// The rows of a table.
    pub(crate) fn rows(&self, table: Table) -> &Rows {
        &self.tables[table as usize]
    }

    /// Rows from a key on, up to another one.
    pub(crate) fn range(
        &self,
        table: Table,
        from: &[u8],
        to: Option<&[u8]>,
    ) -> btree_map::Range<'_, Box<[u8]>, Option<Bytes>> {
        self.tables[table as usize].range::<[u8], _>(bounds(from, to))
    }

    /// Memory taken, approximately.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }
}

/// The versions of one key in this layer.
#[derive(Debug)]
struct Chain {
    prefix: Arc<[u8]>,
    /// Positions in the list.
    tip: ChainTip<u32>,
    in_file: InFile,
}

/// The keys of this layer. Most writes change a key that is here already, and each looks it up twice. A hash lookup
/// reads a few cache lines, while a sorted tree would compare a dozen keys.
#[derive(Debug, Default)]
struct Chains {
    list: Vec<Chain>,
    /// The position of a prefix's chain in the list. It is only used for lookups, so the order of the map has no
    /// effect.
    by_hash: HashMap<Arc<[u8]>, u32>,
    in_order: BTreeMap<Arc<[u8]>, u32>,
    /// A part of the list that is sorted, and is therefore in neither map. A deletion of millions of keys would spend
    /// most of its time on the maps. One run is enough, because such a layer is written out soon.
    run: Range<usize>,
    /// The revision that has added the last key, and how many keys it has added in order up to that one.
    ascending: (i64, usize),
}

impl Chains {
    /// Adds the chain of a key that has none yet.
    fn insert(&mut self, prefix: &[u8], newest: u32, in_file: InFile, revision: i64) -> u32 {
        let at = self.list.len();
        let follows = self.ascending.0 == revision && self.list.last().is_some_and(|last| *last.prefix < *prefix);
        self.ascending = (revision, if follows { self.ascending.1 + 1 } else { 1 });
        let (prefix, number): (Arc<[u8]>, _) = (prefix.into(), at as u32); // there are no more keys than versions
        if self.run.is_empty() && self.ascending.1 > RUN_AFTER {
            self.run = at..at + 1;
        } else if follows && self.run.end == at {
            self.run.end += 1;
        } else {
            self.by_hash.insert(Arc::clone(&prefix), number);
            self.in_order.insert(Arc::clone(&prefix), number);
        }
        self.list.push(Chain { prefix, tip: ChainTip::begin(newest), in_file });
        number
    }

    fn find(&self, prefix: &[u8]) -> Option<u32> {
        self.by_hash.get(prefix).copied().or_else(|| {
            let at = self.place_in_run(prefix);
            (at < self.run.end && *self.list[at].prefix == *prefix).then_some(at as u32)
        })
    }

    /// The position in the list of the run's first key that is not before a prefix.
    fn place_in_run(&self, prefix: &[u8]) -> usize {
        let run = &self.list[self.run.clone()];
        // While the run grows, every key that is looked up is after its end.
        if run.last().is_none_or(|last| *last.prefix < *prefix) {
            return self.run.end;
        }
        self.run.start + run.partition_point(|chain| *chain.prefix < *prefix)
    }

    fn range(&self, from: &[u8], to: Option<&[u8]>) -> impl Iterator<Item = (u32, &Chain)> {
        let mut mapped = self.in_order.range::<[u8], _>(bounds(from, to)).peekable();
        let mut run = self.place_in_run(from)..to.map_or(self.run.end, |to| self.place_in_run(to));
        std::iter::from_fn(move || {
            let at = match mapped.next_if(|(prefix, _)| run.is_empty() || **prefix < self.list[run.start].prefix) {
                Some((_, at)) => *at as usize,
                None => run.next()?,
            };
            Some((at as u32, &self.list[at]))
        })
    }
}

/// A range whose end is before its beginning is made empty, because the map would panic.
fn bounds<'a>(from: &'a [u8], to: Option<&'a [u8]>) -> (Bound<&'a [u8]>, Bound<&'a [u8]>) {
    (Bound::Included(from), to.map_or(Bound::Unbounded, |to| Bound::Excluded(to.max(from))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::place::STRIDE;
    use crate::rows::record;

    #[test]
    fn the_version_of_any_place_is_found() {
        let mut memtable = Memtable::default();
        let places: Vec<ChangePosition> = (1..40).map(|n| (n / 3 * 5, n as u32 % 3 * 2)).collect();
        for place in &places {
            memtable.push(b"k", StoredVersion::new(*place, record::tombstone()), 1, InFile::Unknown);
            memtable.push(
                b"other",
                StoredVersion::new((place.0, place.1 + 1), record::tombstone()),
                1,
                InFile::Unknown,
            );
        }
        for main in 0..80 {
            for place in [(main, 0), (main, 3), (main, u32::MAX)] {
                let expected = places.iter().rfind(|of| **of <= place);
                assert_eq!(memtable.at(b"k", place).map(|version| &version.place), expected, "{place:?}");
            }
        }
        assert_eq!((memtable.at(b"none", (99, 0)).is_none(), memtable.keys()), (true, 2));
    }

    #[test]
    fn keys_that_one_revision_adds_in_order_need_no_map() {
        let mut memtable = Memtable::default();
        let keys = [(1, 51), (1, 5)].into_iter().chain((1..50).map(|n| (2, 2 * n))).chain([(2, 7), (3, 200), (3, 40)]);
        let mut expected = BTreeMap::new();
        for (sub, (main, key)) in (0..).zip(keys) {
            memtable.push(&[key], StoredVersion::new((main, sub), record::tombstone()), 1, InFile::Unknown);
            expected.insert(key, (main, sub));
        }
        assert_eq!(memtable.chains.by_hash.len(), 4 + RUN_AFTER);
        let latest = (i64::MAX, 0);
        for from in 0..=201 {
            assert_eq!(memtable.at(&[from], latest).map(|version| &version.place), expected.get(&from));
            let found = memtable
                .visible(&[from], Some(&[from + 9]), latest, 3)
                .map(|(key, at)| (key[0], at.place))
                .collect::<Vec<_>>();
            assert!(found.into_iter().eq(expected.range(from..from + 9).map(|(key, place)| (*key, *place))), "{from}");
        }
    }

    #[test]
    fn what_is_replaced_does_not_count() {
        let mut memtable = Memtable::default();
        let mut bytes = |length: Option<usize>| {
            memtable.put(Table::Leases, [7; 8].into(), length.map(|length| vec![0; length].into()));
            memtable.bytes()
        };
        let (short, long, removed) = (bytes(Some(10)), bytes(Some(500)), bytes(None));
        assert_eq!((long - short, short - removed, bytes(Some(10))), (490, 10, short));
        let mut push = |main| {
            let before = memtable.bytes();
            memtable.push(&[7; 900], StoredVersion::new((main, 0), record::tombstone()), 1, InFile::Unknown);
            memtable.bytes() - before
        };
        assert_eq!(push(2) - push(3), 900 + KEY_OVERHEAD, "the key counts once");
    }

    /// A key that is written now and then has one or a few versions in each of many layers.
    #[test]
    fn links_continue_from_layer_to_layer() {
        for in_each in [1, 2, 7, 30] {
            let (mut before, mut links) = (None, BTreeMap::new());
            let mut revisions = 1..=300;
            while !revisions.is_empty() {
                let mut memtable = Memtable::default();
                for main in revisions.by_ref().take(in_each) {
                    memtable.push(b"k", StoredVersion::new((main, 0), record::tombstone()), 1, InFile::Unknown);
                }
                let (first, tip) = memtable.tip(0, before);
                links.extend(memtable.versions().iter().map(|at| (at.stored.place, memtable.links(at, first))));
                before = Some(tip);
            }
            for place in (1..=300).map(|main| (main, 0)) {
                let (mut at, mut steps) = ((300, 0), 0);
                while at > place {
                    let Links { previous, skip } = links[&at];
                    at = skip.filter(|skip| *skip >= place).or(previous).unwrap();
                    steps += 1;
                }
                assert_eq!(at, place);
                assert!(steps <= 300 / STRIDE + 2 * STRIDE, "{steps} steps with {in_each} versions in each layer");
            }
        }
    }
}

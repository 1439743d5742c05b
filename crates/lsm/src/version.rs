//! The tree at one moment.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;

use crate::error::Error;
use crate::filter;
use crate::merge::Scan;
use crate::partition::Partition;
use crate::span::Span;
use crate::table::{Damage, Mode, Shared, Table, TableFile};

/// A shorter value that is read alone is copied out of its block.
const SHARED_VALUE_BYTES: usize = 4 << 10;

/// How a read gets its blocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Through the block cache.
    Cached,
    /// Without adding them to the block cache.
    Once,
    /// Through the block cache and the operating system's page cache. The read never waits for the disk, and fails with
    /// [`Error::WouldBlock`] instead.
    MemoryOnly,
}

impl Access {
    fn mode(self) -> Mode {
        match self {
            Access::Cached => Mode::Cached,
            Access::Once => Mode::Once,
            Access::MemoryOnly => Mode::MemoryOnly,
        }
    }
}

/// The tree at one moment. Its files keep their space on the disk for as long as it exists.
pub struct Version {
    /// In order. The first begins with the empty key.
    pub(crate) partitions: Vec<Partition>,
    /// The files by their numbers, each with the bytes that its tables use.
    pub(crate) files: BTreeMap<u64, (Arc<TableFile>, u64)>,
    totals: Totals,
    shared: Arc<Shared>,
}

/// The size of a [`Version`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// Bytes of the files.
    pub disk_bytes: u64,
    /// About how many bytes of keys and values can be read.
    pub live_bytes: u64,
    /// About how many bytes of keys and values are replaced, deleted or discarded, but still in the files.
    pub garbage_bytes: u64,
    /// Number of files.
    pub files: u64,
    /// The most tables that one partition has.
    pub height: u64,
}

impl Version {
    pub(crate) fn new(partitions: Vec<Partition>, shared: Arc<Shared>) -> Version {
        assert!(partitions[0].start.is_empty(), "every key has a partition");
        assert!(partitions.is_sorted_by(|a, b| a.start < b.start), "partitions are in order");
        let (mut files, mut totals) = (BTreeMap::new(), Totals::default());
        for (place, partition) in partitions.iter().enumerate() {
            for table in &partition.tables {
                let is_before_next = partitions.get(place + 1).is_none_or(|next| table.info.last < next.start);
                assert!(partition.start <= table.info.first && is_before_next, "a table lies within its partition");
                files.entry(table.file.number).or_insert_with(|| (Arc::clone(&table.file), 0)).1 += table.disk_bytes();
            }
            totals.live_bytes += partition.live_bytes();
            totals.garbage_bytes += partition.garbage_bytes();
            totals.height = totals.height.max(partition.tables.len() as u64);
        }
        totals.disk_bytes = files.values().map(|(file, _)| file.bytes.load(Relaxed)).sum();
        totals.files = files.len() as u64;
        Version { partitions, files, totals, shared }
    }

    pub(crate) fn tables(&self) -> impl Iterator<Item = &Arc<Table>> {
        self.partitions.iter().flat_map(|partition| &partition.tables)
    }

    /// The value of a key.
    ///
    /// # Errors
    /// If a block on the way to it is damaged.
    pub fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Error> {
        self.get_with(key, Access::Cached)
    }

    /// Like [`Version::get`], with a choice of how blocks are read.
    ///
    /// # Errors
    /// If a block on the way to the key is damaged, or `access` does not allow reading it.
    pub fn get_with(&self, key: &[u8], access: Access) -> Result<Option<Bytes>, Error> {
        let partition = &self.partitions[place_of(&self.partitions, key)];
        Ok(partition.find(key, access.mode())?.and_then(|row| row.owned_value(SHARED_VALUE_BYTES)))
    }

    /// Lets the disk fetch what a [`get`](Version::get) of a key will need, or with `is_scan` the beginning of a scan from it.
    pub fn prefetch(&self, key: &[u8], is_scan: bool) {
        let (tables, hash) = (&self.partitions[place_of(&self.partitions, key)].tables, filter::hash(key));
        let needed = tables.iter().filter(|table| is_scan || table.may_have(key, hash, Mode::Cached));
        for table in needed.take(if is_scan { tables.len() } else { 1 }) {
            table.prefetch(key);
        }
    }

    /// The rows of a span, in ascending or descending order. Unless `fills_cache`, their blocks are not kept.
    #[must_use]
    pub fn scan(&self, span: Span, reverse: bool, fills_cache: bool) -> Scan<'_> {
        self.scan_with(span, reverse, if fills_cache { Access::Cached } else { Access::Once })
    }

    /// Like [`Version::scan`], with a choice of how blocks are read.
    #[must_use]
    pub fn scan_with(&self, span: Span, reverse: bool, access: Access) -> Scan<'_> {
        let partitions = &self.partitions[places_of(&self.partitions, &span)];
        Scan::new(partitions, span, reverse, access.mode())
    }

    /// Its size.
    #[must_use]
    pub fn totals(&self) -> Totals {
        self.totals
    }

    /// Bytes in the cache, which all versions share.
    #[must_use]
    pub fn cached_bytes(&self) -> u64 {
        self.shared.cached_bytes()
    }

    /// How often damage was found since the tree was opened, in any version, and also if no row was lost.
    #[must_use]
    pub fn findings(&self) -> u64 {
        self.shared.findings.load(Relaxed)
    }

    /// The blocks that are known to be damaged.
    #[must_use]
    pub fn damage(&self) -> Vec<Damage> {
        if self.findings() == 0 {
            return Vec::new();
        }
        self.tables().flat_map(|table| table.damage().values().cloned().collect::<Vec<_>>()).collect()
    }

    /// Lets merges drop a damaged block. Older values of its keys may then come back, so the user must already have made
    /// durable that nobody reads the rows that these keys have now.
    pub fn abandon(&self, lost: &Damage) {
        for table in self.partitions[places_of(&self.partitions, &lost.span)].iter().flat_map(|it| &it.tables) {
            table.damage().values_mut().filter(|known| *known == lost).for_each(|known| known.is_abandoned = true);
        }
    }
}

/// The partition of a key.
pub(crate) fn place_of(partitions: &[Partition], key: &[u8]) -> usize {
    partitions.partition_point(|partition| partition.start <= key) - 1
}

/// The partitions of a span.
pub(crate) fn places_of(partitions: &[Partition], span: &Span) -> std::ops::Range<usize> {
    let first = place_of(partitions, &span.start);
    first..first + partitions[first..].partition_point(|partition| partition.start < span.end[..])
}

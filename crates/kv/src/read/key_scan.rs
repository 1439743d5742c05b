//! Scans the keys that exist at a revision, in order, each with its version. Ranges and counts use this.
//!
//! Each layer returns the newest version that it has of a key, at or below the revision. A newer layer has only newer
//! versions, so the newest layer that has the key decides.

use crate::error::KvError;
use crate::file::base::Base;
use crate::memory::memtable::Memtable;
use crate::memory::range_tombstone::RangeTombstone;
use crate::pause::pause;
use crate::read::versions;
use crate::read::view::View;
use crate::rows::record::{Head, Version};
use crate::table::Table;

/// The highest number of keys taken from a layer at a time. This limits how long a table in memory is locked.
const PAGE_KEYS_MAX: usize = if cfg!(test) { 5 } else { 512 };
/// A page ends after this many bytes of keys and values. This limits the memory of a scan, however large the values
/// are.
const PAGE_BYTES_MAX: usize = if cfg!(test) { 40 } else { 64 * 1024 };

/// The scan. It keeps the layers with which it began, so it can be continued later.
#[derive(Debug)]
pub(crate) struct KeyScan {
    view: View,
    to: Option<Vec<u8>>,
    at: i64,
    values: bool,
    /// True if keys whose version is a deletion are returned, too.
    deleted: bool,
    /// The range tombstones up to `at` that overlap the scan.
    tombstones: Vec<RangeTombstone>,
    page_keys: usize,
    layers: [LayerPage; 3],
}

/// The page of a layer: the prefixes of its keys in one buffer, and where the next page starts.
#[derive(Debug, Default)]
struct LayerPage {
    prefixes: Vec<u8>,
    items: Vec<Item>,
    /// Bytes of the keys and values in the page.
    bytes: usize,
    position: usize,
    next: Option<Vec<u8>>,
}

#[derive(Debug)]
struct Item {
    start: usize,
    end: usize,
    version: Version,
}

impl KeyScan {
    /// Scans the prefixes from `from` up to but without `to`, at revision `at`. `expected` is a guess of how many keys
    /// will be used. Without `values`, the versions have no values.
    pub(crate) fn new(
        view: &View,
        from: &[u8],
        to: Option<Vec<u8>>,
        at: i64,
        expected: usize,
        values: bool,
    ) -> KeyScan {
        let layer_page = || LayerPage { next: Some(from.to_vec()), ..LayerPage::default() };
        let mut layers = [layer_page(), layer_page(), layer_page()];
        if view.frozen.is_none() {
            layers[1].next = None;
        }
        KeyScan {
            view: view.clone(),
            tombstones: view.range_tombstones(|range| range.revision() <= at && range.overlaps(from, to.as_deref())),
            to,
            at,
            values,
            deleted: false,
            page_keys: expected.clamp(4, PAGE_KEYS_MAX),
            layers,
        }
    }

    /// The same scan, which also returns keys that are deleted, unless a range tombstone hides them.
    pub(crate) fn with_deleted(self) -> KeyScan {
        KeyScan { deleted: true, ..self }
    }

    /// Reads no values from now on. Keys that were read ahead still have theirs.
    pub(crate) fn leave_out_values(&mut self) {
        self.values = false;
    }

    /// The prefix and the version of the next key. The scan has no more use for the version, so its value may be taken.
    pub(crate) fn next(&mut self) -> Result<Option<(&[u8], &mut Version)>, KvError> {
        let chosen = loop {
            for layer in 0..self.layers.len() {
                // A page that begins in a deleted range is empty.
                while self.layers[layer].is_spent() && self.layers[layer].next.is_some() {
                    self.refill(layer)?;
                }
            }
            let Some(chosen) = self.newest_of_smallest() else { return Ok(None) };
            let (prefix, version) = self.layers[chosen].taken();
            let is_hidden = self.tombstones.iter().any(|range| range.hides(prefix, version.place()));
            if !is_hidden && (self.deleted || !version.tombstone) {
                break chosen;
            }
        };
        Ok(Some(self.layers[chosen].taken()))
    }

    /// Moves past the smallest prefix in all layers. Returns the layer that has its newest version.
    fn newest_of_smallest(&mut self) -> Option<usize> {
        let mut chosen = None;
        for layer in 0..self.layers.len() {
            let Some(prefix) = self.layers[layer].head() else { continue };
            let smaller = chosen.is_none_or(|chosen: usize| self.layers[chosen].head().is_some_and(|c| prefix < c));
            if smaller {
                chosen = Some(layer);
            }
        }
        let chosen = chosen?;
        let (before, rest) = self.layers.split_at_mut(chosen + 1);
        let layer_page = &mut before[chosen];
        let prefix = layer_page.head();
        for other in rest {
            if other.head().is_some() && other.head() == prefix {
                other.position += 1;
            }
        }
        layer_page.position += 1;
        Some(chosen)
    }

    fn refill(&mut self, layer: usize) -> Result<(), KvError> {
        let layer_page = &mut self.layers[layer];
        let Some(from) = layer_page.next.take() else { return Ok(()) };
        pause();
        layer_page.clear();
        let page = PageRequest { from, to: self.to.as_deref(), at: self.at, keys: self.page_keys, values: self.values };
        let base = &self.view.base;
        match (layer, &self.view.frozen) {
            (0, _) => layer_page.fill_from_memory(&self.view.active.read(), base, &page)?,
            (1, Some(frozen)) => layer_page.fill_from_memory(&frozen.read(), base, &page)?,
            _ => layer_page.fill_from_base(base, &page, &self.tombstones)?,
        }
        self.page_keys = (self.page_keys * 2).min(PAGE_KEYS_MAX);
        Ok(())
    }
}

/// What is to be read from a layer.
struct PageRequest<'a> {
    from: Vec<u8>,
    to: Option<&'a [u8]>,
    at: i64,
    keys: usize,
    values: bool,
}

impl LayerPage {
    fn is_spent(&self) -> bool {
        self.position == self.items.len()
    }

    fn head(&self) -> Option<&[u8]> {
        self.items.get(self.position).map(|item| &self.prefixes[item.start..item.end])
    }

    /// The last item that was returned.
    fn taken(&mut self) -> (&[u8], &mut Version) {
        let item = &mut self.items[self.position - 1];
        (&self.prefixes[item.start..item.end], &mut item.version)
    }

    fn clear(&mut self) {
        self.prefixes.clear();
        self.items.clear();
        self.bytes = 0;
        self.position = 0;
    }

    fn is_full(&self, page: &PageRequest<'_>) -> bool {
        self.items.len() == page.keys || self.bytes >= PAGE_BYTES_MAX
    }

    fn push(&mut self, page: &PageRequest<'_>, prefix: &[u8], version: Version) {
        let start = self.prefixes.len();
        if self.items.capacity() == 0 {
            // Neighbouring keys have similar lengths. Growing step by step would copy the page several times.
            self.items.reserve(page.keys);
            self.prefixes.reserve((page.keys * prefix.len()).min(PAGE_BYTES_MAX));
        }
        self.prefixes.extend_from_slice(prefix);
        self.bytes += prefix.len() + version.value.len();
        self.items.push(Item { start, end: self.prefixes.len(), version });
    }

    fn fill_from_memory(&mut self, memtable: &Memtable, base: &Base, page: &PageRequest<'_>) -> Result<(), KvError> {
        for (prefix, version) in memtable.visible(&page.from, page.to, (page.at, u32::MAX), page.keys + 1) {
            if self.is_full(page) {
                self.next = Some(prefix.to_vec());
                break;
            }
            self.push(page, prefix, versions::open(base, version, page.values)?);
        }
        Ok(())
    }

    fn fill_from_base(
        &mut self,
        base: &Base,
        page: &PageRequest<'_>,
        tombstones: &[RangeTombstone],
    ) -> Result<(), KvError> {
        base.visit(Table::Keys, &page.from, page.to, |prefix, head| {
            // Every range tombstone is newer than the whole base, so its range can be skipped.
            if let Some(deleted) = tombstones.iter().find(|range| range.covers(prefix)) {
                self.next = deleted.to.as_deref().map(<[u8]>::to_vec);
                return Ok(false);
            }
            if self.is_full(page) {
                self.next = Some(prefix.to_vec());
                return Ok(false);
            }
            match versions::from_head(base, Head::decode(head)?, (page.at, u32::MAX), page.values)? {
                Some(version) => self.push(page, prefix, version),
                None => pause(), // keys that were created later never fill the page
            }
            Ok(true)
        })
    }
}

/// The number of keys between two prefixes at a revision, counted one by one.
pub(crate) fn count(view: &View, from: &[u8], to: Option<Vec<u8>>, at: i64) -> Result<i64, KvError> {
    let mut scan = KeyScan::new(view, from, to, at, 128, false);
    let mut count = 0;
    while scan.next()?.is_some() {
        count += 1;
    }
    Ok(count)
}

//! A table: data blocks, a tree of index blocks above them, and perhaps a filter. Small tables share a file.

use std::collections::BTreeMap;
use std::hash::{BuildHasherDefault, DefaultHasher};
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use quick_cache::sync::{Cache, DefaultLifecycle};
use serde::{Deserialize, Serialize};

use crate::block::{self, Block, Handle};
use crate::bug::{self, planted};
use crate::error::Error;
use crate::filter::Filter;
use crate::span::Span;

/// What a block in the cache costs in addition to its content.
const CACHE_OVERHEAD: u64 = 160;
const CACHE_SHARDS: usize = 32;

/// The file and the position of a block.
type BlockId = (u64, u64);

#[derive(Clone)]
struct ByBytes;

impl quick_cache::Weighter<BlockId, Bytes> for ByBytes {
    fn weight(&self, _: &BlockId, content: &Bytes) -> u64 {
        // The allocator rounds sizes up, by an eighth on average.
        content.len() as u64 / 8 * 9 + CACHE_OVERHEAD
    }
}

/// What all tables of a tree share.
pub struct Shared {
    /// Its hasher has no random key, so that a simulated run reads the same blocks each time.
    cache: Cache<BlockId, Bytes, ByBytes, BuildHasherDefault<DefaultHasher>>,
    /// Number of damaged blocks that were found since the tree was opened.
    pub findings: AtomicU64,
}

impl Shared {
    pub fn new(cache_bytes: u64, block_bytes: usize) -> Shared {
        let mut options = quick_cache::OptionsBuilder::new();
        options.shards(CACHE_SHARDS).weight_capacity(cache_bytes);
        let options = options.estimated_items_capacity((cache_bytes / block_bytes as u64) as usize).build();
        let options = options.expect("both capacities are set");
        let cache = Cache::with_options(options, ByBytes, BuildHasherDefault::new(), DefaultLifecycle::default());
        Shared { cache, findings: AtomicU64::new(0) }
    }

    pub fn cached_bytes(&self) -> u64 {
        self.cache.weight()
    }
}

/// A file with tables. It stays open, so a reader can go on after its name was removed.
pub struct TableFile {
    pub number: u64,
    /// Random, so that a file of another tree, or from another start, does not pass for this one.
    pub salt: u64,
    pub path: PathBuf,
    /// `None` if it was missing when the tree was opened.
    pub file: Option<Arc<dyn kontiki_world::File>>,
    /// Its length. It grows only before the first version has the file.
    pub bytes: AtomicU64,
    pub shared: Arc<Shared>,
}

impl TableFile {
    /// The start of the checksum of a block at this position.
    pub fn seed(&self, position: u64) -> u32 {
        crc32c::crc32c([self.salt, self.number, position].map(u64::to_le_bytes).as_flattened())
    }
}

/// What the manifest says about a table.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct TableInfo {
    pub file: u64,
    /// Where it begins in that file.
    pub offset: u64,
    pub bytes: u64,
    /// True if a second copy follows it.
    pub is_mirrored: bool,
    pub root: Handle,
    /// Number of index blocks on the way to a row.
    pub height: u8,
    pub filter: Option<Filter>,
    pub first: Bytes,
    pub last: Bytes,
    /// Bytes of all keys and values.
    pub row_bytes: u64,
    pub deletions: u64,
    /// Bytes of their keys.
    pub deletion_bytes: u64,
    /// About how many bytes of rows in older tables it replaces or deletes.
    pub hidden_bytes: u64,
}

/// Rows that cannot be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// All lost rows are within these keys.
    pub span: Span,
    /// The file.
    pub path: PathBuf,
    /// Where the block begins in that file.
    pub offset: u64,
    /// What is wrong.
    pub what: String,
    /// True if nobody needs these rows, so that the next merge drops them.
    pub is_abandoned: bool,
}

/// How blocks are read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// Through the cache.
    Cached,
    /// Once, so they do not take the place of others in the cache.
    Once,
    /// Like `Once`, and abandoned blocks count as empty.
    Merge,
    /// From the disk, in all copies. Damaged blocks are noted, and count as empty.
    Verify,
}

pub struct Table {
    pub info: TableInfo,
    pub file: Arc<TableFile>,
    /// By the positions of the blocks in the table.
    damage: Mutex<BTreeMap<u64, Damage>>,
    /// True if a filter or one of two copies is damaged, or if the open file has lost its name. No row is lost, and writing the
    /// table again cures it.
    pub is_worn: AtomicBool,
}

impl Table {
    pub fn new(info: TableInfo, file: Arc<TableFile>) -> Table {
        Table { info, file, damage: Mutex::default(), is_worn: AtomicBool::new(false) }
    }

    pub fn damage(&self) -> MutexGuard<'_, BTreeMap<u64, Damage>> {
        self.damage.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// True if a merge cannot read it.
    pub fn has_needed_damage(&self) -> bool {
        !planted(bug::DAMAGE_MERGED_AWAY) && self.damage().values().any(|damage| !damage.is_abandoned)
    }

    pub fn disk_bytes(&self) -> u64 {
        self.info.bytes << u8::from(self.info.is_mirrored)
    }

    pub fn span(&self) -> Span {
        Span::inclusive(&self.info.first, &self.info.last)
    }

    pub fn overlaps(&self, span: &Span) -> bool {
        span.start[..] <= self.info.last && self.info.first < span.end[..] && span.start < span.end
    }

    /// False if the key with this hash is certainly not in the table.
    pub fn may_have(&self, key: &[u8], hash: u32) -> bool {
        let passes = |filter: Filter| {
            self.page(filter.page_of(hash), Mode::Cached).is_none_or(|page| filter.passes(&page, hash))
        };
        self.info.first <= key && key <= self.info.last && self.info.filter.is_none_or(passes)
    }

    /// A page of the filter, unless it is damaged.
    pub fn page(&self, handle: Handle, mode: Mode) -> Option<Bytes> {
        self.content(handle, mode).inspect_err(|_| self.note_wear()).ok()
    }

    /// A block of rows or of the index. `span` gives the keys that it is responsible for.
    pub fn block(&self, handle: Handle, mode: Mode, span: impl FnOnce() -> Span) -> Result<Block, Error> {
        let what = match self.content(handle, mode) {
            Ok(content) => {
                if mode == Mode::Verify {
                    self.damage().remove(&handle.offset); // the disk or its cable has recovered
                }
                return Ok(Block::new(content));
            }
            Err(error) => error.to_string(),
        };
        let (path, offset, mut known) = (self.file.path.clone(), self.info.offset + handle.offset, self.damage());
        let damage = known.entry(handle.offset).or_insert_with(|| {
            self.file.shared.findings.fetch_add(1, Relaxed);
            Damage { span: span(), path: path.clone(), offset, what: what.clone(), is_abandoned: false }
        });
        match mode {
            Mode::Verify => Ok(Block::default()),
            Mode::Merge if damage.is_abandoned || planted(bug::DAMAGE_MERGED_AWAY) => Ok(Block::default()),
            Mode::Cached | Mode::Once | Mode::Merge => {
                Err(Error::Damaged { path, what: format!("at byte {offset}, {what}") })
            }
        }
    }

    /// Lets the disk fetch some bytes of the table, unless the block that is needed first is in the cache.
    pub fn read_ahead(&self, first: Handle, bytes: Range<u64>) {
        if let Some(file) = &self.file.file
            && !self.file.shared.cache.contains_key(&self.id_of(first))
        {
            file.read_ahead(self.info.offset + bytes.start, bytes.end.min(self.info.bytes) - bytes.start);
        }
    }

    /// Lets the disk fetch the block in which the rows from a key on begin. Only the index is waited for.
    pub fn prefetch(&self, key: &[u8]) -> Option<()> {
        let mut handle = self.info.root;
        for _ in 0..self.info.height {
            let index = Block::new(self.content(handle, Mode::Cached).ok()?);
            let row = Some(index.rows_before(key)).filter(|row| *row < index.rows())?;
            handle = Handle::decode(&index.bytes[index.row(row).value?]);
        }
        self.read_ahead(handle, handle.offset..handle.offset + u64::from(handle.len));
        Some(())
    }

    fn id_of(&self, handle: Handle) -> BlockId {
        (self.file.number, self.info.offset + handle.offset)
    }

    pub fn note_wear(&self) {
        if !self.is_worn.swap(true, Relaxed) {
            self.file.shared.findings.fetch_add(1, Relaxed);
        }
    }

    fn content(&self, handle: Handle, mode: Mode) -> io::Result<Bytes> {
        let (cache, id) = (&self.file.shared.cache, self.id_of(handle));
        // A merge may take a block from the cache: if it has been damaged on the disk since, that even saves its rows.
        let cached = match mode {
            Mode::Cached => cache.get(&id),
            Mode::Once | Mode::Merge => cache.peek(&id),
            Mode::Verify => None,
        };
        if let Some(content) = cached {
            return Ok(content);
        }
        let mut content = self.read(handle, 0);
        if self.info.is_mirrored && (content.is_err() || mode == Mode::Verify) {
            let mirror = self.read(handle, self.info.bytes);
            if content.is_ok() != mirror.is_ok() {
                self.note_wear();
            }
            content = content.or(mirror);
        }
        let content = content?;
        if mode == Mode::Cached {
            cache.insert(id, content.clone());
        }
        Ok(content)
    }

    /// Reads the copy of a block that is `shift` bytes after the first one.
    fn read(&self, handle: Handle, shift: u64) -> io::Result<Bytes> {
        let file = self.file.file.as_ref().ok_or_else(|| io::Error::other("the file is missing"))?;
        let position = self.info.offset + handle.offset;
        let attempt = || {
            let mut stored = vec![0; handle.len as usize];
            file.read_exact_at(&mut stored, position + shift)?;
            block::unseal(stored, self.file.seed(position)).ok_or_else(|| io::Error::other("a block fails its check"))
        };
        // One wrong read is not yet damage.
        attempt().or_else(|_| attempt())
    }
}

//! A table: data blocks, a tree of index blocks above them, and perhaps a filter. Small tables share a file.

use std::collections::BTreeMap;
use std::hash::{BuildHasherDefault, Hasher};
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use bytes::Bytes;
use kontiki_sync::{Mutex, MutexGuard};
use quick_cache::sync::{Cache, DefaultLifecycle};
use serde::{Deserialize, Serialize};

use crate::block::{self, Block, Handle, TRAILER_BYTES};
use crate::bug::{self, planted};
use crate::error::Error;
use crate::filter::Filter;
use crate::span::Span;

/// What a block in the cache costs in addition to its content.
const CACHE_OVERHEAD: u64 = 160;
const CACHE_SHARDS: usize = 32;
/// Before memory is allocated for a longer block, the length of its file is checked.
const LARGE_BLOCK_BYTES: u32 = 1 << 20;

/// The file and the position of a block.
type BlockId = (u64, u64);

/// What a block holds. A block is validated for its kind once, when it is read from the disk.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Rows,
    Index,
    FilterPage,
}

/// Block IDs are not chosen by clients, so one multiplication for each number is enough.
#[derive(Default)]
struct BlockIdHasher(u64);

impl Hasher for BlockIdHasher {
    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.write_u64(u64::from(*byte));
        }
    }

    fn write_u64(&mut self, number: u64) {
        let product = u128::from(self.0 ^ number) * 0x9e37_79b9_7f4a_7c15;
        self.0 = product as u64 ^ (product >> 64) as u64;
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

#[derive(Clone)]
struct ByBytes;

impl quick_cache::Weighter<BlockId, (Kind, Bytes)> for ByBytes {
    fn weight(&self, _: &BlockId, (_, content): &(Kind, Bytes)) -> u64 {
        // The allocator rounds sizes up, by an eighth on average.
        content.len() as u64 / 8 * 9 + CACHE_OVERHEAD
    }
}

/// What all tables of a tree share.
pub struct Shared {
    /// Its hasher has no random key, so that a simulated run reads the same blocks each time.
    cache: Cache<BlockId, (Kind, Bytes), ByBytes, BuildHasherDefault<BlockIdHasher>>,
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
    /// Like `Cached`, but a block that is not in the page cache either is an [`Error::WouldBlock`]. So is a corrupt block,
    /// which is left for a blocking read to diagnose.
    MemoryOnly,
    /// Once, so they do not take the place of others in the cache.
    Once,
    /// Like `Once`, and abandoned blocks count as empty.
    Merge,
    /// From the disk, in all copies. Damaged blocks are noted, and count as empty.
    Verify,
}

/// Where the index of a table expects a block.
#[derive(Clone, Copy)]
pub struct Slot<'k> {
    /// The number of index blocks above the block.
    pub depth: usize,
    /// The last key before the block. `None` at the beginning of the table.
    pub key_before: Option<&'k [u8]>,
    /// The last key in the block.
    pub last_key: &'k [u8],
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
        self.damage.lock()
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
    pub fn may_have(&self, key: &[u8], hash: u32, mode: Mode) -> bool {
        // Filters are worth caching even if the rows are read only once.
        let mode = if mode == Mode::MemoryOnly { mode } else { Mode::Cached };
        let passes =
            |filter: Filter| self.page(filter.page_of(hash), mode).is_none_or(|page| filter.passes(&page, hash));
        self.info.first <= key && key <= self.info.last && self.info.filter.is_none_or(passes)
    }

    /// A page of the filter, unless it cannot be read.
    pub fn page(&self, handle: Handle, mode: Mode) -> Option<Bytes> {
        let page = self.content(handle, Kind::FilterPage, mode).ok();
        if page.is_none() && mode != Mode::MemoryOnly {
            self.note_wear();
        }
        page
    }

    /// A block of rows or of the index.
    pub fn block(&self, handle: Handle, mode: Mode, slot: Slot<'_>) -> Result<Block, Error> {
        let kind = if slot.depth < usize::from(self.info.height) { Kind::Index } else { Kind::Rows };
        let what = match self.content(handle, kind, mode).map(Block::new) {
            Ok(block) if !self.fits(&block, slot) => "the keys in a block do not match the index".to_owned(),
            Ok(block) => {
                if mode == Mode::Verify {
                    self.damage().remove(&handle.offset); // the disk or its cable has recovered
                }
                return Ok(block);
            }
            Err(_) if mode == Mode::MemoryOnly => return Err(Error::WouldBlock),
            Err(error) => error.to_string(),
        };
        let (path, offset, mut known) = (self.file.path.clone(), self.info.offset + handle.offset, self.damage());
        let damage = known.entry(handle.offset).or_insert_with(|| {
            self.file.shared.findings.fetch_add(1, Relaxed);
            let span = Span::inclusive(slot.key_before.unwrap_or(&self.info.first), slot.last_key);
            Damage { span, path: path.clone(), offset, what: what.clone(), is_abandoned: false }
        });
        match mode {
            Mode::Verify => Ok(Block::default()),
            Mode::Merge if damage.is_abandoned || planted(bug::DAMAGE_MERGED_AWAY) => Ok(Block::default()),
            Mode::Cached | Mode::MemoryOnly | Mode::Once | Mode::Merge => {
                Err(Error::Damaged { path, what: format!("{what} (byte offset {offset})") })
            }
        }
    }

    /// True if a block has only the keys of its slot. Keys ascend within each block, so they then ascend in the whole table.
    fn fits(&self, block: &Block, slot: Slot<'_>) -> bool {
        let first = block.key(0);
        let begins_in_order = slot.key_before.map_or(*self.info.first <= *first, |before| before < first);
        begins_in_order && block.key(block.rows() - 1) == slot.last_key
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
            let index = Block::new(self.content(handle, Kind::Index, Mode::Cached).ok()?);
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

    fn content(&self, handle: Handle, kind: Kind, mode: Mode) -> io::Result<Bytes> {
        let (cache, id) = (&self.file.shared.cache, self.id_of(handle));
        // A merge may take a block from the cache: if it has been damaged on the disk since, that even saves its rows.
        let cached = match mode {
            Mode::Cached | Mode::MemoryOnly => cache.get(&id),
            Mode::Once | Mode::Merge => cache.peek(&id),
            Mode::Verify => None,
        };
        if let Some((_, content)) = cached.filter(|(cached_kind, _)| *cached_kind == kind) {
            return Ok(content);
        }
        if mode == Mode::MemoryOnly {
            let content = self.read_from_page_cache(handle, kind).ok_or(io::ErrorKind::WouldBlock)?;
            cache.insert(id, (kind, content.clone()));
            return Ok(content);
        }
        let mut content = self.read(handle, kind, 0);
        if self.info.is_mirrored && (content.is_err() || mode == Mode::Verify) {
            let mirror = self.read(handle, kind, self.info.bytes);
            if content.is_ok() != mirror.is_ok() {
                self.note_wear();
            }
            content = content.or(mirror);
        }
        let content = content?;
        if mode == Mode::Cached {
            cache.insert(id, (kind, content.clone()));
        }
        Ok(content)
    }

    /// Reads the copy of a block that is `shift` bytes after the first one.
    fn read(&self, handle: Handle, kind: Kind, shift: u64) -> io::Result<Bytes> {
        let file = self.file.file.as_ref().ok_or_else(|| io::Error::other("the file is missing"))?;
        let position = self.info.offset + handle.offset;
        if handle.len > LARGE_BLOCK_BYTES && position + shift + u64::from(handle.len) > file.len()? {
            return Err(io::Error::other("a block extends past the end of the file"));
        }
        let attempt = || {
            let mut stored = vec![0; handle.len as usize];
            file.read_exact_at(&mut stored, position + shift)?;
            block::unseal(stored, self.file.seed(position))
                .ok_or_else(|| io::Error::other("a block fails its checksum"))
        };
        // One wrong read is not yet damage.
        let content = attempt().or_else(|_| attempt())?;
        if self.is_valid(&content, handle, kind) { Ok(content) } else { Err(io::Error::other("a block is malformed")) }
    }

    fn read_from_page_cache(&self, handle: Handle, kind: Kind) -> Option<Bytes> {
        let file = self.file.file.as_ref().filter(|_| handle.len <= LARGE_BLOCK_BYTES)?;
        let position = self.info.offset + handle.offset;
        let mut stored = vec![0; handle.len as usize];
        if !file.read_cached_at(&mut stored, position) {
            return None;
        }
        block::unseal(stored, self.file.seed(position)).filter(|content| self.is_valid(content, handle, kind))
    }

    /// A correct checksum does not prove that a correct program has written the block.
    fn is_valid(&self, content: &[u8], handle: Handle, kind: Kind) -> bool {
        match kind {
            Kind::Rows => block::has_valid_rows(content),
            Kind::Index => block::has_valid_index(content, self.info.bytes),
            Kind::FilterPage => content.len() + TRAILER_BYTES == handle.len as usize,
        }
    }
}

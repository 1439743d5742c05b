//! Reads a bbolt file, one path through a tree at a time.

use std::collections::BTreeMap;
use std::fs::{File, TryLockError};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use bytes::{Buf, Bytes};

use super::page::{BUCKET_BYTES, DIGEST_BYTES, Header, META_BYTES, Meta, Target, decode_node, digest};
use crate::error::Error;

/// No tree is deeper, because a branch has at least two pages below it.
const DEPTH_MAX: usize = 48;
/// The longest node that is read. A leaf has few values if they are large.
const NODE_BYTES_MAX: u64 = 1 << 30;

/// A database of etcd. It stays locked as long as this exists, so etcd cannot open it meanwhile.
#[derive(Debug)]
pub struct Database {
    file: File,
    path: PathBuf,
    bytes: u64,
    meta: Meta,
    /// The value of each bucket, by name.
    buckets: BTreeMap<Bytes, Bytes>,
}

/// Where a walk through a tree is.
struct Walk {
    /// A bit for each page that was read.
    seen: Vec<u64>,
    last_key: Option<Bytes>,
}

impl Database {
    /// True if this is a file that begins like a bbolt file.
    #[must_use]
    pub fn is_one(path: &Path) -> bool {
        path.is_file()
            && File::open(path).is_ok_and(|file| meta_page(&file, 0).is_some_and(|page| Meta::has_magic(&page)))
    }

    /// Opens the database of a data directory, for this process alone.
    ///
    /// # Errors
    /// If it is in use, damaged or not a database of etcd.
    pub fn open(path: &Path) -> Result<Database, Error> {
        Database::locked(path, File::try_lock)?.with_buckets()
    }

    /// Opens a snapshot. If it ends with a SHA-256 and `check_digest` is true, that is checked first.
    ///
    /// # Errors
    /// As for [`Database::open`].
    pub fn open_snapshot(path: &Path, check_digest: bool) -> Result<Database, Error> {
        let database = Database::locked(path, File::try_lock_shared)?;
        if check_digest && database.has_digest() {
            let (io, end) = (Error::io("read", path), database.bytes - DIGEST_BYTES);
            let mut expected = [0; DIGEST_BYTES as usize];
            database.file.read_exact_at(&mut expected, end).map_err(&io)?;
            let found = digest(&database.file, end).map_err(&io)?;
            if found != expected {
                let [expected, found] = [expected, found].map(|sum| sum.map(|byte| format!("{byte:02x}")).concat());
                return Err(database.damaged(format!("expected sha256 [{expected}], got [{found}]")));
            }
        }
        database.with_buckets()
    }

    fn locked(path: &Path, lock: fn(&File) -> Result<(), TryLockError>) -> Result<Database, Error> {
        let io = Error::io("open", path);
        if !path.metadata().map_err(&io)?.is_file() {
            return Err(Error::unusable(path, "not a regular file"));
        }
        let file = File::open(path).map_err(&io)?;
        lock(&file).map_err(|error| match error {
            TryLockError::WouldBlock => Error::InUse { path: path.to_owned() },
            TryLockError::Error(source) => Error::io("lock", path)(source),
        })?;
        let bytes = file.metadata().map_err(&io)?.len();
        let meta = newest_meta(&file);
        let meta =
            meta.ok_or_else(|| Error::damaged(path, "neither of the first two pages is a valid bbolt meta page"))?;
        let is_whole = meta.pages.checked_mul(meta.page_bytes.into()).is_some_and(|needed| needed <= bytes);
        if !is_whole || ![0, DIGEST_BYTES].contains(&(bytes % 512)) {
            let problem = if is_whole { "the file is truncated or has extra bytes" } else { "the file is truncated" };
            let what = format!(
                "{problem}: its size is {bytes} bytes, and its meta page specifies {} pages of {} bytes each",
                meta.pages, meta.page_bytes
            );
            return Err(Error::damaged(path, what));
        }
        Ok(Database { file, path: path.to_owned(), bytes, meta, buckets: BTreeMap::new() })
    }

    fn with_buckets(mut self) -> Result<Database, Error> {
        let mut buckets = BTreeMap::new();
        let mut walk = self.begin_walk();
        let root = self.node(self.meta.root, &mut walk)?;
        self.walk(&root, 0, &mut walk, &mut |name, target| match target {
            Target::Bucket(value) if value.len() >= BUCKET_BYTES => {
                buckets.insert(name, value);
                Ok(())
            }
            _ => Err(self.damaged("the root bucket contains an entry that is not a bucket")),
        })?;
        self.buckets = buckets;
        if !(self.has_bucket(b"key") && self.has_bucket(b"meta")) {
            return Err(Error::unusable(
                &self.path,
                "the file is a bbolt database, but not an etcd 3 database: the `key` or `meta` bucket is missing",
            ));
        }
        Ok(self)
    }

    /// Its path.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Its length.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// True if it ends with a SHA-256. A copy of `member/snap/db` has none.
    #[must_use]
    pub fn has_digest(&self) -> bool {
        self.bytes % 512 == DIGEST_BYTES
    }

    /// The names of the buckets, in order.
    pub fn bucket_names(&self) -> impl Iterator<Item = &[u8]> {
        self.buckets.keys().map(|name| &name[..])
    }

    /// True if the bucket exists.
    #[must_use]
    pub fn has_bucket(&self, name: &[u8]) -> bool {
        self.buckets.contains_key(name)
    }

    /// Calls `each` with the keys and values of a bucket, in order. A bucket that does not exist is empty.
    ///
    /// # Errors
    /// If the file is damaged or cannot be read, and errors of `each`.
    pub fn rows<E: From<Error>>(
        &self,
        bucket: &[u8],
        mut each: impl FnMut(Bytes, Bytes) -> Result<(), E>,
    ) -> Result<(), E> {
        let Some(value) = self.buckets.get(bucket) else { return Ok(()) };
        let mut walk = self.begin_walk();
        let root = match (&value[..]).get_u64_le() {
            0 => value.slice(BUCKET_BYTES..), // a small bucket has its only leaf in its value
            number => self.node(number, &mut walk)?,
        };
        self.walk(&root, 0, &mut walk, &mut |key, target| match target {
            Target::Value(value) => each(key, value),
            Target::Page(_) | Target::Bucket(_) => {
                Err(self.damaged("a bucket contains an unexpected nested bucket").into())
            }
        })
    }

    /// An error that says that this file is damaged.
    pub fn damaged(&self, what: impl ToString) -> Error {
        Error::damaged(&self.path, what)
    }

    fn begin_walk(&self) -> Walk {
        Walk { seen: vec![0; self.meta.pages.div_ceil(64) as usize], last_key: None }
    }

    fn walk<E: From<Error>>(
        &self,
        node: &Bytes,
        depth: usize,
        walk: &mut Walk,
        each: &mut dyn FnMut(Bytes, Target) -> Result<(), E>,
    ) -> Result<(), E> {
        let number = Header::decode(node).map_or(0, |header| header.number);
        let elements = decode_node(node).filter(|_| depth < DEPTH_MAX);
        for (key, target) in
            elements.ok_or_else(|| self.damaged(format!("page {number} is not a valid B+tree node")))?
        {
            if let Target::Page(below) = target {
                self.walk(&self.node(below, walk)?, depth + 1, walk, each)?;
                continue;
            }
            if walk.last_key.replace(key.clone()).is_some_and(|last| last >= key) {
                return Err(self.damaged(format!("the keys in page {number} are out of order")).into());
            }
            each(key, target)?;
        }
        Ok(())
    }

    /// Reads a page with its further pages. A walk reads no page twice, so it ends.
    fn node(&self, number: u64, walk: &mut Walk) -> Result<Bytes, Error> {
        let (io, page_bytes) = (Error::io("read", &self.path), u64::from(self.meta.page_bytes));
        if !(2..self.meta.pages).contains(&number) {
            return Err(self.damaged(format!("the B+tree references page {number}, which does not exist")));
        }
        let mut node = vec![0; page_bytes as usize];
        self.file.read_exact_at(&mut node, number * page_bytes).map_err(&io)?;
        let pages =
            Header::decode(&node).filter(|header| header.number == number).map(|header| u64::from(header.further) + 1);
        let pages = pages.filter(|pages| number + pages <= self.meta.pages && pages * page_bytes <= NODE_BYTES_MAX);
        let pages = pages.ok_or_else(|| self.damaged(format!("page {number} has an invalid header")))?;
        for page in number..number + pages {
            let (word, bit) = (&mut walk.seen[(page / 64) as usize], 1 << (page % 64));
            if *word & bit != 0 {
                return Err(self.damaged(format!("the B+tree references page {page} twice")));
            }
            *word |= bit;
        }
        node.resize((pages * page_bytes) as usize, 0);
        self.file.read_exact_at(&mut node[page_bytes as usize..], (number + 1) * page_bytes).map_err(&io)?;
        Ok(node.into())
    }
}

fn meta_page(file: &File, at: u64) -> Option<[u8; META_BYTES]> {
    let mut page = [0; META_BYTES];
    file.read_exact_at(&mut page, at).ok().map(|()| page)
}

/// The meta page in force. A crash can tear one of them. If that is the first, the size of pages is not known.
fn newest_meta(file: &File) -> Option<Meta> {
    let at = |offset: u32| Meta::decode(&meta_page(file, offset.into())?);
    let first = at(0);
    let second = match first {
        Some(first) => at(first.page_bytes),
        None => (9..=24).find_map(|shift| at(1 << shift).filter(|meta| meta.page_bytes == 1 << shift)),
    };
    first.into_iter().chain(second).max_by_key(|meta| meta.transaction)
}

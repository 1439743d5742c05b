//! Writes a bbolt file from sorted rows. Trees grow from the leaves up, and only their right edge is in memory.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use bytes::Bytes;

use super::page::{DIGEST_BYTES, FREE_LIST, HEADER_BYTES, Header, Meta, Target, digest, element_bytes, encode_node};

const PAGE_BYTES: usize = 4096;
/// The page after the two meta pages lists the free pages, of which there are none.
const FREE_LIST_PAGE: u64 = 2;
/// bbolt stops if a branch has fewer pages below it.
const ELEMENTS_MIN: usize = 2;

/// A snapshot that is being written.
#[derive(Debug)]
pub struct DatabaseWriter<'f> {
    file: &'f File,
    /// The next page.
    pages: u64,
    /// What is not written yet of the current tree, for each level from the leaves up, and its bytes.
    levels: Vec<(Vec<(Bytes, Target)>, usize)>,
    /// The buckets that are complete, with their roots.
    buckets: Vec<(Bytes, u64)>,
}

impl<'f> DatabaseWriter<'f> {
    /// Begins in an empty file, which must be open for reading and writing.
    #[must_use]
    pub fn new(file: &'f File) -> DatabaseWriter<'f> {
        DatabaseWriter { file, pages: FREE_LIST_PAGE + 1, levels: Vec::new(), buckets: Vec::new() }
    }

    /// Adds a row to the current bucket. Keys must come in ascending order.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn put(&mut self, key: impl Into<Bytes>, value: impl Into<Bytes>) -> io::Result<()> {
        self.add(0, (key.into(), Target::Value(value.into())))
    }

    /// Makes a bucket of the rows since the last one.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn end_bucket(&mut self, name: &[u8]) -> io::Result<()> {
        let root = self.end_tree()?;
        self.buckets.push((Bytes::copy_from_slice(name), root));
        Ok(())
    }

    /// Completes the file, and appends its SHA-256. Returns its length. The caller syncs it.
    ///
    /// # Errors
    /// If the file cannot be read or written.
    pub fn finish(mut self) -> io::Result<u64> {
        self.buckets.sort();
        for (name, root) in std::mem::take(&mut self.buckets) {
            self.add(0, (name, Target::Bucket([root.to_le_bytes(), [0; 8]].concat().into())))?;
        }
        let root = self.end_tree()?;
        for number in [0, 1] {
            let (page_bytes, pages) = (PAGE_BYTES as u32, self.pages);
            let meta = Meta { page_bytes, root, free_list: FREE_LIST_PAGE, pages, transaction: 2 + number };
            self.write(number, &meta.encode(number))?;
        }
        self.write(FREE_LIST_PAGE, &Header { number: FREE_LIST_PAGE, kind: FREE_LIST, count: 0, further: 0 }.encode())?;
        let length = self.pages * PAGE_BYTES as u64;
        self.file.write_all_at(&digest(self.file, length)?, length)?;
        Ok(length + DIGEST_BYTES)
    }

    /// Writes a node only when enough elements for the next one follow it.
    fn add(&mut self, level: usize, element: (Bytes, Target)) -> io::Result<()> {
        if level == self.levels.len() {
            self.levels.push((Vec::new(), HEADER_BYTES));
        }
        let (waiting, bytes) = &mut self.levels[level];
        *bytes += element_bytes(&element);
        waiting.push(element);
        if waiting.len() < 2 * ELEMENTS_MIN {
            return Ok(());
        }
        // The node would be too long with the first of the elements that stay.
        let stay = waiting.len() - ELEMENTS_MIN;
        if *bytes - waiting[stay + 1..].iter().map(element_bytes).sum::<usize>() <= PAGE_BYTES {
            return Ok(());
        }
        let node: Vec<_> = waiting.drain(..stay).collect();
        *bytes -= node.iter().map(element_bytes).sum::<usize>();
        let number = self.write_node(&node)?;
        self.add(level + 1, (node[0].0.clone(), Target::Page(number)))
    }

    /// Writes what is left of the current tree. Returns its root.
    fn end_tree(&mut self) -> io::Result<u64> {
        let mut level = 0;
        loop {
            let node = self.levels.get_mut(level).map(|(waiting, _)| std::mem::take(waiting)).unwrap_or_default();
            let number = self.write_node(&node)?;
            level += 1;
            if level >= self.levels.len() {
                self.levels.clear();
                return Ok(number);
            }
            self.add(level, (node[0].0.clone(), Target::Page(number)))?;
        }
    }

    fn write_node(&mut self, elements: &[(Bytes, Target)]) -> io::Result<u64> {
        let number = self.pages;
        let node = encode_node(number, elements, PAGE_BYTES);
        self.pages += (node.len() / PAGE_BYTES) as u64;
        self.write(number, &node).map(|()| number)
    }

    fn write(&self, page: u64, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all_at(bytes, page * PAGE_BYTES as u64)
    }
}

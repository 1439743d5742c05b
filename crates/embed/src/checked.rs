//! Files in which every changed byte is detected. A file is written under another name, and gets its own when it is
//! durable, so that a crash leaves either the old file or the new one.
//!
//! A file begins with [`MAGIC`]. Then come blocks: length and checksum (4 bytes each, little-endian), and the content.
//! A checksum also covers everything before its block, so a block that is missing, moved or older than the others is
//! detected as well. The last block is empty, and the file ends after it.

use std::fmt;
use std::io::{self, Read, Write};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use kontiki_world::data_dir::give_name;
use kontiki_world::{Disk, File, OpenMode, steady};

#[cfg(test)]
mod tests;

/// First bytes of a file, with the version of the format.
const MAGIC: [u8; 8] = *b"kontiki\x01";
/// Length and checksum of a block.
const HEAD_BYTES: usize = 8;
/// Size of the blocks into which a long content is divided.
const BLOCK_BYTES: usize = 64 << 10;

/// Why a file cannot be read.
#[derive(Debug)]
pub enum Problem {
    /// The file cannot be opened.
    Io(io::Error),
    /// A part of the file cannot be read. It begins at this offset.
    Unreadable(u64, io::Error),
    /// The content has changed since it was written. This was noticed in the block at this offset.
    Damaged(u64),
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Problem::Io(error) => write!(f, "cannot be opened: {error}"),
            Problem::Unreadable(offset, error) => write!(f, "cannot be read at byte {offset}: {error}"),
            Problem::Damaged(offset) => write!(f, "is corrupt at or after byte {offset}"),
        }
    }
}

impl Problem {
    /// True if content is lost, so that it must be fetched again from elsewhere.
    pub fn is_damage(&self) -> bool {
        match self {
            Problem::Io(_) => false,
            Problem::Unreadable(..) | Problem::Damaged(_) => true,
        }
    }
}

/// Takes the bytes of a file, in order.
pub trait Sink {
    fn put(&mut self, bytes: &[u8], offset: u64) -> io::Result<()>;

    fn sync(&mut self) -> io::Result<()>;
}

impl Sink for Arc<dyn File> {
    fn put(&mut self, bytes: &[u8], offset: u64) -> io::Result<()> {
        steady::write_at(&**self, bytes, offset)
    }

    fn sync(&mut self) -> io::Result<()> {
        self.sync_data()
    }
}

/// Writes a file.
pub struct Writer {
    file: Box<dyn Sink>,
    offset: u64,
    sum: u32,
    /// The content of the next block.
    block: Vec<u8>,
    /// The first error of the disk. It is kept here because a state machine may hide it.
    failed: Option<io::Error>,
}

impl Writer {
    /// Begins an empty file, also if there is one with this name.
    pub fn create(disk: &dyn Disk, path: &Path) -> io::Result<Writer> {
        let file = disk.open(path, OpenMode::ExistingOrNew)?;
        file.set_len(0)?;
        Writer::begin(Box::new(file))
    }

    pub fn begin(mut file: Box<dyn Sink>) -> io::Result<Writer> {
        file.put(&MAGIC, 0)?;
        let sum = crc32c::crc32c(&MAGIC);
        Ok(Writer { file, offset: MAGIC.len() as u64, sum, block: Vec::new(), failed: None })
    }

    /// Writes a block with exactly this content.
    pub fn write_block(&mut self, content: &[u8]) -> io::Result<()> {
        self.end_block()?;
        self.put(content)
    }

    /// The disk's error, if there was one while [`Write`] was used.
    pub fn take_failure(&mut self) -> Option<io::Error> {
        self.failed.take()
    }

    /// Ends the file and makes its content durable. Returns its length.
    pub fn finish(mut self) -> io::Result<u64> {
        self.end_block()?;
        self.put(&[])?;
        self.file.sync()?;
        Ok(self.offset)
    }

    /// Writes what has gathered for the next block.
    fn end_block(&mut self) -> io::Result<()> {
        if let Some(error) = self.failed.take() {
            return Err(error);
        }
        if self.block.is_empty() {
            return Ok(());
        }
        let block = std::mem::take(&mut self.block);
        self.put(&block)?;
        self.block = block;
        self.block.clear();
        Ok(())
    }

    fn put(&mut self, content: &[u8]) -> io::Result<()> {
        let length = u32::try_from(content.len()).map_err(|_| io::ErrorKind::InvalidInput)?.to_le_bytes();
        let mut bytes = Vec::with_capacity(HEAD_BYTES + content.len());
        self.sum = put_block(&mut bytes, self.sum, length, content);
        self.file.put(&bytes, self.offset)?;
        self.offset += bytes.len() as u64;
        Ok(())
    }
}

impl Write for Writer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = bytes.len().min(BLOCK_BYTES - self.block.len());
        self.block.extend_from_slice(&bytes[..taken]);
        if self.block.len() == BLOCK_BYTES
            && let Err(error) = self.end_block()
        {
            let kind = error.kind();
            self.failed = Some(error);
            return Err(kind.into());
        }
        Ok(taken)
    }

    /// Does nothing: only a finished file counts.
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The bytes of a file with these blocks, which must be short. Empty ones are left out.
pub fn image(blocks: &[&[u8]]) -> Bytes {
    let (mut bytes, mut sum) = (MAGIC.to_vec(), crc32c::crc32c(&MAGIC));
    for content in blocks.iter().copied().filter(|content| !content.is_empty()).chain([&[][..]]) {
        sum = put_block(&mut bytes, sum, (content.len() as u32).to_le_bytes(), content);
    }
    bytes.into()
}

/// Appends a block after one with the checksum `before`, and returns its own.
fn put_block(out: &mut Vec<u8>, before: u32, length: [u8; 4], content: &[u8]) -> u32 {
    let sum = next_sum(before, length, content);
    out.extend_from_slice(&length);
    out.extend_from_slice(&sum.to_le_bytes());
    out.extend_from_slice(content);
    sum
}

/// The checksum of a block after one with the checksum `before`.
fn next_sum(before: u32, length: [u8; 4], content: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c_append(before, &length), content)
}

/// A file on disk, or its bytes in memory.
#[derive(Clone)]
enum Source {
    File(Arc<dyn File>),
    Image(Bytes),
    /// A file outside the data directory.
    Foreign(Arc<std::fs::File>),
}

impl Source {
    fn len(&self) -> io::Result<u64> {
        match self {
            Source::File(file) => file.len(),
            Source::Image(bytes) => Ok(bytes.len() as u64),
            Source::Foreign(file) => Ok(file.metadata()?.len()),
        }
    }

    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        match self {
            Source::File(file) => file.read_exact_at(buffer, offset),
            Source::Image(bytes) => bytes.get(offset as usize..).unwrap_or_default().read_exact(buffer),
            Source::Foreign(file) => file.read_exact_at(buffer, offset),
        }
    }
}

/// Reads a file and checks it.
pub struct Reader {
    file: Source,
    bytes: u64,
    offset: u64,
    sum: u32,
    ended: bool,
    /// The rest of the present block, for [`Read`].
    rest: Bytes,
    /// The problem that ended reading. It is kept here because a state machine may hide it.
    problem: Option<Problem>,
}

impl Reader {
    /// Opens a file. `None` if there is none.
    pub fn open(disk: &dyn Disk, path: &Path) -> Result<Option<Reader>, Problem> {
        let file = match disk.open(path, OpenMode::Existing) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(Problem::Io(error)),
        };
        Reader::begin(Source::File(file)).map(Some)
    }

    pub fn of_file(file: std::fs::File) -> Result<Reader, Problem> {
        Reader::begin(Source::Foreign(Arc::new(file)))
    }

    /// Reads a file that is in memory. All of it is checked at once.
    pub fn of_image(image: Bytes) -> Result<Reader, Problem> {
        let reader = Reader::begin(Source::Image(image))?;
        reader.again()?.finish().map(|()| reader)
    }

    /// Reads the same file again, from the beginning. It is the same one even if its name now belongs to another.
    pub fn again(&self) -> Result<Reader, Problem> {
        Reader::begin(self.file.clone())
    }

    fn begin(file: Source) -> Result<Reader, Problem> {
        let bytes = file.len().map_err(Problem::Io)?;
        let mut magic = [0; MAGIC.len()];
        if bytes < magic.len() as u64 {
            return Err(Problem::Damaged(0));
        }
        file.read_exact_at(&mut magic, 0).map_err(|error| Problem::Unreadable(0, error))?;
        if magic != MAGIC {
            return Err(Problem::Damaged(0));
        }
        let (offset, sum) = (magic.len() as u64, crc32c::crc32c(&magic));
        Ok(Reader { file, bytes, offset, sum, ended: false, rest: Bytes::new(), problem: None })
    }

    /// Length of the file.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The checksum of the whole file, as its last block states it. The rest of the file is not read.
    pub fn stated_checksum(&self) -> Result<u32, Problem> {
        let mut sum = [0; 4];
        let offset = self.bytes - sum.len() as u64; // the magic number alone is longer
        self.file.read_exact_at(&mut sum, offset).map_err(|error| Problem::Unreadable(offset, error))?;
        Ok(u32::from_le_bytes(sum))
    }

    /// The content of the next block. `None` after the last one.
    pub fn next_block(&mut self) -> Result<Option<Bytes>, Problem> {
        let block = self.next_raw()?.map(|raw| raw.slice(HEAD_BYTES..));
        Ok(block.filter(|content| !content.is_empty()))
    }

    /// The next block as it is in the file. `None` after the last one, which is empty.
    fn next_raw(&mut self) -> Result<Option<Bytes>, Problem> {
        if self.ended {
            return Ok(None);
        }
        let begin = self.offset;
        let unreadable = |error| Problem::Unreadable(begin, error);
        let left = self.bytes - begin;
        let mut head = [0; HEAD_BYTES];
        if left < head.len() as u64 {
            return Err(Problem::Damaged(begin));
        }
        self.file.read_exact_at(&mut head, begin).map_err(unreadable)?;
        let mut numbers = &head[..];
        let (length, sum) = (numbers.get_u32_le(), numbers.get_u32_le());
        if u64::from(length) > left - head.len() as u64 {
            return Err(Problem::Damaged(begin)); // before memory is allocated for it
        }
        let mut raw = vec![0; HEAD_BYTES + length as usize];
        self.file.read_exact_at(&mut raw, begin).map_err(unreadable)?;
        self.ended = length == 0;
        self.sum = next_sum(self.sum, length.to_le_bytes(), &raw[HEAD_BYTES..]);
        self.offset += raw.len() as u64;
        if self.sum != sum || raw[..HEAD_BYTES] != head || self.ended && self.offset != self.bytes {
            return Err(Problem::Damaged(begin));
        }
        Ok(Some(raw.into()))
    }

    /// Reads the blocks that nobody has read, so that the whole file is checked.
    pub fn finish(mut self) -> Result<(), Problem> {
        match self.problem.take() {
            Some(problem) => Err(problem),
            None => self.read_on(u64::MAX).map(|_| ()),
        }
    }

    /// Checks about this many more bytes. Returns their number; zero at the end of the file.
    pub fn read_on(&mut self, bytes_max: u64) -> Result<u64, Problem> {
        let begin = self.offset;
        while self.offset - begin < bytes_max && self.next_raw()?.is_some() {}
        Ok(self.offset - begin)
    }

    /// The next part of the file as it is on disk, of about `bytes_max` bytes. `None` after the last one.
    pub fn next_part(&mut self, bytes_max: usize) -> Result<Option<Bytes>, Problem> {
        let mut part = Vec::new();
        if self.offset == MAGIC.len() as u64 {
            part.extend_from_slice(&MAGIC);
        }
        while part.len() < bytes_max
            && let Some(raw) = self.next_raw()?
        {
            part.extend_from_slice(&raw);
        }
        Ok((!part.is_empty()).then(|| part.into()))
    }
}

impl Read for Reader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.rest.is_empty() && self.problem.is_none() {
            match self.next_block() {
                Ok(block) => self.rest = block.unwrap_or_default(),
                Err(problem) => self.problem = Some(problem),
            }
        }
        if let Some(problem) = &self.problem {
            return Err(io::Error::other(format!("the snapshot {problem}")));
        }
        let length = buffer.len().min(self.rest.len());
        self.rest.copy_to_slice(&mut buffer[..length]);
        Ok(length)
    }
}

/// Replaces a file. `write` writes the new content to another file in the same directory, which then gets the name
/// `path`. No other thread may replace the file at the same time.
pub fn replace(disk: &dyn Disk, path: &Path, write: impl FnOnce(&mut Writer) -> io::Result<()>) -> io::Result<u64> {
    let new = path.with_extension("new");
    let mut writer = Writer::create(disk, &new)?;
    let written = write(&mut writer).and_then(|()| writer.finish());
    let bytes = written.inspect_err(|_| drop(disk.remove(&new)))?;
    give_name(disk, &new, path)?;
    Ok(bytes)
}

/// Replaces a file with one that has a block of numbers for each row.
pub fn write_rows<const N: usize>(
    disk: &dyn Disk,
    path: &Path,
    mut rows: impl Iterator<Item = [u64; N]>,
) -> io::Result<()> {
    replace(disk, path, |writer| {
        rows.try_for_each(|row| writer.write_block(row.map(u64::to_le_bytes).as_flattened()))
    })?;
    Ok(())
}

/// Reads what [`write_rows`] has written. A missing file has no rows.
pub fn read_rows<const N: usize>(disk: &dyn Disk, path: &Path) -> Result<Vec<[u64; N]>, Problem> {
    let mut rows = Vec::new();
    let Some(mut reader) = Reader::open(disk, path)? else { return Ok(rows) };
    while let Some(mut block) = reader.next_block()? {
        if block.len() != size_of::<[u64; N]>() {
            return Err(Problem::Damaged(0));
        }
        rows.push(std::array::from_fn(|_| block.get_u64_le()));
    }
    Ok(rows)
}

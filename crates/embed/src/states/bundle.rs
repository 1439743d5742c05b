//! A file with the small checkpoints of many groups. It is always replaced as a whole.
//!
//! Each one has its group (8 bytes) and its length (4 bytes) in front, little-endian. Then come the bytes that a file of
//! its own would have, with their checksums. So damage inside one checkpoint leaves the others usable.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::Path;

use bytes::{Buf, BufMut, Bytes};
use kontiki_raft::GroupId;
use kontiki_world::{Disk, OpenMode};

use crate::checked::{Problem, give_name};

/// The checkpoints in a bundle. They are not checked yet.
pub type Images = BTreeMap<GroupId, Bytes>;

/// Reads a bundle, up to the first length that cannot be right. Empty if there is none.
pub fn read(disk: &dyn Disk, path: &Path) -> Result<Images, Problem> {
    let mut images = Images::new();
    let file = match disk.open(path, OpenMode::Existing) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(images),
        opened => opened.map_err(Problem::Io)?,
    };
    let mut bytes = vec![0; file.len().map_err(Problem::Io)? as usize];
    file.read_exact_at(&mut bytes, 0).map_err(|error| Problem::Unreadable(0, error))?;
    let mut rest = Bytes::from(bytes);
    while let (Ok(group), Ok(length)) = (rest.try_get_u64_le(), rest.try_get_u32_le())
        && length as usize <= rest.len()
    {
        images.entry(GroupId(group)).or_insert(rest.split_to(length as usize));
    }
    Ok(images)
}

/// Replaces a bundle, atomically and durably.
pub fn write(disk: &dyn Disk, path: &Path, images: &Images) -> io::Result<()> {
    let mut bytes = Vec::new();
    for (group, image) in images {
        bytes.put_u64_le(group.0);
        bytes.put_u32_le(image.len() as u32);
        bytes.put_slice(image);
    }
    let new = path.with_extension("new");
    let file = disk.open(&new, OpenMode::ExistingOrNew)?;
    file.set_len(0)?;
    file.write_all_at(&bytes, 0)?;
    file.sync_data()?;
    give_name(disk, &new, path)
}

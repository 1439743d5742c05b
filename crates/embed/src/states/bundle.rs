//! A file with the small checkpoints of many groups. It is always replaced as a whole.
//!
//! Each one has the bytes that a file of its own would have, with their checksums. Before and after them is a label: the
//! group (8 bytes) and the length (4 bytes), little-endian. So a bundle can be read from both ends, and damage in one
//! place leaves the other checkpoints usable.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::Path;

use bytes::{BufMut, Bytes};
use kontiki_raft::GroupId;
use kontiki_world::data_dir::replace_file;
use kontiki_world::{Disk, OpenMode};

use crate::checked::Problem;

const LABEL_BYTES: usize = 12;

/// The checkpoints in a bundle. They are not checked yet.
pub type Images = BTreeMap<GroupId, Bytes>;

/// Reads a bundle. Empty if there is none.
pub fn read(disk: &dyn Disk, path: &Path) -> Result<Images, Problem> {
    let file = match disk.open(path, OpenMode::Existing) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Images::new()),
        opened => opened.map_err(Problem::Io)?,
    };
    let mut bytes = vec![0; file.len().map_err(Problem::Io)? as usize];
    file.read_exact_at(&mut bytes, 0).map_err(|error| Problem::Unreadable(0, error))?;
    let (images, lost) = parse(bytes.into());
    if lost > 0 {
        tracing::warn!(path = %path.display(), bytes = lost, "part of a checkpoint file is corrupt");
    }
    Ok(images)
}

/// Also returns the number of bytes in which no checkpoint was found.
pub fn parse(mut rest: Bytes) -> (Images, usize) {
    let mut images = Images::new();
    for from_front in [true, false] {
        while let Some(&label) = if from_front { rest.first_chunk::<LABEL_BYTES>() } else { rest.last_chunk() } {
            let [group @ .., a, b, c, d] = label;
            let bytes = u32::from_le_bytes([a, b, c, d]) as usize + 2 * LABEL_BYTES;
            let Some(others) = rest.len().checked_sub(bytes) else { break };
            let (record, others) =
                if from_front { (0..bytes, bytes..rest.len()) } else { (others..rest.len(), 0..others) };
            let record = rest.slice(record);
            if !record.starts_with(&label) || !record.ends_with(&label) || bytes == 2 * LABEL_BYTES {
                break;
            }
            images.insert(GroupId(u64::from_le_bytes(group)), record.slice(LABEL_BYTES..bytes - LABEL_BYTES));
            rest = rest.slice(others);
        }
    }
    (images, rest.len())
}

/// The bytes of a bundle.
pub fn encode(images: &Images) -> Vec<u8> {
    let mut bytes = Vec::new();
    for (group, image) in images {
        let label = bytes.len()..bytes.len() + LABEL_BYTES;
        bytes.put_u64_le(group.0);
        bytes.put_u32_le(image.len() as u32);
        bytes.put_slice(image);
        bytes.extend_from_within(label);
    }
    bytes
}

/// Replaces a bundle, atomically and durably.
pub fn write(disk: &dyn Disk, path: &Path, images: &Images) -> io::Result<()> {
    replace_file(disk, path, &encode(images))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_byte_costs_one_checkpoint_wherever_it_is() {
        let images: Images = (1..=4).map(|id| (GroupId(id), vec![id as u8; 20].into())).collect();
        let whole = encode(&images);
        assert_eq!(parse(whole.clone().into()), (images.clone(), 0));
        for at in 0..whole.len() {
            let mut damaged = whole.clone();
            damaged[at] ^= 0x11;
            let (found, _) = parse(damaged.into());
            assert_eq!(images.iter().filter(|(id, image)| found.get(id) == Some(image)).count(), 3, "byte {at}");
        }
    }
}

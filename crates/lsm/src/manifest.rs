//! The manifest: the file that says which tables there are. Without it they are of no use, so it has everything twice.

use std::collections::BTreeMap;
use std::path::Path;

use bytes::{Buf, BufMut, Bytes};
use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::span::Span;
use crate::table::TableInfo;

const MAGIC: &[u8; 16] = b"kontiki-manifest";
const FORMAT: u32 = 1;
/// The second copy begins at a multiple of this, so that one bad sector does not hit both.
const SECTOR_BYTES: usize = 4 << 10;

#[derive(Default, Serialize, Deserialize)]
pub struct Manifest {
    /// What the user wants to keep with the tables.
    pub note: Bytes,
    /// The salt and the length of each file.
    pub files: BTreeMap<u64, (u64, u64)>,
    pub partitions: Vec<PartitionInfo>,
    /// The keys of blocks that were found damaged.
    pub damaged: Vec<Span>,
}

#[derive(Serialize, Deserialize)]
pub struct PartitionInfo {
    pub start: Bytes,
    pub tables: Vec<TableInfo>,
    pub discarded: Vec<Span>,
    pub discarded_bytes: u64,
}

impl Manifest {
    pub fn encode(&self) -> Vec<u8> {
        let body = postcard::to_stdvec(self).expect("a manifest can always be written");
        let mut copy = MAGIC.to_vec();
        copy.put_u32_le(FORMAT);
        copy.put_u64_le(body.len() as u64);
        copy.extend(body);
        copy.put_u32_le(crc32c::crc32c(&copy));
        copy.resize(copy.len().next_multiple_of(SECTOR_BYTES), 0);
        copy.repeat(2)
    }

    pub fn decode(file: &[u8], path: &Path) -> Result<Manifest, Error> {
        let damaged = |what: &str| Error::Damaged { path: path.to_owned(), what: what.to_owned() };
        match checked(file).or_else(|| checked(&file[file.len() / 2..])) {
            Some((FORMAT, body)) => {
                postcard::from_bytes(body).map_err(|_| damaged("its list of tables makes no sense"))
            }
            Some((found, _)) => Err(Error::Format { path: path.to_owned(), found }),
            None => Err(damaged("both copies of its list of tables fail their check")),
        }
    }
}

/// True if one of the two copies in a file at least begins like a manifest.
pub fn is_in(file: &dyn kontiki_world::File) -> std::io::Result<bool> {
    let (len, mut head) = (file.len()?, [0; MAGIC.len()]);
    for offset in [0, len / 2].into_iter().filter(|offset| offset + MAGIC.len() as u64 <= len) {
        file.read_exact_at(&mut head, offset)?;
        if head == *MAGIC {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The format and the body of a copy.
fn checked(copy: &[u8]) -> Option<(u32, &[u8])> {
    let mut rest = copy.strip_prefix(MAGIC)?;
    let (format, len) = (rest.try_get_u32_le().ok()?, rest.try_get_u64_le().ok()?);
    let body = rest.split_off(..usize::try_from(len).ok()?)?;
    let sum = crc32c::crc32c(&copy[..copy.len() - rest.len()]);
    (rest.try_get_u32_le().ok()? == sum).then_some((format, body))
}

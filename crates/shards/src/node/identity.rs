//! The content of the file that says which store a data directory belongs to.
//!
//! All numbers are little-endian: `kontikiS`, the version (4 bytes), cluster, store and token (8 bytes each), flags
//! (1 byte), the number of peers (4 bytes), for each peer its ID (8 bytes) and its URL after its length (4 bytes), in
//! version 3 the record of the feature level, and last the CRC-32C of everything before it. Later versions keep the first twelve bytes and the checksum.

use std::collections::BTreeMap;

use bytes::{Buf, BufMut};
use kontiki_engine::level::LevelRecord;

use crate::api::StoreId;

const MAGIC: &[u8] = b"kontikiS";
/// The fields of both are the same. The second keeps an earlier release from taking the tables for a damaged state file.
const VERSION: u32 = 1;
const VERSION_WITH_TABLES: u32 = 2;
/// Written once the store has promised a feature level, so that releases without levels refuse the directory.
const VERSION_WITH_LEVEL: u32 = 3;

const FOUNDER: u8 = 1;
const HAS_DATA: u8 = 2;
const REMOVED: u8 = 4;

/// The owner of a data directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Identity {
    pub cluster: u64,
    /// `None` until the cluster has given this store an ID.
    pub store: Option<StoreId>,
    /// The random number with which the store joins.
    pub token: u64,
    pub founder: bool,
    /// True once the log and the state file exist. If they are missing after that, the store has forgotten its votes.
    pub has_data: bool,
    /// True once the rows are in tables.
    pub has_tables: bool,
    pub removed: bool,
    /// The last known URLs of the other stores. A new store needs them until it has received placement's state.
    pub peers: BTreeMap<StoreId, String>,
    pub level: LevelRecord,
}

/// Why bytes are not an identity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unreadable {
    Damaged,
    /// A later release has written them, in this version.
    Version(u32),
}

impl Identity {
    pub fn encode(&self) -> Vec<u8> {
        let mut out = MAGIC.to_vec();
        let has_level = self.level.promised.number > 0;
        assert!(self.has_tables || !has_level, "a store converts its rows before it talks to its peers");
        out.put_u32_le(match (has_level, self.has_tables) {
            (true, _) => VERSION_WITH_LEVEL,
            (false, true) => VERSION_WITH_TABLES,
            (false, false) => VERSION,
        });
        for number in [self.cluster, self.store.map_or(0, |store| store.0), self.token] {
            out.put_u64_le(number);
        }
        let flags = [(self.founder, FOUNDER), (self.has_data, HAS_DATA), (self.removed, REMOVED)];
        out.put_u8(flags.iter().filter(|(is_set, _)| *is_set).map(|(_, flag)| flag).sum());
        out.put_u32_le(self.peers.len() as u32);
        for (store, url) in &self.peers {
            out.put_u64_le(store.0);
            out.put_u32_le(url.len() as u32);
            out.put_slice(url.as_bytes());
        }
        if has_level {
            out.extend(self.level.encode());
        }
        out.put_u32_le(crc32c::crc32c(&out));
        out
    }

    pub fn decode(bytes: &[u8]) -> Result<Identity, Unreadable> {
        let checked = bytes.split_last_chunk().filter(|(body, sum)| crc32c::crc32c(body) == u32::from_le_bytes(**sum));
        let mut body = checked.and_then(|(body, _)| body.strip_prefix(MAGIC)).ok_or(Unreadable::Damaged)?;
        match body.try_get_u32_le() {
            Ok(version @ (VERSION | VERSION_WITH_TABLES | VERSION_WITH_LEVEL)) => {
                Identity::decode_fields(body, version).ok_or(Unreadable::Damaged)
            }
            Ok(version) => Err(Unreadable::Version(version)),
            Err(_) => Err(Unreadable::Damaged),
        }
    }

    fn decode_fields(mut bytes: &[u8], version: u32) -> Option<Identity> {
        let mut number = || bytes.try_get_u64_le().ok();
        let (cluster, store, token) = (number()?, number()?, number()?);
        let flags = bytes.try_get_u8().ok()?;
        let mut peers = BTreeMap::new();
        for _ in 0..bytes.try_get_u32_le().ok()? {
            let (peer, length) = (bytes.try_get_u64_le().ok()?, bytes.try_get_u32_le().ok()?);
            let url = bytes.split_off(..length as usize)?;
            peers.insert(StoreId(peer), String::from_utf8(url.to_vec()).ok()?);
        }
        let level = if version == VERSION_WITH_LEVEL { LevelRecord::read(&mut bytes)? } else { LevelRecord::default() };
        bytes.is_empty().then_some(Identity {
            cluster,
            store: (store != 0).then_some(StoreId(store)),
            token,
            founder: flags & FOUNDER != 0,
            has_data: flags & HAS_DATA != 0,
            has_tables: version >= VERSION_WITH_TABLES,
            removed: flags & REMOVED != 0,
            peers,
            level,
        })
    }
}

#[cfg(test)]
mod tests {
    use kontiki_engine::level::Level;

    use super::*;

    fn example() -> Identity {
        let peers = [(StoreId(1), "http://a:1".to_owned())].into();
        Identity { cluster: 7, store: Some(StoreId(2)), token: 9, has_data: true, peers, ..Identity::default() }
    }

    #[test]
    fn the_bytes_are_those_of_the_first_version() {
        let bytes = example().encode();
        let expected = b"kontikiS\x01\0\0\0\x07\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x09\0\0\0\0\0\0\0\x02\x01\0\0\0\
                         \x01\0\0\0\0\0\0\0\x0a\0\0\0http://a:1";
        assert_eq!(&bytes[..bytes.len() - 4], expected);
        for identity in [example(), Identity { founder: true, has_tables: true, removed: true, ..Identity::default() }]
        {
            assert_eq!(Identity::decode(&identity.encode()), Ok(identity));
        }
    }

    #[test]
    fn a_promised_level_changes_the_version() {
        let level = LevelRecord { promised: Level::number(2), committed: Level::number(1) };
        let identity = Identity { has_tables: true, level, ..example() };
        let bytes = identity.encode();
        assert!(bytes.starts_with(b"kontikiS\x03\0\0\0"));
        assert!(bytes[..bytes.len() - 4].ends_with(b"http://a:1\x02\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0"));
        assert_eq!(Identity::decode(&bytes), Ok(identity));
    }

    #[test]
    fn every_changed_or_missing_byte_is_noticed() {
        let bytes = example().encode();
        for at in 0..bytes.len() {
            assert_eq!(Identity::decode(&bytes[..at]), Err(Unreadable::Damaged), "{at} bytes");
            let mut changed = bytes.clone();
            changed[at] ^= 0x10;
            assert_eq!(Identity::decode(&changed), Err(Unreadable::Damaged), "byte {at}");
        }
    }

    #[test]
    fn a_later_version_is_not_taken_for_damage() {
        let mut bytes = b"kontikiS\x04\0\0\0anything".to_vec();
        bytes.put_u32_le(crc32c::crc32c(&bytes));
        assert_eq!(Identity::decode(&bytes), Err(Unreadable::Version(4)));
    }
}

//! Reads `member/snap/*.snap`: the store of etcd's old API 2 at an index of the log. Up to etcd 3.5 this is where the
//! members are. The database has a copy of them, but that can be out of date.

use std::path::Path;

use bytes::Bytes;
use prost::Message;
use serde_json::Value;

use crate::error::Error;
use crate::members::{Member, Members, id};

#[derive(Message)]
struct Envelope {
    #[prost(uint32, tag = "1")]
    checksum: u32,
    #[prost(bytes = "bytes", tag = "2")]
    snapshot: Bytes,
}

#[derive(Message)]
struct Snapshot {
    #[prost(bytes = "bytes", tag = "1")]
    store: Bytes,
}

/// The old store.
#[derive(Debug, Default)]
pub(crate) struct OldStore {
    /// The last entry that it contains.
    pub index: u64,
    pub members: Members,
    /// True if clients have keys in it.
    pub has_keys: bool,
}

/// The newest store that is whole and within these indexes. The names of the files are `TERM-INDEX.snap`.
pub(crate) fn newest(dir: &Path, from: u64, to: u64) -> Result<Option<OldStore>, Error> {
    let io = Error::io("read", dir);
    let index = |path: &Path| id(path.file_name()?.to_str()?.strip_suffix(".snap")?.split_once('-')?.1.as_bytes());
    let mut files = Vec::new();
    for entry in dir.read_dir().map_err(&io)? {
        let path = entry.map_err(&io)?.path();
        files.extend(
            index(&path).filter(|index| (from..=to).contains(index) && path.is_file()).map(|index| (index, path)),
        );
    }
    files.sort();
    for (index, path) in files.into_iter().rev() {
        if let Some(store) = decode(std::fs::read(&path).map_err(Error::io("read", &path))?.into(), index) {
            return Ok(Some(store));
        }
    }
    Ok(None)
}

fn decode(bytes: Bytes, index: u64) -> Option<OldStore> {
    let envelope = Envelope::decode(bytes).ok().filter(|found| crc32c::crc32c(&found.snapshot) == found.checksum)?;
    let store: Value = serde_json::from_slice(&Snapshot::decode(envelope.snapshot).ok()?.store).ok()?;
    let root = &store["Root"]["Children"];
    let children = |node: &'_ Value| node["Children"].as_object().cloned().unwrap_or_default();
    let mut members = Members::default();
    for (key, node) in children(&root["0"]["Children"]["members"]) {
        let mut member = Member::default();
        for part in children(&node).values() {
            member = member.with(&serde_json::from_str(part["Value"].as_str()?).ok()?);
        }
        if !member.peer_urls.is_empty() {
            members.present.insert(id(key.as_bytes())?, member);
        }
    }
    members
        .removed
        .extend(children(&root["0"]["Children"]["removed_members"]).keys().filter_map(|key| id(key.as_bytes())));
    let has_keys = root["1"]["Children"].as_object().is_some_and(|keys| !keys.is_empty());
    Some(OldStore { index, members, has_keys })
}

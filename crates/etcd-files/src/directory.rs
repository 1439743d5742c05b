//! The files of a stopped member, put together as etcd does it when it starts.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use prost::Message;

use crate::bolt::Database;
use crate::error::Error;
use crate::log::{Entry, Log};
use crate::members::{Members, id};
use crate::schema::Meta;
use crate::snap::{self, OldStore};

/// The files of a stopped member. etcd cannot start on them as long as this exists.
#[derive(Debug)]
pub struct Directory {
    /// The database that the log continues.
    pub database: Database,
    /// Its position in the log.
    pub meta: Meta,
    /// The log.
    pub log: Log,
    /// The members. They are those at the end of the log after [`Directory::replay`].
    pub members: Members,
    /// True if clients have written keys with etcd's old API 2. Complete after [`Directory::replay`].
    pub has_old_keys: bool,
    /// The last entry that `members` contains.
    members_index: u64,
    wal_dir: PathBuf,
    /// The database that etcd locks, if a newer one is read.
    _replaced: Option<Database>,
}

/// The parts of a request that concern the members.
#[derive(Message)]
struct Request {
    #[prost(message, optional, tag = "2")]
    old: Option<OldRequest>,
    #[prost(message, optional, tag = "1301")]
    publish: Option<Publish>,
}

/// A request of the API 2. It can also be the whole entry.
#[derive(Message)]
struct OldRequest {
    #[prost(string, tag = "2")]
    method: String,
    #[prost(bytes = "bytes", tag = "3")]
    path: Bytes,
    #[prost(bytes = "bytes", tag = "4")]
    value: Bytes,
}

#[derive(Message)]
struct Publish {
    #[prost(uint64, tag = "1")]
    member: u64,
    #[prost(message, optional, tag = "2")]
    attributes: Option<Attributes>,
}

#[derive(Message)]
struct Attributes {
    #[prost(string, tag = "1")]
    name: String,
}

impl Directory {
    /// Opens the directory `member` of a data directory, and its log in `wal_dir`.
    ///
    /// # Errors
    /// If etcd runs, or if files are damaged, missing or do not fit together.
    pub fn open(member: &Path, wal_dir: &Path) -> Result<Directory, Error> {
        let snap = member.join("snap");
        let mut database = Database::open(&snap.join("db"))?;
        let log = Log::open(wal_dir)?;
        let (mut meta, mut replaced) = (Meta::read(&database)?, None);
        // A database from the leader is first stored under its index, and replaces the old one later.
        let received = snap.join(format!("{:016x}.snap.db", log.base));
        if meta.index < log.base && received.exists() {
            replaced = Some(std::mem::replace(&mut database, Database::open(&received)?));
            meta = Meta::read(&database)?;
        }
        if meta.index < log.base {
            let what = format!(
                "log entries are missing: the database has applied entries up to {}, but the write-ahead log begins \
                 after entry {}",
                meta.index, log.base
            );
            return Err(Error::damaged(member, what));
        }
        let old = match meta.version {
            Some(_) => Some(OldStore { index: meta.index, members: Members::of_database(&database)?, has_keys: false }),
            None => snap::newest(&snap, log.base, log.last.0)?.or_else(|| (log.base == 0).then(OldStore::default)),
        };
        let old =
            old.ok_or_else(|| Error::damaged(&snap, "the *.snap file that lists the members is missing or invalid"))?;
        let OldStore { index: members_index, members, has_keys: has_old_keys } = old;
        let wal_dir = wal_dir.to_owned();
        Ok(Directory { database, meta, log, members, has_old_keys, members_index, wal_dir, _replaced: replaced })
    }

    /// Goes through the whole log, also through entries that are not known to be committed. It applies those that
    /// change the members, and calls `each` with the requests that the database does not contain yet.
    ///
    /// # Errors
    /// If an entry is unreadable, and errors of `each`.
    pub fn replay<E: From<Error>>(&mut self, mut each: impl FnMut(&Entry) -> Result<(), E>) -> Result<(), E> {
        let Directory { log, members, members_index, has_old_keys, meta, wal_dir, .. } = self;
        log.entries(|entry| {
            let is_new = entry.index > meta.index;
            if entry.data.is_empty() || !is_new && entry.index <= *members_index {
                return Ok(());
            }
            let unreadable = || Error::damaged(wal_dir, format!("entry {} cannot be decoded", entry.index));
            let request = match entry.kind {
                0 => decode(&entry.data).ok_or_else(unreadable)?,
                1 if entry.index <= *members_index => return Ok(()),
                1 => return Ok(members.change(&entry.data).ok_or_else(unreadable)?),
                _ => return Err(unreadable().into()),
            };
            if let Some((id, name)) = request.published().filter(|_| entry.index > *members_index) {
                members.name(id, &name);
            }
            match request {
                Request { old: Some(old), .. } => *has_old_keys |= old.method == "PUT" && old.path.starts_with(b"/1/"),
                Request { old: None, publish: None } if is_new => each(&entry)?,
                Request { .. } => {} // applied above, or in the database
            }
            Ok(())
        })
    }
}

fn decode(data: &Bytes) -> Option<Request> {
    let old = || Some(Request { old: Some(OldRequest::decode(data.clone()).ok()?), publish: None });
    Request::decode(data.clone()).ok().or_else(old)
}

impl Request {
    /// The ID and the name, if a member publishes them.
    fn published(&self) -> Option<(u64, String)> {
        if let Some(Publish { member, attributes }) = &self.publish {
            return Some((*member, attributes.as_ref()?.name.clone()));
        }
        let old = self.old.as_ref()?;
        let member = id(old.path.strip_prefix(b"/0/members/")?.strip_suffix(b"/attributes")?)?;
        let json: serde_json::Value = serde_json::from_slice(&old.value).ok()?;
        Some((member, json["name"].as_str()?.to_owned()))
    }
}

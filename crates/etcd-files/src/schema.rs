//! What etcd keeps in its database, except for the messages that its API has, too.

use std::collections::BTreeMap;

use bytes::{Buf, Bytes};

use crate::{Database, Error};

/// The bucket with all versions of keys, by [`Place`].
pub const KEYS: &[u8] = b"key";
/// The bucket with the position in the log and the compacted revision.
pub const META: &[u8] = b"meta";
/// The bucket with each [`Lease`].
pub const LEASES: &[u8] = b"lease";
/// The bucket whose keys are alarms.
pub const ALARMS: &[u8] = b"alarm";
/// The bucket with [`AUTH_ENABLED`] and [`AUTH_REVISION`].
pub const AUTH: &[u8] = b"auth";
/// The bucket with users, by name.
pub const USERS: &[u8] = b"authUsers";
/// The bucket with roles, by name.
pub const ROLES: &[u8] = b"authRoles";
/// The bucket with members as JSON, by hexadecimal ID.
pub const MEMBERS: &[u8] = b"members";
/// The bucket with the hexadecimal IDs of former members.
pub const REMOVED_MEMBERS: &[u8] = b"members_removed";
/// The bucket with the version of the cluster.
pub const CLUSTER: &[u8] = b"cluster";

/// One byte: 1 if authentication is on.
pub const AUTH_ENABLED: &[u8] = b"authEnabled";
/// The auth revision.
pub const AUTH_REVISION: &[u8] = b"authRevision";

const INDEX: &[u8] = b"consistent_index";
const TERM: &[u8] = b"term";
const COMPACTIONS: [&[u8]; 2] = [b"finishedCompactRev", b"scheduledCompactRev"];
/// The newest format that is known here.
const VERSION_MAX: (u32, u32) = (3, 7);

/// The key of a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place {
    /// Its revision.
    pub revision: i64,
    /// Its number among the changes of that revision.
    pub sub: u32,
    /// True for a deletion.
    pub deleted: bool,
}

impl Place {
    /// None if the key has another form.
    #[must_use]
    pub fn decode(mut key: &[u8]) -> Option<Place> {
        let revision = key.try_get_i64().ok().filter(|revision| *revision >= 0)?;
        key = key.strip_prefix(b"_")?;
        let sub = key.try_get_u64().ok()?.try_into().ok()?;
        matches!(key, b"" | b"t").then_some(Place { revision, sub, deleted: !key.is_empty() })
    }

    /// The key.
    #[must_use]
    pub fn encode(self) -> Vec<u8> {
        let mark: &[u8] = if self.deleted { b"t" } else { b"" };
        [&self.revision.to_be_bytes()[..], b"_", &u64::from(self.sub).to_be_bytes(), mark].concat()
    }
}

/// A lease.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Lease {
    /// Its ID.
    #[prost(int64, tag = "1")]
    pub id: i64,
    /// Its time to live, in seconds.
    #[prost(int64, tag = "2")]
    pub ttl: i64,
}

/// The bucket [`META`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Meta {
    /// The last entry of the log that the database contains.
    pub index: u64,
    /// Its term. etcd 3.4 does not store it, and then it is zero.
    pub term: u64,
    /// The compacted revision, also if that compaction is not finished; or −1.
    pub compacted: i64,
    /// The version of the format, which etcd stores since 3.6.
    pub version: Option<String>,
}

impl Meta {
    /// Reads the bucket.
    ///
    /// # Errors
    /// If it is damaged, or belongs to a version of etcd that is not known.
    pub fn read(database: &Database) -> Result<Meta, Error> {
        let rows = small_bucket(database, META)?;
        let mut compacted = -1;
        for row in COMPACTIONS.iter().filter_map(|name| rows.get(*name)) {
            let place =
                Place::decode(row).ok_or_else(|| database.damaged("the compaction revision cannot be decoded"))?;
            compacted = compacted.max(place.revision);
        }
        let version = rows.get(&b"storageVersion"[..]).map(|text| String::from_utf8_lossy(text).into_owned());
        if let Some(version) = version.as_ref().filter(|version| !is_known(version)) {
            let (major, minor) = VERSION_MAX;
            let what = format!(
                "the file was written by etcd {version:?}, but only versions up to {major}.{minor} are supported: use \
                 a newer version of Kontiki, or copy from the running etcd with `kontiki import --from`"
            );
            return Err(Error::unusable(database.path(), what));
        }
        Ok(Meta { index: number(database, &rows, INDEX)?, term: number(database, &rows, TERM)?, compacted, version })
    }

    /// The rows in order, as etcd 3.5 has them, which later versions read, too. They recognize such a file by its term
    /// and its configuration, so it gets one with a single voter. A restore replaces that.
    #[must_use]
    pub fn rows(&self) -> BTreeMap<&'static [u8], Vec<u8>> {
        let mut rows = BTreeMap::from([
            (&b"confState"[..], br#"{"voters":[1],"auto_leave":false}"#.to_vec()),
            (INDEX, self.index.max(1).to_be_bytes().to_vec()),
            (TERM, self.term.max(1).to_be_bytes().to_vec()),
        ]);
        if self.compacted >= 0 {
            rows.extend(
                COMPACTIONS.map(|name| (name, Place { revision: self.compacted, sub: 0, deleted: false }.encode())),
            );
        }
        rows
    }
}

fn is_known(version: &str) -> bool {
    let mut numbers = version.split('.').map(|number| number.parse::<u32>().ok());
    numbers.next().flatten().zip(numbers.next().flatten()).is_some_and(|found| found <= VERSION_MAX)
}

/// True if authentication is on; and the auth revision.
///
/// # Errors
/// If the bucket is damaged.
pub fn auth_status(database: &Database) -> Result<(bool, u64), Error> {
    let rows = small_bucket(database, AUTH)?;
    let enabled = match rows.get(AUTH_ENABLED).map(|row| &row[..]) {
        None | Some([0]) => false,
        Some([1]) => true,
        Some(_) => return Err(database.damaged("the flag that enables authentication has an invalid value")),
    };
    Ok((enabled, number(database, &rows, AUTH_REVISION)?.max(1)))
}

/// All rows of a bucket.
///
/// # Errors
/// If it is damaged.
pub fn small_bucket(database: &Database, name: &[u8]) -> Result<BTreeMap<Bytes, Bytes>, Error> {
    let mut rows = BTreeMap::new();
    database.rows(name, |key, value| {
        rows.insert(key, value);
        Ok::<(), Error>(())
    })?;
    Ok(rows)
}

/// A counter. It is zero if it is missing.
fn number(database: &Database, rows: &BTreeMap<Bytes, Bytes>, name: &[u8]) -> Result<u64, Error> {
    let Some(row) = rows.get(name) else { return Ok(0) };
    let number = row[..].try_into().map(u64::from_be_bytes).ok().filter(|number| *number < 1 << 62);
    number.ok_or_else(|| database.damaged(format!("the value of {} cannot be decoded", name.escape_ascii())))
}

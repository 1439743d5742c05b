//! Copies etcd's database into a state.

use std::path::Path;

use bytes::Bytes;
use kontiki_api::{auth, kv as mvccpb, rpc};
use kontiki_cli::progress::Progress;
use kontiki_etcd_files::schema::{self, Lease, Meta, Place};
use kontiki_etcd_files::{Database, Error as FileError};
use kontiki_kv::{
    Accounts, Alarm, Command, KeyRange, KeyValue, LEASE_TTL_MAX, LoadError, Loader, PasswordHash, Permission,
    PermissionKind, Written,
};
use prost::Message;

use super::scratch::Scratch;
use super::{Error, temporary_file};

/// What `snapshot status` shows of a database.
#[derive(Debug)]
pub struct Summary {
    /// The CRC-32C of all buckets and rows, as etcdutl computes it.
    pub hash: u32,
    /// The store's revision.
    pub revision: i64,
    /// The number of puts and deletions that are kept.
    pub versions: u64,
    /// The length of the file.
    pub bytes: u64,
    /// Its position in the log, and its version.
    pub meta: Meta,
}

/// Reads and decodes all of a database.
pub fn summary(database: &Database) -> Result<Summary, Error> {
    let meta = Meta::read(database)?;
    let progress = Progress::of_bytes("checking", database.bytes());
    let (mut hash, mut revision, mut versions) = (0, meta.compacted.max(1), 0);
    for name in database.bucket_names() {
        hash = crc32c::crc32c_append(hash, name);
        database.rows(name, |key, row| {
            progress.advance((key.len() + row.len()) as u64);
            hash = crc32c::crc32c_append(crc32c::crc32c_append(hash, &key), &row);
            if name == schema::KEYS
                && let Some(written) = version(database, &meta, &key, row)?
            {
                (revision, versions) = (revision.max(written.kv.mod_revision), versions + 1);
            }
            Ok::<(), FileError>(())
        })?;
    }
    leases(database)?;
    accounts(database)?;
    Ok(Summary { hash, revision, versions, bytes: database.bytes(), meta })
}

/// Copies a database into a state in a temporary file near this path.
pub fn load(database: &Database, meta: &Meta, near: &Path) -> Result<Loader, Error> {
    let failed = |error| match error {
        LoadError::Storage(error) => Error::State(error),
        impossible => database.damaged(impossible).into(),
    };
    let file = Scratch::new(temporary_file(near)?);
    let mut loader = Loader::create(file, meta.compacted, &leases(database)?, &accounts(database)?).map_err(failed)?;
    let progress = Progress::of_bytes("reading", database.bytes());
    database.rows(schema::KEYS, |key, row| {
        progress.advance((key.len() + row.len()) as u64);
        version(database, meta, &key, row)?.map_or(Ok(()), |written| loader.version(&written).map_err(failed))
    })?;
    drop(progress);
    for id in loader.end_history()? {
        eprintln!(
            "WARNING: etcd has keys attached to lease {id:x}, which does not exist, so these keys never expire. The \
             keys were imported; to delete them, run `kontiki ctl lease revoke {id:x}`"
        );
    }
    for key in schema::small_bucket(database, schema::ALARMS)?.into_keys() {
        let raised =
            rpc::AlarmMember::decode(key).map_err(|_| database.damaged("an alarm record cannot be decoded"))?;
        if let Some(alarm) = alarm(raised.alarm) {
            loader.apply(&Command::Alarm { raise: true, member: raised.member_id, alarm })?;
        }
    }
    Ok(loader)
}

/// Decodes a row of the history. None for the empty row by which etcdutl raises the revision.
pub fn version(database: &Database, meta: &Meta, key: &[u8], row: Bytes) -> Result<Option<Written>, FileError> {
    let place = Place::decode(key)
        .ok_or_else(|| database.damaged("a revision number in the `key` bucket cannot be decoded"))?;
    let Place { revision, sub, deleted } = place;
    if row.is_empty() && revision <= meta.compacted {
        return Ok(None);
    }
    let kv = mvccpb::KeyValue::decode(row).ok().filter(|kv| deleted || kv.mod_revision == revision);
    let kv = kv.ok_or_else(|| database.damaged(format!("a key at revision {revision} cannot be decoded")))?;
    let mvccpb::KeyValue { key, create_revision, version, value, lease, .. } = kv;
    Ok(Some(Written {
        kv: KeyValue { key, create_revision, mod_revision: revision, version, value, lease },
        sub,
        deleted,
    }))
}

/// The ID and the time to live of each lease.
pub fn leases(database: &Database) -> Result<Vec<(i64, i64)>, FileError> {
    let mut leases = Vec::new();
    database.rows(schema::LEASES, |key, row| {
        let is_sound = |lease: &Lease| key[..] == lease.id.to_be_bytes() && (1..=LEASE_TTL_MAX).contains(&lease.ttl);
        let lease =
            Lease::decode(row).ok().filter(is_sound).ok_or_else(|| database.damaged("a lease record is invalid"))?;
        leases.push((lease.id, lease.ttl));
        Ok::<(), FileError>(())
    })?;
    Ok(leases)
}

/// The users and roles.
pub fn accounts(database: &Database) -> Result<Accounts, FileError> {
    let (enabled, revision) = schema::auth_status(database)?;
    let mut accounts = Accounts { enabled, revision, ..Accounts::default() };
    let unreadable =
        |name: &Bytes| database.damaged(format!("the user or role \"{}\" cannot be decoded", name.escape_ascii()));
    let text = |name: &Bytes| String::from_utf8(name.to_vec()).map_err(|_| unreadable(name));
    for (name, row) in schema::small_bucket(database, schema::USERS)? {
        let user = auth::User::decode(row).ok().filter(|user| user.name == name).ok_or_else(|| unreadable(&name))?;
        let has_password = !user.options.is_some_and(|options| options.no_password);
        accounts.users.push((text(&name)?, has_password.then_some(PasswordHash(user.password)), user.roles));
    }
    for (name, row) in schema::small_bucket(database, schema::ROLES)? {
        let role = auth::Role::decode(row).ok().filter(|role| role.name == name).ok_or_else(|| unreadable(&name))?;
        accounts.roles.push((text(&name)?, role.key_permission.into_iter().filter_map(permission).collect()));
    }
    Ok(accounts)
}

/// None if it grants nothing. Old versions of etcd store such permissions.
pub fn permission(given: auth::Permission) -> Option<Permission> {
    let kinds = [PermissionKind::Read, PermissionKind::Write, PermissionKind::ReadWrite];
    let kind = *kinds.get(usize::try_from(given.perm_type).ok()?)?;
    let auth::Permission { key, range_end, .. } = given;
    let is_range = range_end.is_empty() || range_end[..] == [0] || key < range_end;
    is_range.then_some(Permission { kind, range: KeyRange { key, range_end } })
}

/// The alarm with this number.
pub fn alarm(number: i32) -> Option<Alarm> {
    match number {
        1 => Some(Alarm::NoSpace),
        2 => Some(Alarm::Corrupt),
        _ => None,
    }
}

/// The state in a snapshot of etcd. It is kept in a temporary file close to `near`.
pub fn snapshot(path: &Path, check_digest: bool, near: &Path) -> Result<kontiki_kv::SnapshotSource, Error> {
    let database = open_snapshot(path, check_digest)?;
    let meta = Meta::read(&database)?;
    Ok(load(&database, &meta, near)?.finish(meta.index.max(1), meta.term.max(1))?)
}

/// Opens a snapshot of etcd.
pub fn open_snapshot(path: &Path, check_digest: bool) -> Result<Database, Error> {
    let database = Database::open_snapshot(path, check_digest)?;
    if check_digest && !database.has_digest() {
        eprintln!(
            "WARNING: the snapshot has no integrity hash, so corrupt values cannot be detected. If the file is a \
             copy of member/snap/db, it lacks the most recent writes: use `kontiki import --data-dir`, which also \
             replays etcd's write-ahead log"
        );
    }
    Ok(database)
}

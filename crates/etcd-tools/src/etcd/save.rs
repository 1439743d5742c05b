//! Writes a state as a snapshot of etcd.

use std::fs::File;
use std::path::Path;

use kontiki_api::{auth, kv as mvccpb, rpc};
use kontiki_cli::progress::Progress;
use kontiki_etcd_files::schema::{self, Lease, Meta, Place};
use kontiki_etcd_files::{DatabaseWriter, Error as FileError};
use kontiki_kv::{Accounts, Alarm, KeyValue, Permission, PermissionKind, Reader, Written};
use kontiki_world::steady::SYNC_BYTES;
use prost::Message;

use super::Error;

/// Writes the snapshot into an empty file, which `path` names in messages. Returns its length. `marker` is the name
/// of an additional role without permissions.
pub fn save(state: &Reader, marker: Option<&str>, file: &File, path: &Path) -> Result<u64, Error> {
    let io = FileError::io("write", path);
    let mut writer = DatabaseWriter::new(file);
    let progress = Progress::of_bytes("writing", state.size().1);
    // A store that was the standby of a prefix has revisions without changes. etcd has such gaps only in its compacted
    // history, and would otherwise start at the revision of the last change.
    let mut compacted = state.compacted();
    let mut last = compacted.max(1);
    let mut unsynced = 0;
    state.history(|Written { kv, sub, deleted }| {
        let KeyValue { key, create_revision, mod_revision, version, value, lease } = kv;
        if mod_revision > last + 1 {
            compacted = mod_revision - 1;
        }
        last = last.max(mod_revision);
        let row = match deleted {
            true => mvccpb::KeyValue { key, ..mvccpb::KeyValue::default() },
            false => mvccpb::KeyValue { key, create_revision, mod_revision, version, value, lease },
        };
        progress.advance(row.encoded_len() as u64);
        unsynced += row.encoded_len() as u64;
        if unsynced >= SYNC_BYTES {
            file.sync_data().map_err(&io)?;
            unsynced = 0;
        }
        let place = Place { revision: mod_revision, sub, deleted };
        writer.put(place.encode(), row.encode_to_vec()).map_err(|error| Error::File(io(error)))
    })?;
    writer.end_bucket(schema::KEYS).map_err(&io)?;
    if state.revision() > last {
        compacted = state.revision();
    }
    for (name, mut rows) in other_buckets(state, marker, compacted)? {
        rows.sort();
        rows.into_iter().try_for_each(|(key, row)| writer.put(key, row)).map_err(&io)?;
        writer.end_bucket(name).map_err(&io)?;
    }
    Ok(writer.finish().map_err(&io)?)
}

type Rows = Vec<(Vec<u8>, Vec<u8>)>;

fn other_buckets(state: &Reader, marker: Option<&str>, compacted: i64) -> Result<[(&'static [u8], Rows); 9], Error> {
    let (index, term) = state.applied();
    let meta = Meta { index, term, compacted, version: None };
    let lease = |(id, ttl): (i64, i64)| (id.to_be_bytes().to_vec(), Lease { id, ttl }.encode_to_vec());
    let alarm = |(member_id, alarm)| {
        // etcd clears an alarm by these bytes, so they must be the ones that it would write.
        (rpc::AlarmMember { member_id, alarm: alarm_number(alarm) }.encode_to_vec(), Vec::new())
    };
    let Accounts { enabled, revision, users, mut roles } = state.accounts();
    if let Some(marker) = marker.filter(|marker| !roles.iter().any(|(name, _)| name == marker)) {
        roles.push((marker.to_owned(), Vec::new()));
    }
    let users = users.into_iter().map(|(name, password, roles)| {
        let options = Some(auth::UserAddOptions { no_password: password.is_none() });
        let password = password.map(|hash| hash.0).unwrap_or_default();
        (name.clone().into_bytes(), auth::User { name: name.into(), password, roles, options }.encode_to_vec())
    });
    let roles = roles.into_iter().map(|(name, permissions)| {
        let key_permission = permissions.into_iter().map(permission).collect();
        (name.clone().into_bytes(), auth::Role { name: name.into(), key_permission }.encode_to_vec())
    });
    let status =
        [(schema::AUTH_ENABLED, vec![enabled.into()]), (schema::AUTH_REVISION, revision.to_be_bytes().to_vec())];
    Ok([
        (schema::META, meta.rows().into_iter().map(|(key, row)| (key.to_vec(), row)).collect()),
        (schema::LEASES, state.leases()?.into_iter().map(lease).collect()),
        (schema::ALARMS, state.alarms()?.into_iter().map(alarm).collect()),
        (schema::AUTH, status.into_iter().map(|(key, row)| (key.to_vec(), row)).collect()),
        (schema::USERS, users.collect()),
        (schema::ROLES, roles.collect()),
        // A restore writes these.
        (schema::MEMBERS, Rows::new()),
        (schema::REMOVED_MEMBERS, Rows::new()),
        (schema::CLUSTER, Rows::new()),
    ])
}

/// A permission as etcd encodes it.
pub fn permission(Permission { kind, range }: Permission) -> auth::Permission {
    let kind = match kind {
        PermissionKind::Read => auth::permission::Type::Read,
        PermissionKind::Write => auth::permission::Type::Write,
        PermissionKind::ReadWrite => auth::permission::Type::Readwrite,
    };
    auth::Permission { perm_type: kind.into(), key: range.key, range_end: range.range_end }
}

/// An alarm as etcd encodes it.
pub fn alarm_number(alarm: Alarm) -> i32 {
    match alarm {
        Alarm::NoSpace => rpc::AlarmType::Nospace.into(),
        Alarm::Corrupt => rpc::AlarmType::Corrupt.into(),
    }
}

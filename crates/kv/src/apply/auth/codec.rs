//! Encodes the rows of users, roles and tokens. `docs/internals/formats/state.md` describes the bytes.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use kontiki_code_size::CollectTree;

use super::ranges::Grants;
use super::records::{Role, User};
use super::tokens::Token;
use crate::error::KvError;
use crate::request::TokenDigest;
use crate::request::codec::auth::{read_password, read_permission, write_password, write_permission};
use crate::request::codec::{DecodeError, Decoder};
use crate::table::Table;
use crate::wire::{Wire, put_bytes, put_varint};

/// Encodes the row with the switch and the revision.
pub(super) fn encode_state(enabled: bool, revision: u64) -> Bytes {
    let mut out = vec![u8::from(enabled)];
    put_varint(&mut out, revision);
    out.into()
}

pub(super) fn decode_state(row: &Bytes) -> Result<(bool, u64), KvError> {
    whole(Table::Auth, row, |decoder| Ok((decoder.flags(1)? == 1, decoder.varint()?)))
}

/// Encodes a user. The name is the row's key.
pub(super) fn encode_user(user: &User) -> Bytes {
    let mut out = Vec::new();
    write_password(&mut out, user.password.as_ref());
    put_varint(&mut out, user.since);
    put_varint(&mut out, user.roles.len() as u64);
    user.roles.iter().for_each(|role| put_bytes(&mut out, role.as_bytes()));
    out.into()
}

/// Decodes a user, without the permissions that follow from the roles.
pub(super) fn decode_user(name: &[u8], row: &Bytes) -> Result<User, KvError> {
    let name = name_of(Table::AuthUsers, name)?;
    whole(Table::AuthUsers, row, |decoder| {
        let (password, since) = (read_password(decoder)?, decoder.varint()?);
        let roles: Vec<String> = decoder.list(Decoder::text)?;
        let roles: BTreeSet<Arc<str>> = roles.into_iter().map(Arc::from).collect_set();
        Ok(User { name, password, since, roles, grants: Arc::new(Grants::default()) })
    })
}

/// Encodes a role. The name is the row's key.
pub(super) fn encode_role(role: &Role) -> Bytes {
    let mut out = Vec::new();
    put_varint(&mut out, role.permissions.len() as u64);
    role.permissions.iter().for_each(|permission| write_permission(&mut out, permission));
    out.into()
}

pub(super) fn decode_role(name: &[u8], row: &Bytes) -> Result<Role, KvError> {
    let name = name_of(Table::AuthRoles, name)?;
    let permissions = whole(Table::AuthRoles, row, |decoder| decoder.list(read_permission))?;
    Ok(Role { name, permissions })
}

/// Encodes a token. Its hash is the row's key.
pub(super) fn encode_token(token: &Token) -> Bytes {
    let mut out = Vec::new();
    put_varint(&mut out, token.index);
    put_bytes(&mut out, token.user.as_bytes());
    out.into()
}

pub(super) fn decode_token(digest: &[u8], row: &Bytes) -> Result<(TokenDigest, Token), KvError> {
    let table = Table::AuthTokens;
    let digest = digest.try_into().map_err(|_| KvError::Damaged { table, what: "invalid key length" })?;
    let (index, user) = whole(table, row, |decoder| Ok((decoder.varint()?, decoder.text()?)))?;
    Ok((digest, Token { user: user.into(), index }))
}

fn name_of(table: Table, name: &[u8]) -> Result<Arc<str>, KvError> {
    std::str::from_utf8(name).map(Arc::from).map_err(|_| KvError::Damaged { table, what: "name is not valid UTF-8" })
}

/// Decodes a whole row.
fn whole<T>(
    table: Table,
    row: &Bytes,
    read: impl FnOnce(&mut Decoder<'_>) -> Result<T, DecodeError>,
) -> Result<T, KvError> {
    let mut decoder = Decoder { wire: Wire::new(row), whole: row };
    let value = read(&mut decoder).ok().filter(|_| decoder.wire.remaining() == 0);
    value.ok_or(KvError::Damaged { table, what: "malformed user, role or token" })
}

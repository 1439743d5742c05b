//! Encodes commands about users, roles and tokens.

use super::decode::Decoder;
use super::encode::write_key_range;
use super::layout::DecodeError;
use crate::request::{AuthCommand, PasswordHash, Permission, PermissionKind, TokenDigest};
use crate::wire::{put_bytes, put_varint};

const ENABLE: u8 = 20;
const DISABLE: u8 = 21;
const USER_ADD: u8 = 22;
const USER_DELETE: u8 = 23;
const USER_CHANGE_PASSWORD: u8 = 24;
const USER_GRANT_ROLE: u8 = 25;
const USER_REVOKE_ROLE: u8 = 26;
const ROLE_ADD: u8 = 27;
const ROLE_DELETE: u8 = 28;
const ROLE_GRANT_PERMISSION: u8 = 29;
const ROLE_REVOKE_PERMISSION: u8 = 30;
const ISSUE_TOKEN: u8 = 31;
const RENEW_TOKEN: u8 = 32;
const EXPIRE_TOKENS: u8 = 33;

/// Appends a command's kind and fields.
pub(crate) fn encode_command(out: &mut Vec<u8>, command: &AuthCommand) {
    match command {
        AuthCommand::Enable => out.push(ENABLE),
        AuthCommand::Disable => out.push(DISABLE),
        AuthCommand::UserAdd { name, password } => {
            put_texts(out, USER_ADD, &[name]);
            write_password(out, password.as_ref());
        }
        AuthCommand::UserDelete { name } => put_texts(out, USER_DELETE, &[name]),
        AuthCommand::UserChangePassword { name, password } => {
            put_texts(out, USER_CHANGE_PASSWORD, &[name]);
            put_bytes(out, &password.0);
        }
        AuthCommand::UserGrantRole { user, role } => put_texts(out, USER_GRANT_ROLE, &[user, role]),
        AuthCommand::UserRevokeRole { user, role } => put_texts(out, USER_REVOKE_ROLE, &[user, role]),
        AuthCommand::RoleAdd { name } => put_texts(out, ROLE_ADD, &[name]),
        AuthCommand::RoleDelete { name } => put_texts(out, ROLE_DELETE, &[name]),
        AuthCommand::RoleGrantPermission { role, permission } => {
            put_texts(out, ROLE_GRANT_PERMISSION, &[role]);
            write_permission(out, permission);
        }
        AuthCommand::RoleRevokePermission { role, range } => {
            put_texts(out, ROLE_REVOKE_PERMISSION, &[role]);
            write_key_range(out, range);
        }
        AuthCommand::IssueToken { user, since, digest } => {
            put_texts(out, ISSUE_TOKEN, &[user]);
            put_varint(out, *since);
            out.extend_from_slice(digest);
        }
        AuthCommand::RenewToken { digest } => {
            out.push(RENEW_TOKEN);
            out.extend_from_slice(digest);
        }
        AuthCommand::ExpireTokens { digests } => {
            out.push(EXPIRE_TOKENS);
            put_varint(out, digests.len() as u64);
            digests.iter().for_each(|digest| out.extend_from_slice(digest));
        }
    }
}

/// Decodes the fields of a command. Returns none if the kind is not one of these.
pub(crate) fn decode_command(kind: u8, decoder: &mut Decoder<'_>) -> Result<Option<AuthCommand>, DecodeError> {
    Ok(Some(match kind {
        ENABLE => AuthCommand::Enable,
        DISABLE => AuthCommand::Disable,
        USER_ADD => AuthCommand::UserAdd { name: decoder.text()?, password: read_password(decoder)? },
        USER_DELETE => AuthCommand::UserDelete { name: decoder.text()? },
        USER_CHANGE_PASSWORD => {
            AuthCommand::UserChangePassword { name: decoder.text()?, password: PasswordHash(decoder.bytes()?) }
        }
        USER_GRANT_ROLE => AuthCommand::UserGrantRole { user: decoder.text()?, role: decoder.text()? },
        USER_REVOKE_ROLE => AuthCommand::UserRevokeRole { user: decoder.text()?, role: decoder.text()? },
        ROLE_ADD => AuthCommand::RoleAdd { name: decoder.text()? },
        ROLE_DELETE => AuthCommand::RoleDelete { name: decoder.text()? },
        ROLE_GRANT_PERMISSION => {
            AuthCommand::RoleGrantPermission { role: decoder.text()?, permission: read_permission(decoder)? }
        }
        ROLE_REVOKE_PERMISSION => {
            AuthCommand::RoleRevokePermission { role: decoder.text()?, range: decoder.key_range()? }
        }
        ISSUE_TOKEN => {
            AuthCommand::IssueToken { user: decoder.text()?, since: decoder.varint()?, digest: read_digest(decoder)? }
        }
        RENEW_TOKEN => AuthCommand::RenewToken { digest: read_digest(decoder)? },
        EXPIRE_TOKENS => AuthCommand::ExpireTokens { digests: decoder.list(read_digest)? },
        _ => return Ok(None),
    }))
}

fn put_texts(out: &mut Vec<u8>, kind: u8, texts: &[&str]) {
    out.push(kind);
    texts.iter().for_each(|text| put_bytes(out, text.as_bytes()));
}

pub(crate) fn write_password(out: &mut Vec<u8>, password: Option<&PasswordHash>) {
    out.push(u8::from(password.is_some()));
    if let Some(password) = password {
        put_bytes(out, &password.0);
    }
}

pub(crate) fn read_password(decoder: &mut Decoder<'_>) -> Result<Option<PasswordHash>, DecodeError> {
    Ok(if decoder.flags(1)? == 1 { Some(PasswordHash(decoder.bytes()?)) } else { None })
}

pub(crate) fn write_permission(out: &mut Vec<u8>, permission: &Permission) {
    out.push(match permission.kind {
        PermissionKind::Read => 0,
        PermissionKind::Write => 1,
        PermissionKind::ReadWrite => 2,
    });
    write_key_range(out, &permission.range);
}

pub(crate) fn read_permission(decoder: &mut Decoder<'_>) -> Result<Permission, DecodeError> {
    let kind = match decoder.byte()? {
        0 => PermissionKind::Read,
        1 => PermissionKind::Write,
        2 => PermissionKind::ReadWrite,
        found => return Err(decoder.unknown("permission", found)),
    };
    Ok(Permission { kind, range: decoder.key_range()? })
}

fn read_digest(decoder: &mut Decoder<'_>) -> Result<TokenDigest, DecodeError> {
    let mut digest = [0; 32];
    for byte in &mut digest {
        *byte = decoder.byte()?;
    }
    Ok(digest)
}

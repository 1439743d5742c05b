//! Changes of users, roles and tokens.

use std::fmt;

use bytes::Bytes;

use crate::request::KeyRange;

/// A bcrypt hash of a password. Its debug output does not show it.
#[derive(Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct PasswordHash(pub Bytes);

impl fmt::Debug for PasswordHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PasswordHash(…)")
    }
}

/// The SHA-256 of a simple token. The token itself is not stored.
pub type TokenDigest = [u8; 32];

/// A change of users, roles or tokens.
#[derive(Clone, PartialEq, Eq)]
pub enum AuthCommand {
    /// Switches authentication on.
    Enable,
    /// Switches authentication off.
    Disable,
    /// Adds a user. A user without a password authenticates in another way, such as a certificate.
    UserAdd {
        /// The name.
        name: String,
        /// The password, hashed.
        password: Option<PasswordHash>,
    },
    /// Removes a user.
    UserDelete {
        /// The name.
        name: String,
    },
    /// Changes a password.
    UserChangePassword {
        /// The user.
        name: String,
        /// The new password, hashed.
        password: PasswordHash,
    },
    /// Gives a user a role.
    UserGrantRole {
        /// The user.
        user: String,
        /// The role.
        role: String,
    },
    /// Takes a role from a user.
    UserRevokeRole {
        /// The user.
        user: String,
        /// The role.
        role: String,
    },
    /// Adds a role without permissions.
    RoleAdd {
        /// The name.
        name: String,
    },
    /// Removes a role, also from the users who have it.
    RoleDelete {
        /// The name.
        name: String,
    },
    /// Gives a role a permission. If the role has one with the same range, this replaces it.
    RoleGrantPermission {
        /// The role.
        role: String,
        /// The permission.
        permission: Permission,
    },
    /// Takes a permission from a role.
    RoleRevokePermission {
        /// The role.
        role: String,
        /// The permission's range.
        range: KeyRange,
    },
    /// Issues a simple token to a user whose password was checked.
    IssueToken {
        /// The user.
        user: String,
        /// [`User::since`](crate::User::since) when the password was checked.
        since: u64,
        /// The token, hashed.
        digest: TokenDigest,
    },
    /// A token was used, so it expires later.
    RenewToken {
        /// The token, hashed.
        digest: TokenDigest,
    },
    /// Tokens have expired.
    ExpireTokens {
        /// The tokens, hashed.
        digests: Vec<TokenDigest>,
    },
}

impl AuthCommand {
    /// Roughly the bytes that the command adds to the users and roles. Zero if it only removes or replaces something.
    #[must_use]
    pub fn added_bytes(&self) -> u64 {
        /// As for a put.
        const OVERHEAD: usize = 256;
        let bytes = match self {
            AuthCommand::UserAdd { name, .. } | AuthCommand::RoleAdd { name } => OVERHEAD + name.len(),
            AuthCommand::UserGrantRole { role, .. } => OVERHEAD + role.len(),
            AuthCommand::RoleGrantPermission { permission, .. } => {
                OVERHEAD + permission.range.key.len() + permission.range.range_end.len()
            }
            // Each token holds the name. Ordinary users must be able to log in to a full store and delete keys.
            AuthCommand::IssueToken { user, .. } => user.len().saturating_sub(OVERHEAD),
            AuthCommand::Enable
            | AuthCommand::Disable
            | AuthCommand::UserDelete { .. }
            | AuthCommand::UserChangePassword { .. }
            | AuthCommand::UserRevokeRole { .. }
            | AuthCommand::RoleDelete { .. }
            | AuthCommand::RoleRevokePermission { .. }
            | AuthCommand::RenewToken { .. }
            | AuthCommand::ExpireTokens { .. } => 0,
        };
        bytes as u64
    }
}

impl fmt::Debug for AuthCommand {
    /// Shows names, but no hashes.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            AuthCommand::Enable => f.write_str("Enable"),
            AuthCommand::Disable => f.write_str("Disable"),
            AuthCommand::UserAdd { name, .. } => write!(f, "UserAdd({name})"),
            AuthCommand::UserDelete { name } => write!(f, "UserDelete({name})"),
            AuthCommand::UserChangePassword { name, .. } => write!(f, "UserChangePassword({name})"),
            AuthCommand::UserGrantRole { user, role } => write!(f, "UserGrantRole({user}, {role})"),
            AuthCommand::UserRevokeRole { user, role } => write!(f, "UserRevokeRole({user}, {role})"),
            AuthCommand::RoleAdd { name } => write!(f, "RoleAdd({name})"),
            AuthCommand::RoleDelete { name } => write!(f, "RoleDelete({name})"),
            AuthCommand::RoleGrantPermission { role, permission } => {
                write!(f, "RoleGrantPermission({role}, {permission:?})")
            }
            AuthCommand::RoleRevokePermission { role, range } => write!(f, "RoleRevokePermission({role}, {range:?})"),
            AuthCommand::IssueToken { user, .. } => write!(f, "IssueToken({user})"),
            AuthCommand::RenewToken { .. } => f.write_str("RenewToken"),
            AuthCommand::ExpireTokens { digests } => write!(f, "ExpireTokens({})", digests.len()),
        }
    }
}

impl AuthCommand {
    /// A short name of the command, for dumps and counters.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match self {
            AuthCommand::Enable => "auth enable",
            AuthCommand::Disable => "auth disable",
            AuthCommand::UserAdd { .. } => "user add",
            AuthCommand::UserDelete { .. } => "user delete",
            AuthCommand::UserChangePassword { .. } => "user change password",
            AuthCommand::UserGrantRole { .. } => "user grant role",
            AuthCommand::UserRevokeRole { .. } => "user revoke role",
            AuthCommand::RoleAdd { .. } => "role add",
            AuthCommand::RoleDelete { .. } => "role delete",
            AuthCommand::RoleGrantPermission { .. } => "role grant permission",
            AuthCommand::RoleRevokePermission { .. } => "role revoke permission",
            AuthCommand::IssueToken { .. } => "token issue",
            AuthCommand::RenewToken { .. } => "token renew",
            AuthCommand::ExpireTokens { .. } => "token expire",
        }
    }
}

/// The result of a change of users, roles or tokens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuthReply {
    /// The change was made.
    Done,
    /// A token was issued.
    Issued {
        /// The index of the entry that issued it, which is also the last part of the token.
        index: u64,
    },
}

/// A permission of a role.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Permission {
    /// What is permitted.
    pub kind: PermissionKind,
    /// The keys for which it is permitted.
    pub range: KeyRange,
}

/// Kinds of permission.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum PermissionKind {
    /// Reading.
    Read,
    /// Writing.
    Write,
    /// Both.
    ReadWrite,
}

impl PermissionKind {
    /// True if reading is permitted.
    #[must_use]
    pub fn reads(self) -> bool {
        matches!(self, PermissionKind::Read | PermissionKind::ReadWrite)
    }

    /// True if writing is permitted.
    #[must_use]
    pub fn writes(self) -> bool {
        matches!(self, PermissionKind::Write | PermissionKind::ReadWrite)
    }
}

/// Users and roles, without tokens.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Accounts {
    /// True if authentication is on.
    pub enabled: bool,
    /// The auth revision.
    pub revision: u64,
    /// Each user's name, password and roles.
    pub users: Vec<(String, Option<PasswordHash>, Vec<String>)>,
    /// Each role's name and permissions.
    pub roles: Vec<(String, Vec<Permission>)>,
}

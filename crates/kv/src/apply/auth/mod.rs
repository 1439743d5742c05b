//! Users, roles, permissions and tokens, which are replicated like everything else.
//!
//! - [`AuthCommand`](crate::AuthCommand) changes them according to the rules in `rules`. `records` defines users and
//!   roles.
//! - `ranges` has the permissions of a role as a sorted union of ranges, which all users with that role share. A
//!   decision takes logarithmic time for each role of the user.
//! - `access` decides about a decoded request. The server asks it before it carries out a request, and every member
//!   asks it again when the entry is applied, if the entry has a user ([`Proposer`]).
//! - `tokens` has the simple tokens that were issued, as hashes. The `store` crate decides how long a token lives, and
//!   ends it with a command.
//!
//! Passwords never come here: commands only have their bcrypt hashes.

mod access;
mod codec;
mod ranges;
mod records;
mod rules;
#[cfg(test)]
mod tests;
mod tokens;

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use bytes::Bytes;

use crate::error::KvError;
use crate::read::row_scan::RowScan;
use crate::read::view::View;
use crate::table::Table;

pub use access::{Access, Need, Proposer, Subject, needs_of};
pub(crate) use access::{authorize, permit_all, user_to_check};
pub use ranges::Grants;
pub use records::{ROOT, Role, User};
pub(crate) use rules::{apply, end_earlier_tokens, load, replace};
pub use tokens::Token;
pub(crate) use tokens::Tokens;

/// The row of the table `auth` with the switch and the revision.
pub(crate) const STATE_ROW: &[u8] = b"state";

/// Whether authentication is on, according to the value of that row.
pub(crate) fn is_enabled_in(row: &Bytes) -> Result<bool, KvError> {
    Ok(codec::decode_state(row)?.0)
}

/// The tables in memory. Compared with keys there are few users and roles, and every request needs them.
#[derive(Clone, Debug)]
pub(crate) struct Auth {
    pub(crate) enabled: bool,
    /// Grows with each change of users and roles.
    pub(crate) revision: u64,
    pub(crate) users: BTreeMap<Arc<str>, Arc<User>>,
    pub(crate) roles: BTreeMap<Arc<str>, Arc<Role>>,
    /// The permissions of each role in the form for decisions.
    role_grants: BTreeMap<Arc<str>, Grants>,
    pub(crate) tokens: Tokens,
}

/// The tables, shared with a [stand-in](crate::Kv::detach) until they are changed.
#[derive(Clone, Debug)]
pub(crate) struct SharedAuth(pub Arc<Auth>);

impl Deref for SharedAuth {
    type Target = Auth;

    fn deref(&self) -> &Auth {
        &self.0
    }
}

impl DerefMut for SharedAuth {
    fn deref_mut(&mut self) -> &mut Auth {
        Arc::make_mut(&mut self.0)
    }
}

impl Default for Auth {
    fn default() -> Auth {
        let (users, roles) = (BTreeMap::new(), BTreeMap::new());
        Auth { enabled: false, revision: 1, users, roles, role_grants: BTreeMap::new(), tokens: Tokens::default() }
    }
}

impl Auth {
    /// Loads the tables.
    pub(crate) fn load(view: &View) -> Result<Auth, KvError> {
        let mut auth = Auth::default();
        if let Some(row) = view.get(Table::Auth, STATE_ROW)? {
            (auth.enabled, auth.revision) = codec::decode_state(&row)?;
        }
        for row in RowScan::all(view, Table::AuthRoles) {
            let (name, row) = row?;
            let role = codec::decode_role(&name, &row)?;
            auth.insert_role(role);
        }
        for row in RowScan::all(view, Table::AuthUsers) {
            let (name, row) = row?;
            let mut user = codec::decode_user(&name, &row)?;
            user.grants = Arc::new(auth.grants_of(&user));
            auth.users.insert(Arc::clone(&user.name), Arc::new(user));
        }
        for row in RowScan::all(view, Table::AuthTokens) {
            let (digest, row) = row?;
            let (digest, mut token) = codec::decode_token(&digest, &row)?;
            if let Some(user) = auth.users.get(&token.user) {
                token.user = Arc::clone(&user.name); // one copy of the name for all tokens
            }
            auth.tokens.insert(digest, token);
        }
        Ok(auth)
    }

    /// The union of the permissions of a user's roles.
    fn grants_of(&self, user: &User) -> Grants {
        Grants::union(user.roles.iter().filter_map(|role| self.role_grants.get(role)))
    }

    /// Adds or replaces a role. The grants of its users must be computed again.
    fn insert_role(&mut self, role: Role) {
        self.role_grants.insert(Arc::clone(&role.name), Grants::of(role.permissions.iter()));
        self.roles.insert(Arc::clone(&role.name), Arc::new(role));
    }

    fn remove_role(&mut self, name: &str) {
        self.role_grants.remove(name);
        self.roles.remove(name);
    }

    /// About the memory of the users and roles, without the tokens.
    pub(crate) fn memory_bytes(&self) -> usize {
        /// For a user, a role, a permission, or a role of a user.
        const ENTRY_BYTES: usize = 320;
        let mut bytes = 0;
        for user in self.users.values() {
            bytes += ENTRY_BYTES + user.name.len() + user.password.as_ref().map_or(0, |hash| hash.0.len());
            bytes += user.roles.iter().map(|role| ENTRY_BYTES + role.len()).sum::<usize>();
        }
        for role in self.roles.values() {
            bytes += ENTRY_BYTES + role.name.len();
            // The grants have up to two more copies of a key.
            let ranges = role.permissions.iter().map(|permission| &permission.range);
            bytes += ranges.map(|range| ENTRY_BYTES + 3 * range.key.len() + range.range_end.len()).sum::<usize>();
        }
        bytes
    }

    /// The row that has the switch and the revision.
    fn state_row(&self) -> Bytes {
        codec::encode_state(self.enabled, self.revision)
    }
}

/// Checks that a row can be decoded.
pub(crate) fn check_row(table: Table, key: &[u8], row: &[u8]) -> Result<(), KvError> {
    let row = &Bytes::copy_from_slice(row);
    match table {
        Table::Auth => codec::decode_state(row).map(|_| ()),
        Table::AuthUsers => codec::decode_user(key, row).map(|_| ()),
        Table::AuthRoles => codec::decode_role(key, row).map(|_| ()),
        Table::AuthTokens => codec::decode_token(key, row).map(|_| ()),
        other => panic!("{} is no table of users and roles", other.name()),
    }
}

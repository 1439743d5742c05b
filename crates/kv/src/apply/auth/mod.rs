//! Users, roles, permissions and tokens, which are replicated like everything else.
//!
//! - [`AuthCommand`](crate::AuthCommand) changes them according to the rules in `rules`. `records` defines users and
//!   roles.
//! - `ranges` has the permissions of a user as a sorted union of ranges, so a decision takes logarithmic time. The
//!   union is computed again only for the users that a change affects.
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
pub(crate) use rules::{apply, end_earlier_tokens, load};
pub use tokens::Token;
pub(crate) use tokens::Tokens;

/// The row of the table `auth` with the switch and the revision.
const STATE_ROW: &[u8] = b"state";

/// The tables in memory. Compared with keys there are few users and roles, and every request needs them.
#[derive(Clone, Debug)]
pub(crate) struct Auth {
    pub(crate) enabled: bool,
    /// Grows with each change of users and roles.
    pub(crate) revision: u64,
    pub(crate) users: BTreeMap<Arc<str>, Arc<User>>,
    pub(crate) roles: BTreeMap<Arc<str>, Arc<Role>>,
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
        Auth { enabled: false, revision: 1, users, roles, tokens: Tokens::default() }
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
            auth.roles.insert(Arc::clone(&role.name), Arc::new(role));
        }
        for row in RowScan::all(view, Table::AuthUsers) {
            let (name, row) = row?;
            let mut user = codec::decode_user(&name, &row)?;
            user.grants = Arc::new(auth.grants_of(&user));
            auth.users.insert(Arc::clone(&user.name), Arc::new(user));
        }
        for row in RowScan::all(view, Table::AuthTokens) {
            let (digest, row) = row?;
            let (digest, token) = codec::decode_token(&digest, &row)?;
            auth.tokens.insert(digest, token);
        }
        Ok(auth)
    }

    /// The union of the permissions of a user's roles.
    fn grants_of(&self, user: &User) -> Grants {
        let roles = user.roles.iter().filter_map(|role| self.roles.get(role));
        Grants::of(roles.flat_map(|role| &role.permissions))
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

//! Reads of users, roles and tokens.

use std::sync::Arc;

use super::Reader;
use crate::apply::auth::{Need, Role, Subject, Token, User, permit_all, user_to_check};
use crate::error::Failure;
use crate::request::TokenDigest;

impl Reader {
    /// True if authentication is on; and the auth revision.
    #[must_use]
    pub fn auth_status(&self) -> (bool, u64) {
        let state = self.state.read();
        (state.auth.enabled, state.auth.revision)
    }

    /// About the memory that the users and roles take. The time for this grows with their number.
    #[must_use]
    pub fn auth_bytes(&self) -> usize {
        self.state.read().auth.memory_bytes()
    }

    /// A user.
    #[must_use]
    pub fn user(&self, name: &str) -> Option<Arc<User>> {
        self.state.read().auth.users.get(name).cloned()
    }

    /// A role.
    #[must_use]
    pub fn role(&self, name: &str) -> Option<Arc<Role>> {
        self.state.read().auth.roles.get(name).cloned()
    }

    /// Names of all users, in order.
    #[must_use]
    pub fn user_names(&self) -> Vec<Arc<str>> {
        self.state.read().auth.users.keys().cloned().collect()
    }

    /// Names of all roles, in order.
    #[must_use]
    pub fn role_names(&self) -> Vec<Arc<str>> {
        self.state.read().auth.roles.keys().cloned().collect()
    }

    /// The simple token with this hash, and the auth revision.
    #[must_use]
    pub fn token(&self, digest: &TokenDigest) -> Option<(Token, u64)> {
        let state = self.state.read();
        Some((state.auth.tokens.get(digest)?.clone(), state.auth.revision))
    }

    /// The hashes of all simple tokens.
    #[must_use]
    pub fn token_digests(&self) -> Vec<TokenDigest> {
        self.state.read().auth.tokens.digests().copied().collect()
    }

    /// Checks that a user has the permissions that a request needs. While authentication is off, everything is
    /// permitted.
    ///
    /// # Errors
    /// `UserEmpty`, `AuthOldRevision`, `PermissionDenied`; or if the state file cannot be read.
    pub fn permit(&self, subject: &Subject, needs: &[Need]) -> Result<(), Failure> {
        let (user, view) = {
            let state = self.state.read();
            let Some(user) = user_to_check(&state.auth, subject, needs)? else { return Ok(()) };
            (user, state.view.clone())
        };
        permit_all(&user, &view, needs) // which may read the disk
    }
}

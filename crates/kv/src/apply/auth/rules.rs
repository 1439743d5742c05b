//! What each change does, and when it is refused. The checks are etcd's, in etcd's order.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use kontiki_code_size::{ColdSort, CollectTree};

use super::STATE_ROW;
use super::codec::{encode_role, encode_token, encode_user};
use super::ranges::Grants;
use super::records::{ROOT, Role, User};
use super::tokens::Token;
use crate::apply::state::State;
use crate::error::OperationError;
use crate::request::{
    Accounts, AuthCommand, AuthReply, KeyRange, PasswordHash, Permission, PermissionKind, TokenDigest,
};
use crate::table::Table;

/// Applies a change. If it is refused, nothing has changed.
pub(crate) fn apply(state: &mut State, command: &AuthCommand) -> Result<AuthReply, OperationError> {
    match command {
        AuthCommand::Enable => enable(state)?,
        AuthCommand::Disable => disable(state),
        AuthCommand::UserAdd { name, password } => user_add(state, name, password.as_ref())?,
        AuthCommand::UserDelete { name } => user_delete(state, name)?,
        AuthCommand::UserChangePassword { name, password } => user_change_password(state, name, password)?,
        AuthCommand::UserGrantRole { user, role } => user_grant_role(state, user, role)?,
        AuthCommand::UserRevokeRole { user, role } => user_revoke_role(state, user, role)?,
        AuthCommand::RoleAdd { name } => role_add(state, name)?,
        AuthCommand::RoleDelete { name } => role_delete(state, name)?,
        AuthCommand::RoleGrantPermission { role, permission } => role_grant_permission(state, role, permission)?,
        AuthCommand::RoleRevokePermission { role, range } => role_revoke_permission(state, role, range)?,
        AuthCommand::IssueToken { user, since, digest } => return issue_token(state, user, *since, *digest),
        AuthCommand::RenewToken { .. } => {} // only the `store` crate needs it, to know the age of the token
        AuthCommand::ExpireTokens { digests } => digests.iter().for_each(|digest| drop_token(state, digest)),
    }
    Ok(AuthReply::Done)
}

/// Writes users and roles that come from another store into a state that has none.
pub(crate) fn load(
    state: &mut State,
    enabled: bool,
    revision: u64,
    users: &[(String, Option<PasswordHash>, Vec<String>)],
    roles: &[(String, Vec<Permission>)],
) {
    for (name, given) in roles {
        let mut permissions = given.clone();
        permissions.cold_sort_by(|a, b| (&a.range.key, &a.range.range_end).cmp(&(&b.range.key, &b.range.range_end)));
        // etcd can have a range twice, and then grants both.
        permissions.dedup_by(|later, kept| {
            if later.range == kept.range && later.kind != kept.kind {
                kept.kind = PermissionKind::ReadWrite;
            }
            later.range == kept.range
        });
        write_role(state, Role { name: Arc::from(&**name), permissions });
    }
    for (name, password, roles) in users {
        let (name, roles) = (Arc::from(&**name), roles.iter().map(|role| Arc::from(&**role)).collect_set());
        write_user(state, User { name, password: password.clone(), since: 0, roles, grants: Arc::default() });
    }
    (state.auth.enabled, state.auth.revision) = (enabled, revision);
    write_state(state);
}

/// Replaces all users and roles by those of another store. A user whose password stays the same keeps its tokens.
pub(crate) fn replace(state: &mut State, accounts: &Accounts) -> Result<(), OperationError> {
    let has_root = accounts.users.iter().any(|(name, _, roles)| name == ROOT && roles.iter().any(|role| role == ROOT));
    if accounts.enabled && !has_root {
        return Err(OperationError::RootUserNotExist);
    }
    if accounts.revision > u64::MAX / 2 {
        return Err(OperationError::InvalidAuthManagement);
    }
    let former_users = std::mem::take(&mut state.auth.users);
    let former_roles: Vec<Arc<str>> = state.auth.roles.keys().cloned().collect();
    for name in former_users.keys() {
        state.write_row(Table::AuthUsers, name.as_bytes(), None);
    }
    for name in &former_roles {
        state.auth.remove_role(name);
        state.write_row(Table::AuthRoles, name.as_bytes(), None);
    }
    // The revision must grow if permissions are taken away, so that decisions from before are checked again.
    let had_accounts = !former_users.is_empty() || !former_roles.is_empty();
    let revision = accounts.revision.max(state.auth.revision + u64::from(had_accounts));
    load(state, accounts.enabled, revision, &accounts.users, &accounts.roles);

    for user in state.auth.users.values().cloned().collect::<Vec<_>>() {
        let former = former_users.get(&user.name).filter(|former| former.password == user.password);
        write_user(state, User { since: former.map_or(revision, |former| former.since), ..User::clone(&user) });
    }
    for (name, former) in &former_users {
        let is_unchanged = state.auth.users.get(name).is_some_and(|user| user.password == former.password);
        if !accounts.enabled || !is_unchanged {
            drop_tokens_of(state, name);
        }
    }
    Ok(())
}

/// Makes tokens of earlier auth revisions invalid, as if every password had just been set.
pub(crate) fn end_earlier_tokens(state: &mut State) {
    for user in state.auth.users.values().cloned().collect::<Vec<_>>() {
        write_user(state, User { since: state.auth.revision, ..User::clone(&user) });
    }
}

fn enable(state: &mut State) -> Result<(), OperationError> {
    if state.auth.enabled {
        return Ok(());
    }
    let root = state.auth.users.get(ROOT).ok_or(OperationError::RootUserNotExist)?;
    if !root.is_root() {
        return Err(OperationError::RootRoleNotExist);
    }
    state.auth.enabled = true;
    write_state(state); // the revision stays the same, because it counts changes of users and roles
    Ok(())
}

fn disable(state: &mut State) {
    if !state.auth.enabled {
        return;
    }
    state.auth.enabled = false;
    let tokens: Vec<TokenDigest> = state.auth.tokens.digests().copied().collect();
    tokens.iter().for_each(|digest| drop_token(state, digest));
    bump(state);
}

fn user_add(state: &mut State, name: &str, password: Option<&PasswordHash>) -> Result<(), OperationError> {
    if name.is_empty() {
        return Err(OperationError::UserEmpty);
    }
    if state.auth.users.contains_key(name) {
        return Err(OperationError::UserAlreadyExists);
    }
    bump(state);
    let (name, since) = (Arc::from(name), state.auth.revision);
    let user = User { name, password: password.cloned(), since, roles: BTreeSet::new(), grants: Arc::default() };
    write_user(state, user);
    Ok(())
}

fn user_delete(state: &mut State, name: &str) -> Result<(), OperationError> {
    if state.auth.enabled && name == ROOT {
        return Err(OperationError::InvalidAuthManagement);
    }
    let user = user(state, name)?;
    bump(state);
    state.auth.users.remove(name);
    state.write_row(Table::AuthUsers, name.as_bytes(), None);
    drop_tokens_of(state, &user.name);
    Ok(())
}

fn user_change_password(state: &mut State, name: &str, password: &PasswordHash) -> Result<(), OperationError> {
    let mut user = User::clone(&*user(state, name)?);
    bump(state);
    user.since = state.auth.revision;
    // A user without a password does not get one.
    user.password = user.password.map(|_| password.clone());
    drop_tokens_of(state, &user.name);
    write_user(state, user);
    Ok(())
}

fn user_grant_role(state: &mut State, name: &str, role: &str) -> Result<(), OperationError> {
    let mut user = User::clone(&*user(state, name)?);
    // The role root has its meaning even if it was never added.
    if role != ROOT && !state.auth.roles.contains_key(role) {
        return Err(OperationError::RoleNotFound);
    }
    if user.roles.insert(Arc::from(role)) {
        bump(state);
        write_user(state, user);
    }
    Ok(())
}

fn user_revoke_role(state: &mut State, name: &str, role: &str) -> Result<(), OperationError> {
    if state.auth.enabled && name == ROOT && role == ROOT {
        return Err(OperationError::InvalidAuthManagement);
    }
    let mut user = User::clone(&*user(state, name)?);
    if !user.roles.remove(role) {
        return Err(OperationError::RoleNotGranted);
    }
    bump(state);
    write_user(state, user);
    Ok(())
}

fn role_add(state: &mut State, name: &str) -> Result<(), OperationError> {
    if name.is_empty() {
        return Err(OperationError::RoleEmpty);
    }
    if state.auth.roles.contains_key(name) {
        return Err(OperationError::RoleAlreadyExists);
    }
    bump(state);
    write_role(state, Role { name: Arc::from(name), permissions: Vec::new() });
    Ok(())
}

fn role_delete(state: &mut State, name: &str) -> Result<(), OperationError> {
    if state.auth.enabled && name == ROOT {
        return Err(OperationError::InvalidAuthManagement);
    }
    role(state, name)?;
    bump(state);
    state.auth.remove_role(name);
    state.write_row(Table::AuthRoles, name.as_bytes(), None);
    for user in holders(state, name) {
        let mut user = User::clone(&user);
        user.roles.remove(name);
        write_user(state, user);
    }
    Ok(())
}

fn role_grant_permission(state: &mut State, name: &str, permission: &Permission) -> Result<(), OperationError> {
    let KeyRange { key, range_end } = &permission.range;
    let sensible = range_end.is_empty() || range_end[..] == [0] || key < range_end;
    if key.is_empty() || !sensible {
        return Err(OperationError::InvalidAuthManagement);
    }
    let mut role = Role::clone(&*role(state, name)?);
    let place = |other: &Permission| (&other.range.key, &other.range.range_end).cmp(&(key, range_end));
    match role.permissions.binary_search_by(place) {
        Ok(at) => role.permissions[at] = permission.clone(),
        Err(at) => role.permissions.insert(at, permission.clone()),
    }
    change_permissions(state, role);
    Ok(())
}

fn role_revoke_permission(state: &mut State, name: &str, range: &KeyRange) -> Result<(), OperationError> {
    let mut role = Role::clone(&*role(state, name)?);
    let before = role.permissions.len();
    role.permissions.retain(|permission| permission.range != *range);
    if role.permissions.len() == before {
        return Err(OperationError::PermissionNotGranted);
    }
    change_permissions(state, role);
    Ok(())
}

fn issue_token(state: &mut State, name: &str, since: u64, digest: TokenDigest) -> Result<AuthReply, OperationError> {
    if !state.auth.enabled {
        return Err(OperationError::AuthNotEnabled);
    }
    let user = state.auth.users.get(name).cloned().ok_or(OperationError::AuthFailed)?;
    if user.since != since {
        return Err(OperationError::AuthFailed); // the password was changed after it was checked
    }
    let token = Token { user: Arc::clone(&user.name), index: state.index };
    state.write_row(Table::AuthTokens, &digest, Some(encode_token(&token)));
    state.auth.tokens.insert(digest, token);
    if let Some(oldest) = state.auth.tokens.surplus() {
        drop_token(state, &oldest);
    }
    Ok(AuthReply::Issued { index: state.index })
}

fn user(state: &State, name: &str) -> Result<Arc<User>, OperationError> {
    state.auth.users.get(name).cloned().ok_or(OperationError::UserNotFound)
}

fn role(state: &State, name: &str) -> Result<Arc<Role>, OperationError> {
    state.auth.roles.get(name).cloned().ok_or(OperationError::RoleNotFound)
}

/// Users that have a role.
fn holders(state: &State, role: &str) -> Vec<Arc<User>> {
    state.auth.users.values().filter(|user| user.roles.contains(role)).cloned().collect()
}

fn bump(state: &mut State) {
    state.auth.revision += 1;
    write_state(state);
}

fn write_state(state: &mut State) {
    let row = state.auth.state_row();
    state.write_row(Table::Auth, STATE_ROW, Some(row));
}

/// Writes a user, and computes the permissions again.
fn write_user(state: &mut State, mut user: User) {
    user.grants = Arc::new(state.auth.grants_of(&user));
    let row = encode_user(&user);
    state.write_row(Table::AuthUsers, user.name.as_bytes(), Some(row));
    state.auth.users.insert(Arc::clone(&user.name), Arc::new(user));
}

fn write_role(state: &mut State, role: Role) {
    state.write_row(Table::AuthRoles, role.name.as_bytes(), Some(encode_role(&role)));
    state.auth.insert_role(role);
}

/// Writes a role with changed permissions, and computes those of the users who have it.
fn change_permissions(state: &mut State, role: Role) {
    bump(state);
    let name = Arc::clone(&role.name);
    write_role(state, role);
    for holder in holders(state, &name) {
        let grants: Grants = state.auth.grants_of(&holder);
        let user = User { grants: Arc::new(grants), ..User::clone(&holder) };
        state.auth.users.insert(Arc::clone(&user.name), Arc::new(user));
    }
}

fn drop_token(state: &mut State, digest: &TokenDigest) {
    if state.auth.tokens.remove(digest) {
        state.write_row(Table::AuthTokens, digest, None::<Bytes>);
    }
}

fn drop_tokens_of(state: &mut State, user: &Arc<str>) {
    for digest in state.auth.tokens.of_user(user) {
        drop_token(state, &digest);
    }
}

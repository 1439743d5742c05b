//! Reads and changes users and roles through etcd's API.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use kontiki_api::auth::UserAddOptions;
use kontiki_api::rpc;
use kontiki_etcd_client::messages::Refusal;
use kontiki_etcd_client::{Connection, calls};
use kontiki_etcd_recovery::standby::CallError;
use kontiki_kv::{Accounts, AuthCommand, PasswordHash};
use tonic::Status;

use super::link::Link;
use crate::etcd::{load, save};
use crate::password;

pub async fn status(link: &Link) -> Result<Option<(bool, u64)>, CallError> {
    match link.call(async |at| at.auth().auth_status(rpc::AuthStatusRequest {}).await).await {
        Ok(status) => Ok(Some((status.get_ref().enabled, status.get_ref().auth_revision))),
        Err(CallError::Unsupported) => Ok(None),
        Err(error) => Err(error),
    }
}

pub async fn role_names(link: &Link) -> Result<Vec<String>, CallError> {
    Ok(link.call(async |at| at.auth().role_list(rpc::AuthRoleListRequest {}).await).await?.into_inner().roles)
}

pub async fn listed(link: &Link) -> Result<Accounts, CallError> {
    let (enabled, revision) = match status(link).await? {
        Some(status) => status,
        None => (link.call(is_enabled).await?, 0),
    };
    let mut accounts = Accounts { enabled, revision, ..Accounts::default() };
    for role in role_names(link).await? {
        let get = async |at: &Connection| at.auth().role_get(rpc::AuthRoleGetRequest { role: role.clone() }).await;
        let permissions = link.call(get).await?.into_inner().perm;
        accounts.roles.push((role, permissions.into_iter().filter_map(load::permission).collect()));
    }
    for name in link.call(async |at| at.auth().user_list(rpc::AuthUserListRequest {}).await).await?.into_inner().users {
        let get = async |at: &Connection| at.auth().user_get(rpc::AuthUserGetRequest { name: name.clone() }).await;
        let roles = link.call(get).await?.into_inner().roles;
        accounts.users.push((name, None, roles));
    }
    Ok(accounts)
}

/// etcd 3.4 reveals whether authentication is enabled only in the way it refuses a login.
async fn is_enabled(at: &Connection) -> Result<bool, Status> {
    if at.logged_in() {
        return Ok(true);
    }
    match at.auth().authenticate(rpc::AuthenticateRequest::default()).await {
        Err(status) if Refusal::of(&status) == Some(Refusal::AuthNotEnabled) => Ok(false),
        Err(status) if Refusal::of(&status) != Some(Refusal::WrongPassword) => Err(status),
        _ => Ok(true),
    }
}

pub async fn change(link: &Link, change: &AuthCommand) -> Result<(), CallError> {
    let sets_hash =
        matches!(change, AuthCommand::UserAdd { password: Some(_), .. } | AuthCommand::UserChangePassword { .. });
    // etcd 3.4 would ignore the hash, and set an empty password.
    if sets_hash && status(link).await?.is_none() {
        return Err(CallError::Rejected(
            "etcd 3.4 does not accept password hashes: seed etcd again with `kontiki export`, or upgrade it".to_owned(),
        ));
    }
    let write = async |to: &Connection| match send(to, change).await {
        Err(status) if is_already_done(change, Refusal::of(&status)) => Ok(false),
        result => result.map(|()| true),
    };
    if link.call(write).await? { Ok(()) } else { Err(CallError::AlreadyDone) }
}

fn is_already_done(change: &AuthCommand, refusal: Option<Refusal>) -> bool {
    match refusal {
        Some(Refusal::UserExists | Refusal::RoleExists | Refusal::NotGranted) => true,
        // etcd also says this about a sender that it does not know.
        Some(Refusal::UserNotFound) => matches!(change, AuthCommand::UserDelete { .. }),
        Some(Refusal::RoleNotFound) => !matches!(change, AuthCommand::UserGrantRole { .. }),
        _ => false,
    }
}

async fn send(to: &Connection, change: &AuthCommand) -> Result<(), Status> {
    let mut auth = to.auth();
    match change.clone() {
        AuthCommand::Enable => calls::enable_auth(to).await,
        AuthCommand::Disable => auth.auth_disable(rpc::AuthDisableRequest {}).await.map(drop),
        AuthCommand::UserAdd { name, password: hash } => {
            // etcd takes no hash for a new user, so the user has an unknown password for a moment.
            let password = match hash {
                Some(_) => password::random().map_err(|error| Status::internal(error.to_string()))?,
                None => String::new(),
            };
            let options = Some(UserAddOptions { no_password: hash.is_none() });
            let hashed_password = String::new();
            auth.user_add(rpc::AuthUserAddRequest { name: name.clone(), password, options, hashed_password }).await?;
            match hash {
                Some(hash) => set_hash(to, name, &hash).await,
                None => Ok(()),
            }
        }
        AuthCommand::UserChangePassword { name, password } => set_hash(to, name, &password).await,
        AuthCommand::UserDelete { name } => auth.user_delete(rpc::AuthUserDeleteRequest { name }).await.map(drop),
        AuthCommand::UserGrantRole { user, role } => {
            auth.user_grant_role(rpc::AuthUserGrantRoleRequest { user, role }).await.map(drop)
        }
        AuthCommand::UserRevokeRole { user, role } => {
            auth.user_revoke_role(rpc::AuthUserRevokeRoleRequest { name: user, role }).await.map(drop)
        }
        AuthCommand::RoleAdd { name } => auth.role_add(rpc::AuthRoleAddRequest { name }).await.map(drop),
        AuthCommand::RoleDelete { name } => auth.role_delete(rpc::AuthRoleDeleteRequest { role: name }).await.map(drop),
        AuthCommand::RoleGrantPermission { role, permission } => {
            let request = rpc::AuthRoleGrantPermissionRequest { name: role, perm: Some(save::permission(permission)) };
            auth.role_grant_permission(request).await.map(drop)
        }
        AuthCommand::RoleRevokePermission { role, range } => {
            let request = rpc::AuthRoleRevokePermissionRequest { role, key: range.key, range_end: range.range_end };
            auth.role_revoke_permission(request).await.map(drop)
        }
        AuthCommand::IssueToken { .. } | AuthCommand::RenewToken { .. } | AuthCommand::ExpireTokens { .. } => {
            Err(Status::invalid_argument("tokens are not replicated"))
        }
    }
}

async fn set_hash(to: &Connection, name: String, hash: &PasswordHash) -> Result<(), Status> {
    let hashed_password = BASE64_STANDARD.encode(&hash.0);
    let request = rpc::AuthUserChangePasswordRequest { name, password: String::new(), hashed_password };
    to.auth().user_change_password(request).await.map(drop)
}

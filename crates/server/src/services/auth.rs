//! `Auth`: users, roles, permissions and authentication.

use bytes::Bytes;
use kontiki_api::auth::{Permission as WirePermission, permission::Type};
use kontiki_api::rpc;
use kontiki_kv::{AuthCommand, Command, KeyRange, OperationError, Permission, PermissionKind, ROOT};
use kontiki_store::ChangeAuth;
use tonic::Status;

use crate::access;
use crate::errors;
use crate::services::propose::propose;
use crate::shared::Server;

/// Proposes a change. Returns the header for the response.
async fn change(server: &Server, command: AuthCommand) -> Result<Option<rpc::ResponseHeader>, Status> {
    let applied = propose(server, Command::Auth(command)).await?;
    Ok(Some(server.header_at(applied.revision, applied.term)))
}

/// Returns whether authentication is on.
pub(crate) fn status(server: &Server) -> rpc::AuthStatusResponse {
    let (enabled, auth_revision) = server.store.reader().auth_status();
    rpc::AuthStatusResponse { header: Some(server.current_header()), enabled, auth_revision }
}

/// Returns a token for a user's name and password.
pub(crate) async fn authenticate(
    server: &Server,
    request: rpc::AuthenticateRequest,
) -> Result<rpc::AuthenticateResponse, Status> {
    let given = server.store.authenticate(&request.name, request.password).await.map_err(errors::store);
    let (token, revision, term) = given.inspect_err(|status| access::log_in_refused(&request.name, status))?;
    Ok(rpc::AuthenticateResponse { header: Some(server.header_at(revision, term)), token: token.reveal().to_owned() })
}

/// Switches authentication on.
pub(crate) async fn enable(server: &Server) -> Result<rpc::AuthEnableResponse, Status> {
    Ok(rpc::AuthEnableResponse { header: change(server, AuthCommand::Enable).await? })
}

/// Switches authentication off.
pub(crate) async fn disable(server: &Server) -> Result<rpc::AuthDisableResponse, Status> {
    Ok(rpc::AuthDisableResponse { header: change(server, AuthCommand::Disable).await? })
}

/// Adds a user.
pub(crate) async fn user_add(
    server: &Server,
    request: rpc::AuthUserAddRequest,
) -> Result<rpc::AuthUserAddResponse, Status> {
    server.check_auth_limit()?;
    let without = request.options.is_some_and(|options| options.no_password);
    let password = (!without).then_some(request.password);
    let add = ChangeAuth::UserAdd { name: request.name, password };
    let applied = server.store.change_auth(add).await.map_err(errors::store)?;
    Ok(rpc::AuthUserAddResponse { header: Some(server.header_at(applied.revision, applied.term)) })
}

/// Removes a user.
pub(crate) async fn user_delete(
    server: &Server,
    request: rpc::AuthUserDeleteRequest,
) -> Result<rpc::AuthUserDeleteResponse, Status> {
    let header = change(server, AuthCommand::UserDelete { name: request.name }).await?;
    Ok(rpc::AuthUserDeleteResponse { header })
}

/// Changes a password.
pub(crate) async fn user_change_password(
    server: &Server,
    request: rpc::AuthUserChangePasswordRequest,
) -> Result<rpc::AuthUserChangePasswordResponse, Status> {
    let change = ChangeAuth::ChangePassword { name: request.name, password: request.password };
    let applied = server.store.change_auth(change).await.map_err(errors::store)?;
    Ok(rpc::AuthUserChangePasswordResponse { header: Some(server.header_at(applied.revision, applied.term)) })
}

/// A user's roles.
pub(crate) async fn user_get(
    server: &Server,
    request: rpc::AuthUserGetRequest,
) -> Result<rpc::AuthUserGetResponse, Status> {
    server.store.read_barrier().await.map_err(errors::store)?;
    let reader = server.store.reader();
    let user = reader.user(&request.name).ok_or_else(|| errors::operation(OperationError::UserNotFound))?;
    let roles = user.roles.iter().map(ToString::to_string).collect();
    Ok(rpc::AuthUserGetResponse { header: Some(server.header(reader.revision())), roles })
}

/// All users.
pub(crate) async fn user_list(server: &Server) -> Result<rpc::AuthUserListResponse, Status> {
    server.store.read_barrier().await.map_err(errors::store)?;
    let reader = server.store.reader();
    let users = reader.user_names().iter().map(ToString::to_string).collect();
    Ok(rpc::AuthUserListResponse { header: Some(server.header(reader.revision())), users })
}

/// Gives a user a role.
pub(crate) async fn user_grant_role(
    server: &Server,
    request: rpc::AuthUserGrantRoleRequest,
) -> Result<rpc::AuthUserGrantRoleResponse, Status> {
    server.check_auth_limit()?;
    let header = change(server, AuthCommand::UserGrantRole { user: request.user, role: request.role }).await?;
    Ok(rpc::AuthUserGrantRoleResponse { header })
}

/// Revokes a role of a user.
pub(crate) async fn user_revoke_role(
    server: &Server,
    request: rpc::AuthUserRevokeRoleRequest,
) -> Result<rpc::AuthUserRevokeRoleResponse, Status> {
    let header = change(server, AuthCommand::UserRevokeRole { user: request.name, role: request.role }).await?;
    Ok(rpc::AuthUserRevokeRoleResponse { header })
}

/// Adds a role.
pub(crate) async fn role_add(
    server: &Server,
    request: rpc::AuthRoleAddRequest,
) -> Result<rpc::AuthRoleAddResponse, Status> {
    server.check_auth_limit()?;
    Ok(rpc::AuthRoleAddResponse { header: change(server, AuthCommand::RoleAdd { name: request.name }).await? })
}

/// Removes a role.
pub(crate) async fn role_delete(
    server: &Server,
    request: rpc::AuthRoleDeleteRequest,
) -> Result<rpc::AuthRoleDeleteResponse, Status> {
    Ok(rpc::AuthRoleDeleteResponse { header: change(server, AuthCommand::RoleDelete { name: request.role }).await? })
}

/// The permissions of a role. The role root has all of them because of its name.
pub(crate) async fn role_get(
    server: &Server,
    request: rpc::AuthRoleGetRequest,
) -> Result<rpc::AuthRoleGetResponse, Status> {
    server.store.read_barrier().await.map_err(errors::store)?;
    let reader = server.store.reader();
    let role = reader.role(&request.role).ok_or_else(|| errors::operation(OperationError::RoleNotFound))?;
    let perm = if *role.name == *ROOT {
        let (perm_type, range_end) = (Type::Readwrite as i32, Bytes::from_static(&[0]));
        vec![WirePermission { perm_type, key: Bytes::new(), range_end }]
    } else {
        role.permissions.iter().map(to_wire).collect()
    };
    Ok(rpc::AuthRoleGetResponse { header: Some(server.header(reader.revision())), perm })
}

/// All roles.
pub(crate) async fn role_list(server: &Server) -> Result<rpc::AuthRoleListResponse, Status> {
    server.store.read_barrier().await.map_err(errors::store)?;
    let reader = server.store.reader();
    let roles = reader.role_names().iter().map(ToString::to_string).collect();
    Ok(rpc::AuthRoleListResponse { header: Some(server.header(reader.revision())), roles })
}

/// Gives a role a permission.
pub(crate) async fn role_grant_permission(
    server: &Server,
    request: rpc::AuthRoleGrantPermissionRequest,
) -> Result<rpc::AuthRoleGrantPermissionResponse, Status> {
    server.check_auth_limit()?;
    let given = request.perm.ok_or(OperationError::PermissionNotGiven).and_then(from_wire);
    let permission = given.map_err(errors::operation)?;
    let header = change(server, AuthCommand::RoleGrantPermission { role: request.name, permission }).await?;
    Ok(rpc::AuthRoleGrantPermissionResponse { header })
}

/// Revokes a permission of a role.
pub(crate) async fn role_revoke_permission(
    server: &Server,
    request: rpc::AuthRoleRevokePermissionRequest,
) -> Result<rpc::AuthRoleRevokePermissionResponse, Status> {
    let range = KeyRange { key: request.key, range_end: request.range_end };
    let header = change(server, AuthCommand::RoleRevokePermission { role: request.role, range }).await?;
    Ok(rpc::AuthRoleRevokePermissionResponse { header })
}

fn to_wire(permission: &Permission) -> WirePermission {
    let perm_type = match permission.kind {
        PermissionKind::Read => Type::Read,
        PermissionKind::Write => Type::Write,
        PermissionKind::ReadWrite => Type::Readwrite,
    };
    let KeyRange { key, range_end } = permission.range.clone();
    WirePermission { perm_type: perm_type as i32, key, range_end }
}

fn from_wire(permission: WirePermission) -> Result<Permission, OperationError> {
    let kind = match Type::try_from(permission.perm_type) {
        Ok(Type::Read) => PermissionKind::Read,
        Ok(Type::Write) => PermissionKind::Write,
        Ok(Type::Readwrite) => PermissionKind::ReadWrite,
        Err(_) => return Err(OperationError::InvalidAuthManagement),
    };
    Ok(Permission { kind, range: KeyRange { key: permission.key, range_end: permission.range_end } })
}

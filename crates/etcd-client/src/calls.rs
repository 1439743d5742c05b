//! Calls that several commands make.

use kontiki_api::rpc::alarm_request::AlarmAction;
use kontiki_api::rpc::{
    AlarmRequest, AlarmResponse, AlarmType, AuthEnableRequest, AuthRoleAddRequest, AuthUserGrantRoleRequest,
    RangeRequest,
};
use tonic::{Code, Status};

use crate::connection::Connection;
use crate::messages::Refusal;

/// The name of the user and of the role with all permissions.
const ROOT: &str = "root";

/// Asks a member for all active alarms.
pub async fn alarms(from: &Connection) -> Result<AlarmResponse, Status> {
    let request = AlarmRequest { action: AlarmAction::Get as i32, member_id: 0, alarm: AlarmType::None as i32 };
    Ok(from.maintenance().alarm(request).await?.into_inner())
}

/// Makes a read that a quorum must confirm.
pub async fn confirmed_read(member: &Connection) -> Result<(), Status> {
    let request = RangeRequest { key: "health".into(), ..Default::default() };
    match member.kv().range(request).await {
        // The server also needs a quorum to refuse access to that key.
        Err(status) if status.code() == Code::PermissionDenied => Ok(()),
        other => other.map(|_| ()),
    }
}

/// Enables authentication. If only the role of the user root is missing, it is granted first.
pub async fn enable_auth(to: &Connection) -> Result<(), Status> {
    let mut client = to.auth();
    match client.auth_enable(AuthEnableRequest {}).await {
        Err(status) if Refusal::of(&status) == Some(Refusal::NoRootRole) => {}
        other => return other.map(|_| ()),
    }
    match client.role_add(AuthRoleAddRequest { name: ROOT.into() }).await {
        Err(status) if Refusal::of(&status) != Some(Refusal::RoleExists) => return Err(status),
        _ => {}
    }
    client.user_grant_role(AuthUserGrantRoleRequest { user: ROOT.into(), role: ROOT.into() }).await?;
    client.auth_enable(AuthEnableRequest {}).await.map(|_| ())
}

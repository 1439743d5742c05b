//! Calls that several commands make.

use futures_util::{Stream, StreamExt as _, stream};
use kontiki_api::rpc::alarm_request::AlarmAction;
use kontiki_api::rpc::{
    AlarmRequest, AlarmResponse, AlarmType, AuthEnableRequest, AuthRoleAddRequest, AuthUserGrantRoleRequest,
    LeaseKeepAliveRequest, RangeRequest,
};
use tokio::sync::oneshot;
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

/// Renews leases. Those that do not exist are skipped.
pub async fn renew_leases(to: &Connection, ids: &[i64]) -> Result<(), Status> {
    let (requests, _open) = held_open(ids.iter().map(|id| LeaseKeepAliveRequest { id: *id }).collect());
    let mut responses = to.lease().lease_keep_alive(requests).await?.into_inner();
    for _ in ids {
        responses.message().await?.ok_or_else(|| Status::unavailable("the server has ended the lease renewals"))?;
    }
    Ok(())
}

/// A stream of requests that ends only when the second result is dropped. etcd's proxy discards the outstanding
/// responses when the requests end, and a stream that never ends would keep the call open at the server.
pub fn held_open<T: Send>(requests: Vec<T>) -> (impl Stream<Item = T> + Send, oneshot::Sender<()>) {
    let (open, closed) = oneshot::channel();
    (stream::iter(requests).chain(stream::pending()).take_until(closed), open)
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

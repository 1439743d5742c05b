//! `Cluster`: lists and changes the members. As in etcd, the responses show no revision.

use kontiki_api::rpc;
use kontiki_store::MemberChanged;
use tonic::Status;

use crate::shared::Server;
use crate::{convert, errors};

/// Lists the members.
pub(crate) async fn member_list(
    server: &Server,
    request: rpc::MemberListRequest,
) -> Result<rpc::MemberListResponse, Status> {
    if request.linearizable {
        server.store.read_barrier().await.map_err(errors::store)?;
    }
    let members = match &server.tenant {
        Some(scope) => scope.members(),
        None => server.store.members().into_iter().map(convert::member).collect(),
    };
    Ok(rpc::MemberListResponse { header: Some(server.header(0)), members })
}

/// Adds a member, which can be started after this.
pub(crate) async fn member_add(
    server: &Server,
    request: rpc::MemberAddRequest,
) -> Result<rpc::MemberAddResponse, Status> {
    let added = server.store.member_add(request.peer_urls, request.is_learner).await.map_err(errors::store)?;
    let MemberChanged { member, members } = added;
    Ok(rpc::MemberAddResponse {
        header: Some(server.header(0)),
        member: member.map(convert::member),
        members: members.into_iter().map(convert::member).collect(),
    })
}

/// Removes a member for good.
pub(crate) async fn member_remove(
    server: &Server,
    request: rpc::MemberRemoveRequest,
) -> Result<rpc::MemberRemoveResponse, Status> {
    let members = members(server.store.member_remove(request.id).await)?;
    Ok(rpc::MemberRemoveResponse { header: Some(server.header(0)), members })
}

/// Changes the peer URLs of a member.
pub(crate) async fn member_update(
    server: &Server,
    request: rpc::MemberUpdateRequest,
) -> Result<rpc::MemberUpdateResponse, Status> {
    let members = members(server.store.member_update(request.id, request.peer_urls).await)?;
    Ok(rpc::MemberUpdateResponse { header: Some(server.header(0)), members })
}

/// Makes a learner a voting member.
pub(crate) async fn member_promote(
    server: &Server,
    request: rpc::MemberPromoteRequest,
) -> Result<rpc::MemberPromoteResponse, Status> {
    let members = members(server.store.member_promote(request.id).await)?;
    Ok(rpc::MemberPromoteResponse { header: Some(server.header(0)), members })
}

fn members(changed: Result<MemberChanged, kontiki_store::StoreError>) -> Result<Vec<rpc::Member>, Status> {
    let changed = changed.map_err(errors::store)?;
    Ok(changed.members.into_iter().map(convert::member).collect())
}

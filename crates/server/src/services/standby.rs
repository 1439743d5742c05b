//! `kontiki.Standby/Call`: the requests of `kontiki standby`. A message is one protobuf field with the bytes of a
//! [`Request`] or of its response.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use kontiki_kv::standby::{Action, Request};
use kontiki_store::Feature;
use tonic::Status;

use crate::access::{self, NoRequest};
use crate::memory::footprint;
use crate::methods::Method;
use crate::observe::Subject;
use crate::shared::Server;
use crate::{errors, grpc};

/// A response is in memory as a value, in its own encoding, and as a message.
const COPIES: usize = 3;

pub(crate) async fn call(server: &Arc<Server>, body: Bytes) -> Result<Bytes, Status> {
    server.check_tenant_is_selected()?;
    // This member may not know yet that the last command has enabled authentication.
    server.store.read_barrier().await.map_err(errors::store)?;
    let pass = access::admit(server, Method::Standby, &NoRequest).await?;
    let bytes = grpc::decode::<Bytes>(body)?;
    let request = Request::decode(&bytes).ok_or_else(|| {
        Status::invalid_argument("kontiki: cannot decode the standby request: use the same version as the members")
    })?;
    server.observe(|call| call.set_subject(subject_of(&request)));
    match &request {
        Request::Apply(command) => check_action(server, &command.action, bytes.len()).await?,
        Request::Page { .. } => server.begin_bulk().await?,
        Request::Status | Request::Leases { .. } | Request::Lease { .. } | Request::Accounts => {}
        Request::Unseal { .. } | Request::SourcePlace | Request::PlaceAfter(_) => {}
    }
    drop(bytes);
    let is_read = !matches!(request, Request::Apply(_) | Request::Unseal { .. });
    let extent = if is_read { footprint::of_method(Method::Standby) } else { footprint::Extent::default() };
    let reservation = server.reserve(extent, COPIES).await?;
    let response = pass.server(server).store.serve_standby(request).await.map_err(errors::store)?;
    if is_read {
        pass.confirm_permissions(server)?;
    }
    Ok(server.settle(reservation, grpc::encode(&response.encode())?))
}

/// The audit log has the steps of a cutover. The source's own log says who has made the changes that a follower copies.
fn subject_of(request: &Request) -> Subject {
    let action = match request {
        Request::Unseal { .. } => "unseal",
        Request::Apply(command) => match command.action {
            Action::Begin { .. } => "begin",
            Action::BeginCopy { .. } => "begin-copy",
            Action::BeginCutover { .. } => "begin-cutover",
            Action::Abort => "abort",
            Action::Resume => "resume",
            Action::Promote { .. } => "promote",
            Action::Forget => "forget",
            _ => return Subject::Read(None),
        },
        _ => return Subject::Read(None),
    };
    Subject::Arguments(vec![("action", action.to_owned())])
}

/// Applies the limits that the clients of a tenant would have for the same changes.
async fn check_action(server: &Server, action: &Action, bytes: usize) -> Result<(), Status> {
    if matches!(action, Action::Begin { .. }) {
        // A store that is part of a replication has members that can apply its entries.
        if server.store.standby_summary().is_some() {
            return Ok(());
        }
        let reached = server.cluster().require(Feature::Standby).await;
        return reached.map_err(|refusal| Status::unavailable(format!("kontiki: {refusal}")));
    }
    if action.needs_level() && !server.store.has_timelines() {
        return Err(Status::failed_precondition("kontiki: this change of the standby needs feature level 1"));
    }
    if server.tenant.is_none() {
        return Ok(());
    }
    let leases: BTreeSet<i64> = match action {
        Action::Replay(replay) => {
            replay.revisions.iter().flat_map(|revision| &revision.changes).map(|change| change.lease).collect()
        }
        Action::Leases { granted, .. } => granted.iter().map(|(id, _)| *id).collect(),
        Action::Accounts { .. } => return server.check_auth_bytes(bytes),
        Action::Stage { offset, bytes } => return server.check_staged_bytes(offset.saturating_add(bytes.len() as u64)),
        _ => return Ok(()),
    };
    let reader = server.store.reader();
    for id in leases.into_iter().filter(|id| *id != 0) {
        if reader.lease(id).map_err(|error| server.read_failed(error.into()))?.is_none() {
            server.check_lease_limit().await?;
        }
    }
    Ok(())
}

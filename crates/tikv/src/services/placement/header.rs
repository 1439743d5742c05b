//! The headers of requests to placement, and of their responses.

use kontiki_tikv_api::pdpb::{Error, ErrorType, RequestHeader, ResponseHeader};
use tonic::Status;

use crate::shared::Server;

/// The header of a response.
pub(super) fn ours(server: &Server) -> Option<ResponseHeader> {
    Some(ResponseHeader { cluster_id: server.store.cluster(), error: None })
}

/// The same, if the request is for this cluster or does not name one. The error begins with PD's words.
pub(super) fn checked(server: &Server, header: Option<RequestHeader>) -> Result<Option<ResponseHeader>, Status> {
    match (header.unwrap_or_default().cluster_id, server.store.cluster()) {
        (asked, cluster) if asked != 0 && asked != cluster => Err(Status::failed_precondition(format!(
            "mismatch cluster id, need {cluster} but got {asked}: the client was previously connected to a different \
             cluster"
        ))),
        _ => Ok(ours(server)),
    }
}

/// The header of a response that reports an error.
pub(super) fn failed(server: &Server, kind: ErrorType, message: String) -> Option<ResponseHeader> {
    Some(ResponseHeader { cluster_id: server.store.cluster(), error: Some(Error { r#type: kind.into(), message }) })
}

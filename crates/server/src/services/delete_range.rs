//! `KV.DeleteRange`.

use kontiki_api::rpc;
use kontiki_kv::{Command, Reply, check_delete_range};
use tonic::Status;

use crate::services::propose::{mismatch, propose};
use crate::shared::Server;
use crate::traffic::Usage;
use crate::{convert, errors};

/// Deletes a key or a range.
pub(crate) async fn delete_range(
    server: &Server,
    request: rpc::DeleteRangeRequest,
) -> Result<rpc::DeleteRangeResponse, Status> {
    server.traffic.note(Usage::Write, &request.key, &request.range_end);
    let request = convert::delete_range_request(request);
    check_delete_range(&request).map_err(errors::operation)?;
    let applied = propose(server, Command::DeleteRange(request)).await?;
    let header = server.header_at(applied.revision, applied.term);
    match applied.reply {
        Reply::DeleteRange(reply) => Ok(convert::delete_range_response(header, reply)),
        other => mismatch(&other),
    }
}

//! `KV.DeleteRange`.

use kontiki_api::rpc;
use kontiki_kv::{Command, Reply, check_delete_range};
use tonic::Status;

use crate::services::propose::mismatch;
use crate::shared::Server;
use crate::traffic::Usage;
use crate::{convert, errors};

/// Deletes a key or a range.
pub(crate) async fn delete_range(
    server: &Server,
    request: rpc::DeleteRangeRequest,
) -> Result<rpc::DeleteRangeResponse, Status> {
    server.traffic.note(Usage::Write, &request.key, &request.range_end);
    let is_long = !request.range_end.is_empty();
    let request = convert::delete_range_request(request);
    check_delete_range(&request).map_err(errors::operation)?;
    if is_long {
        server.begin_bulk().await?;
    }
    let applied = server.propose_in_turn(Command::DeleteRange(request), is_long).await.map_err(errors::store)?;
    let header = server.header_at(applied.revision, applied.term);
    match applied.reply {
        Reply::DeleteRange(reply) => Ok(convert::delete_range_response(header, reply)),
        other => mismatch(&other),
    }
}

//! `KV.DeleteRange`.

use kontiki_api::rpc;
use kontiki_kv::{Command, Reply, check_delete_range};
use kontiki_store::tenants::Breadth;
use tonic::Status;

use crate::services::propose::mismatch;
use crate::shared::Server;
use crate::shared::memory::Reservation;
use crate::traffic::Usage;
use crate::{convert, errors};

/// Deletes a key or a range.
pub(crate) async fn delete_range(
    server: &Server,
    request: rpc::DeleteRangeRequest,
    reservation: &mut Reservation,
) -> Result<rpc::DeleteRangeResponse, Status> {
    server.traffic.note(Usage::Write, &request.key, &request.range_end);
    let request = convert::delete_range_request(request);
    check_delete_range(&request).map_err(errors::operation)?;
    let breadth = Breadth::of_keys(&request.range);
    if let Some(breadth) = breadth {
        server.begin_ranges(breadth).await?;
    }
    let turn = server.range_write_turn(breadth).await;
    reservation.take(server).await?;
    let applied = server.propose_in_turn(Command::DeleteRange(request), turn).await.map_err(errors::store)?;
    let header = server.header_at(applied.revision, applied.term);
    match applied.reply {
        Reply::DeleteRange(reply) => Ok(convert::delete_range_response(header, reply)),
        other => mismatch(&other),
    }
}

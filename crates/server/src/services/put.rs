//! `KV.Put`.

use kontiki_api::rpc;
use kontiki_kv::{Command, Reply, check_put};
use tonic::Status;

use crate::services::propose::{mismatch, propose};
use crate::shared::Server;
use crate::traffic::Usage;
use crate::{convert, errors};

/// Writes a key.
pub(crate) async fn put(server: &Server, request: rpc::PutRequest) -> Result<rpc::PutResponse, Status> {
    server.traffic.note(Usage::Write, &request.key, &[]);
    let request = convert::put_request(request);
    check_put(&request).map_err(errors::operation)?;
    let applied = propose(server, Command::Put(request)).await?;
    let header = server.header_at(applied.revision, applied.term);
    match applied.reply {
        Reply::Put(prev_kv) => Ok(convert::put_response(header, prev_kv)),
        other => mismatch(&other),
    }
}

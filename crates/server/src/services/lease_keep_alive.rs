//! `Lease.LeaseKeepAlive`: one response for each request, in order. A client may send many requests before it gets a
//! response; they are sent to the leader together.

use futures_util::StreamExt;
use futures_util::stream::FuturesOrdered;
use kontiki_api::rpc;
use tonic::Status;

use crate::access;
use crate::errors;
use crate::grpc::{self, MessageReader, ResponseStream};
use crate::methods::Method;
use crate::metrics;
use crate::services::exchange::send;
use crate::shared::Server;

/// Largest number of requests of one stream that wait for their responses.
const WAITING_MAX: usize = 4_096;
/// The memory that each of them takes.
const RENEWAL_BYTES: usize = 1 << 10;

/// Serves requests until the client ends the stream.
pub(crate) async fn serve(
    server: &Server,
    counters: &metrics::Call,
    requests: &mut MessageReader,
    responses: &mut ResponseStream,
) -> Result<(), Status> {
    let mut waiting = FuturesOrdered::new();
    let mut open = true;
    let mut held = server.request_memory();
    while open || !waiting.is_empty() {
        // A stream without waiting renewals always has room for one.
        let has_room = waiting.len() < WAITING_MAX && held.resize(waiting.len() * RENEWAL_BYTES).is_ok();
        tokio::select! {
            biased;
            Some(response) = waiting.next(), if !waiting.is_empty() => {
                send(counters, responses, &response?).await?;
            }
            message = requests.next_bytes(), if open && has_room => match message? {
                Some(message) => {
                    counters.received(message.len());
                    waiting.push_back(keep_alive(server, grpc::decode(message)?));
                }
                None => open = false,
            },
        }
    }
    Ok(())
}

/// Renews a lease. As in etcd, a time to live of zero means that the lease does not exist.
pub(crate) async fn keep_alive(
    server: &Server,
    request: rpc::LeaseKeepAliveRequest,
) -> Result<rpc::LeaseKeepAliveResponse, Status> {
    access::admit(server, Method::LeaseKeepAlive, &request).await?;
    let header = Some(server.current_header()); // the revision before the renewal, as in etcd
    let ttl = server.store.lease_keep_alive(request.id).await.map_err(errors::store)?;
    Ok(rpc::LeaseKeepAliveResponse { header, id: request.id, ttl })
}

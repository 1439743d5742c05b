//! The stream `BatchCommands`. Its requests run at the same time, and all responses that are ready leave as one message.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;

use futures_util::stream::{FuturesUnordered, StreamExt};
use kontiki_tikv_api::tikvpb::{BatchCommandsRequest, BatchCommandsResponse};
use prost::Message as _;
use tonic::Status;

use crate::access::Caller;
use crate::call::command::{self, Answered, Command};
use crate::call::spread::{self, Spread};
use crate::grpc::{self, Frame, Message, MessageReader, ResponseStream};
use crate::services;
use crate::shared::{OpenRequests, Server, Share};

/// Limit for the requests of a stream whose responses have not been sent. Further ones wait in the network.
const OPEN_MAX: usize = 4096;
/// A message of responses is closed when it has this many bytes.
const MESSAGE_BYTES: usize = 1 << 20;
/// A longer response ends its message, so that it can be sent without being copied.
const COPIED_BYTES_MAX: usize = 16 << 10;

/// Serves the stream until the client ends it or the server stops. Requests that have begun are still answered.
pub(super) async fn serve(
    server: &Arc<Server>,
    share: &Arc<Share>,
    caller: &Caller,
    incoming: &mut MessageReader,
    outgoing: &mut ResponseStream,
) -> Result<(), Status> {
    let mut stop = std::pin::pin!(server.stopping());
    // The rest of the last message, and the memory that it is charged for.
    let mut waiting = Vec::new().into_iter().zip(Vec::new());
    let mut charge = None;
    let mut running = FuturesUnordered::new();
    let mut spread = Spread::new(server, share, caller);
    let mut ready = VecDeque::new();
    let mut end: Option<Result<(), Status>> = None;
    let mut counted = OpenRequests::of(share);
    let mut may_grow = |open: usize| counted.may_grow_from(open) && open < OPEN_MAX;
    poll_fn(|context| {
        if end.is_none() && stop.as_mut().poll(context).is_ready() {
            end = Some(Err(services::stopping()));
        }
        while end.is_none() && may_grow(running.len() + spread.open + ready.len()) {
            if let Some((id, request)) = waiting.next() {
                let command = Command { id, message: request, charge: charge.clone() };
                if spread::is_worthwhile(server, share) {
                    spread.push(command);
                } else {
                    running.push(command::run(server, share, caller, command));
                }
                continue;
            }
            charge = None;
            let Poll::Ready(message) = incoming.poll_message(context) else { break };
            match message.and_then(|message| message.map(unpack).transpose()) {
                Ok(Some((batch, its_charge))) => {
                    (waiting, charge) = (batch.request_ids.into_iter().zip(batch.requests), its_charge);
                }
                Ok(None) => end = Some(Ok(())),
                Err(status) => end = Some(Err(status)),
            }
        }
        let was_full = !may_grow(running.len() + spread.open + ready.len());
        // Requests go on while the client does not read, because others may be waiting for their keys.
        spread.advance(context, |answered| ready.push_back(answered))?;
        while let Poll::Ready(Some(answered)) = running.poll_next_unpin(context) {
            ready.push_back(answered);
        }
        while !ready.is_empty() && outgoing.poll_ready(context)?.is_ready() {
            send_some(server, &mut ready, outgoing)?;
        }
        if running.is_empty()
            && spread.open == 0
            && ready.is_empty()
            && let Some(end) = end.take()
        {
            return Poll::Ready(end);
        }
        if may_grow(running.len() + spread.open + ready.len()) && was_full {
            context.waker().wake_by_ref();
        }
        Poll::Pending
    })
    .await
}

fn unpack(message: Message) -> Result<(BatchCommandsRequest, Option<Arc<grpc::Charge>>), Status> {
    let batch: BatchCommandsRequest = grpc::decode(message.bytes)?;
    let (requests, ids) = (batch.requests.len(), batch.request_ids.len());
    if requests != ids {
        return Err(Status::invalid_argument(format!(
            "the batch must have one ID per request (requests: {requests}, IDs: {ids})"
        )));
    }
    Ok((batch, message.charge.map(Arc::new)))
}

/// Sends the first responses as one `BatchCommandsResponse`.
fn send_some(server: &Server, ready: &mut VecDeque<Answered>, outgoing: &mut ResponseStream) -> Result<(), Status> {
    let mut head = BatchCommandsResponse::default();
    let mut copied = 0;
    let mut bytes = 0;
    for answered in &*ready {
        head.request_ids.push(answered.id);
        if answered.is_health_feedback() {
            // The Go client only looks at the feedback of the whole message.
            head.health_feedback = Some(services::keys::health_feedback(server));
        }
        if answered.bytes_max() > COPIED_BYTES_MAX || bytes >= MESSAGE_BYTES {
            break;
        }
        copied += 1;
        bytes += answered.bytes_max();
    }
    let mut frame = Frame::with_capacity(bytes);
    head.encode(frame.buffer()).expect("a vector grows");
    for answered in ready.drain(..copied) {
        answered.append_to(&mut frame);
    }
    let last = if head.request_ids.len() > copied { ready.pop_front() } else { None };
    match last.and_then(|answered| answered.append_head_to(&mut frame)) {
        Some(content) => frame.finish_with(content)?.into_iter().try_for_each(|piece| outgoing.send(piece))?,
        None => outgoing.send(frame.finish()?)?,
    }
    Ok(())
}

//! Streams of the gateway: JSON objects in the request, and one JSON object per line in the response.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use http::{HeaderValue, Response, header};
use kontiki_api::election::LeaderRequest;
use kontiki_api::rpc;
use kontiki_rpc_server::Body;
use prost::Message;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::mpsc;
use tonic::{Code, Status};

use super::gateway::{REQUEST_COPIES, unreadable};
use super::json::{json_bytes_max, malformed};
use super::{gateway_error, reading};
use crate::access;
use crate::grpc::within;
use crate::methods::{Method, MethodInfo};
use crate::metrics;
use crate::services::snapshot::Blobs;
use crate::services::watch_session::WatchSession;
use crate::services::{election, lease_keep_alive, watch_wire};
use crate::shared::memory::Held;
use crate::shared::{Server, Terms};

/// Number of lines that may wait for a slow client.
const WAITING_LINES: usize = 16;
/// The memory that the response to a lease renewal takes while it waits.
const RENEWAL_BYTES: usize = 1 << 10;

/// Serves the stream on a separate task, because with HTTP/1 nothing else would poll it.
pub(crate) fn serve(server: &Arc<Server>, info: &'static MethodInfo, terms: Terms, body: Body) -> Response<Body> {
    let (sender, lines) = mpsc::channel(WAITING_LINES);
    let requests = Objects { held: server.request_memory(), ..Objects::new(body, json_bytes_max(server)) };
    server.spawn(run(Arc::clone(server), info, terms, requests, sender));
    let mut response = Response::new(Body::Pieces(lines));
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    headers.insert("grpc-metadata-content-type", HeaderValue::from_static("application/grpc"));
    response
}

async fn run(
    server: Arc<Server>,
    info: &'static MethodInfo,
    terms: Terms,
    mut requests: Objects,
    lines: mpsc::Sender<Bytes>,
) {
    let counters = server.metrics.call(info.method);
    let begun = counters.begin();
    let work = async {
        access::enter(&server, info.method).await?;
        match info.method {
            Method::Watch => watch(&server, counters, &mut requests, &lines).await,
            Method::LeaseKeepAlive => keep_alive(&server, counters, &mut requests, &lines).await,
            Method::Observe => observe(&server, counters, &mut requests, &lines).await,
            Method::Snapshot => save(&server, counters, &mut requests, &lines).await,
            other => unreachable!("the gateway has no stream {other:?}"),
        }
    };
    let result = tokio::select! {
        result = within(terms.timeout, work) => result,
        status = server.leaderless(), if terms.needs_leader => Err(status),
        status = server.stopped() => Err(status),
        error = server.store.until_replaced(), if info.method.shows_data() => Err(crate::errors::store(error)),
        () = lines.closed() => Err(Status::cancelled("context canceled")),
    };
    begun.finish(result.as_ref().map_or_else(Status::code, |()| Code::Ok), None);
    if let Err(status) = result {
        drop(lines.send(gateway_error::line(&status)).await);
    }
}

/// Serves watches until the client goes away. The end of its requests does not end the watches.
async fn watch(
    server: &Server,
    counters: &metrics::Call,
    requests: &mut Objects,
    lines: &mpsc::Sender<Bytes>,
) -> Result<(), Status> {
    let mut session = WatchSession::new(server);
    let mut more_requests = true;
    loop {
        tokio::select! {
            biased;
            request = requests.next::<rpc::WatchRequest>(), if more_requests && session.accepts_requests() => match request? {
                Some(request) => {
                    counters.received(0);
                    session.request(request).await;
                }
                None => more_requests = false,
            },
            response = session.next() => {
                session.confirm(&response)?;
                let limit = session.fragments(response.watch_id).then_some(server.settings.request_bytes_max);
                let parts = watch_wire::parts(|revision| server.header(revision), &response, limit);
                let encoded = charged_lines(server, counters, parts.into_iter().map(|part| part.message()))?;
                drop(response);
                send(lines, encoded).await?;
            }
        }
    }
}

async fn keep_alive(
    server: &Server,
    counters: &metrics::Call,
    requests: &mut Objects,
    lines: &mpsc::Sender<Bytes>,
) -> Result<(), Status> {
    while let Some(request) = requests.next().await? {
        counters.received(0);
        let line = line(counters, &lease_keep_alive::keep_alive(server, request).await?)?;
        // As with gRPC, unread lists must not stop renewals.
        let mut held = server.request_memory();
        held.resize(RENEWAL_BYTES)?;
        send(lines, vec![held.hold(line)]).await?;
    }
    Ok(())
}

async fn observe(
    server: &Server,
    counters: &metrics::Call,
    requests: &mut Objects,
    lines: &mpsc::Sender<Bytes>,
) -> Result<(), Status> {
    let request: LeaderRequest = requests.next().await?.unwrap_or_default();
    counters.received(0);
    let permit = access::admit_stream(server, Method::Observe, &request).await?;
    let mut observer = election::Observer::new(server, &request.name, permit);
    loop {
        let encoded = charged_lines(server, counters, observer.next().await?)?;
        send(lines, encoded).await?;
    }
}

async fn save(
    server: &Server,
    counters: &metrics::Call,
    requests: &mut Objects,
    lines: &mpsc::Sender<Bytes>,
) -> Result<(), Status> {
    let _: rpc::SnapshotRequest = requests.next().await?.unwrap_or_default();
    counters.received(0);
    let mut blobs = Blobs::begin(server).await?;
    while let Some(response) = blobs.next().await? {
        let encoded = charged_lines(server, counters, [response])?;
        send(lines, encoded).await?;
    }
    Ok(())
}

async fn send(lines: &mpsc::Sender<Bytes>, encoded: Vec<Bytes>) -> Result<(), Status> {
    for line in encoded {
        lines.send(line).await.map_err(|_| Status::cancelled("context canceled"))?;
    }
    Ok(())
}

/// Encodes all messages at once, so that none waits for the client without being charged to its tenant.
fn charged_lines<T: Message + Serialize>(
    server: &Server,
    counters: &metrics::Call,
    messages: impl IntoIterator<Item = T>,
) -> Result<Vec<Bytes>, Status> {
    messages.into_iter().map(|message| Ok(server.charge_sent(line(counters, &message)?))).collect()
}

/// Encodes `{"result":{…}}`.
fn line<T: Message + Serialize>(counters: &metrics::Call, message: &T) -> Result<Bytes, Status> {
    #[derive(Serialize)]
    struct Line<'a, T> {
        result: &'a T,
    }
    let mut line = serde_json::to_vec(&Line { result: message })
        .map_err(|error| Status::internal(format!("cannot encode the response as JSON: {error}")))?;
    line.push(b'\n');
    counters.sent(1, line.len());
    Ok(line.into())
}

/// Reads JSON objects from a body, one after the other. The state is kept between calls, so dropping the future of
/// `next` loses nothing.
struct Objects {
    body: Body,
    bytes_max: usize,
    pending: BytesMut,
    ended: bool,
    /// Covers the longest request so far, because `pending` keeps its capacity.
    held: Held,
}

impl Objects {
    fn new(body: Body, bytes_max: usize) -> Objects {
        Objects { body, bytes_max, pending: BytesMut::new(), ended: false, held: Held::default() }
    }

    /// The next object, or none at the end of the body.
    async fn next<T: DeserializeOwned>(&mut self) -> Result<Option<T>, Status> {
        loop {
            match reading::first_value(&self.pending) {
                Some(Ok((object, read))) => {
                    drop(self.pending.split_to(read));
                    return Ok(Some(object));
                }
                Some(Err(error)) if !error.is_eof() || self.ended => return Err(malformed(&error)),
                None if self.ended => return Ok(None),
                Some(Err(_)) | None => {}
            }
            if self.pending.len() > self.bytes_max {
                let text = format!("the request is larger than the limit of {} bytes", self.bytes_max);
                return Err(Status::resource_exhausted(text));
            }
            match self.body.next().await {
                Some(Ok(data)) => {
                    self.held.raise(REQUEST_COPIES * (self.pending.len() + data.len()))?;
                    self.pending.extend_from_slice(&data);
                }
                Some(Err(error)) => return Err(unreadable(error)),
                None => self.ended = true,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[tokio::test]
    async fn objects_may_straddle_pieces_and_share_them() {
        let (sender, pieces) = mpsc::channel(8);
        let mut objects = Objects::new(Body::Pieces(pieces), 1000);
        for piece in ["{\"ID\":\"1\"}{\"I", "D\":2}\n", " ", "{\"x\":null,\"ID\":null,", "\"ID\":3}"] {
            sender.send(Bytes::from_static(piece.as_bytes())).await.unwrap();
        }
        drop(sender);
        let mut ids = Vec::new();
        while let Some(request) = objects.next::<rpc::LeaseKeepAliveRequest>().await.unwrap() {
            ids.push(request.id);
        }
        assert_eq!(ids, [1, 2, 3]);
    }

    #[tokio::test]
    async fn half_an_object_at_the_end_is_an_error() {
        let body = Body::from(Bytes::from_static(b"{\"ID\":\"1\"} {\"ID\""));
        let mut objects = Objects::new(body, 1000);
        assert_eq!(objects.next::<rpc::LeaseKeepAliveRequest>().await.unwrap().unwrap().id, 1);
        assert_eq!(objects.next::<rpc::LeaseKeepAliveRequest>().await.unwrap_err().code(), Code::InvalidArgument);
    }
}

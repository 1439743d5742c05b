//! Calls with a stream of responses. A member can have a hundred thousand idle ones, so their futures are kept small.

use std::pin::pin;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use h2::server::SendResponse;
use http::Request;
use kontiki_rpc_server::memory::RequestStream;
use tonic::{Code, Status};

use crate::grpc::{self, MessageReader, Metadata, ResponseStream, within};
use crate::methods::{Method, MethodInfo};
use crate::observe::Operation;
use crate::services::{election, health, lease_keep_alive, range_stream, snapshot, watch};
use crate::shared::{Server, Terms};
use crate::traces::Span;
use crate::{access, errors};

/// A stream whose response headers have been sent.
struct Stream {
    server: Arc<Server>,
    method: Method,
    wanted: snapshot::Wanted,
    terms: Terms,
    requests: MessageReader,
    responses: ResponseStream,
}

/// Admits a stream. Returns the rest of the call, which keeps nothing of the request's head.
pub(super) fn open(
    server: &Arc<Server>,
    info: &'static MethodInfo,
    span: Option<Box<dyn Span>>,
    request: Request<RequestStream>,
    respond: SendResponse<Bytes>,
) -> Option<BoxFuture<'static, ()>> {
    let began = server.metrics.extensive().then(Instant::now);
    let mut stream = match admit(server, info, request, respond) {
        Ok(stream) => stream,
        Err(code) => {
            server.metrics.call(info.method).begin().finish(code, began);
            end(span, code);
            return None;
        }
    };
    let metrics = Arc::clone(&server.metrics);
    Some(Box::pin(async move {
        let begun = metrics.call(info.method).begin();
        let result = stream.run().await;
        let code = result.as_ref().map_or_else(Status::code, |()| Code::Ok);
        stream.server.observe(|call| call.finish(code));
        stream.responses.finish(result);
        begun.finish(code, began);
        end(span, code);
    }))
}

fn end(span: Option<Box<dyn Span>>, code: Code) {
    if let Some(span) = span {
        span.end(code);
    }
}

/// Sends the response headers, or the status of a refusal.
fn admit(
    server: &Server,
    info: &MethodInfo,
    request: Request<RequestStream>,
    respond: SendResponse<Bytes>,
) -> Result<Stream, Code> {
    let admitted = Metadata::read(request.headers())
        .and_then(|metadata| server.admit(info, &metadata).map(|terms| (terms, metadata.gzip)));
    let (terms, gzip) = match admitted {
        Ok(admitted) => admitted,
        Err(status) => {
            grpc::refuse(respond, &status);
            return Err(status.code());
        }
    };
    let wanted =
        if info.method == Method::Snapshot { snapshot::Wanted::by(request.headers()) } else { Default::default() };
    // Backups and standbys ask for the timelines all the time, and those contain no data.
    let observation =
        if wanted.timelines { None } else { server.observation_of(request.extensions(), Operation::Call(info.method)) };
    // A stream may still be open when authentication is switched on.
    let server = server.observed(access::caller(&request), observation);
    let requests = grpc::requests(request.into_body(), server.settings.message_bytes_max(), gzip);
    let method = info.method;
    let headers = if method == Method::Snapshot { snapshot::headers(&server) } else { Default::default() };
    let mut responses = ResponseStream::open_with(respond, headers).map_err(|_| Code::Cancelled)?;
    if let Some(memory) = server.memory() {
        match method {
            // Leases must not expire because another client of the tenant does not read its lists.
            Method::LeaseKeepAlive => responses.charge_to(memory.requests(), memory.eviction()),
            Method::RangeStream => {} // its chunks are charged as soon as they have been read
            _ => responses.charge_to(&memory.responses, memory.eviction()),
        }
    }
    Ok(Stream { server, method, wanted, terms, requests, responses })
}

impl Stream {
    async fn run(&mut self) -> Result<(), Status> {
        let Stream { server, method, wanted, terms, requests, responses } = self;
        let server = &*server;
        let work = pin!(async {
            tokio::select! {
                biased;
                status = server.leaderless(), if terms.needs_leader => Err(status),
                status = server.stopped() => Err(status),
                error = Box::pin(server.store.until_replaced()), if method.shows_data() => Err(errors::store(error)),
                result = serve(server, *method, *wanted, requests, responses) => result,
            }
        });
        match terms.timeout {
            None => work.await,
            timeout => Box::pin(within(timeout, work)).await,
        }
    }
}

/// Each part is boxed, so that a watch has no room for the future of another.
async fn serve(
    server: &Arc<Server>,
    method: Method,
    wanted: snapshot::Wanted,
    requests: &mut MessageReader,
    responses: &mut ResponseStream,
) -> Result<(), Status> {
    Box::pin(access::enter(server, method)).await?;
    if matches!(method, Method::RangeStream | Method::Snapshot) && !wanted.timelines {
        server.begin_bulk().await?;
    }
    let counters = server.metrics.call(method);
    let work: BoxFuture<'_, Result<(), Status>> = match method {
        Method::Watch => Box::pin(watch::serve(server, counters, requests, responses)),
        Method::LeaseKeepAlive => Box::pin(lease_keep_alive::serve(server, counters, requests, responses)),
        Method::RangeStream => Box::pin(range_stream::serve(server, counters, requests, responses)),
        Method::HealthWatch => Box::pin(health::serve(counters, requests, responses)),
        Method::Snapshot => Box::pin(snapshot::serve(server, wanted, counters, requests, responses)),
        Method::Observe => Box::pin(election::observe(server, counters, requests, responses)),
        _ => unreachable!("{method:?} is unary"),
    };
    work.await
}

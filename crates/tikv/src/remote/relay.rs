//! Passes on the calls of a client that cannot reach a store itself. TiKV's clients then name that store in a header.

use std::future::poll_fn;
use std::sync::Arc;

use bytes::Bytes;
use h2::server::SendResponse;
use h2::{Reason, RecvStream, SendStream};
use http::{HeaderName, HeaderValue, Request, Response};
use kontiki_shards::{Store, StoreState};
use kontiki_tls::Connector;
use tonic::Status;

use crate::grpc;
use crate::remote::address::Address;
use crate::remote::pool::Pool;

/// The header with the address of the store that a call is for.
pub(crate) static FORWARDED_HOST: HeaderName = HeaderName::from_static("tikv-forwarded-host");

/// The connections for one client. On shared ones, a client that does not read would stop the others.
pub(crate) struct Relay(Pool);

/// Where a call must go. `None` if it is for this store. Only stores of the cluster can be named, so that this one is no way
/// into other machines.
pub(crate) fn target(store: &Store, host: &HeaderValue) -> Result<Option<Target>, Status> {
    let (stores, host) = (store.stores(), String::from_utf8_lossy(host.as_bytes()));
    let stores = stores.borrow();
    let is_there = |url: &str| url.split_once("://").is_some_and(|(_, address)| address == host);
    match stores.iter().find(|known| known.state != StoreState::Removed && is_there(&known.client_url)) {
        Some(known) if known.id != store.id() => Ok(Address::parse(&known.client_url, false).ok().map(Target)),
        Some(_) => Ok(None),
        None if host.is_empty() => Ok(None),
        None => {
            Err(Status::unavailable(format!("cannot forward to {host:?}: no store in this cluster has that address")))
        }
    }
}

/// Another store.
pub(crate) struct Target(Address);

impl Relay {
    pub(crate) fn new(tls: Option<Arc<Connector>>) -> Relay {
        Relay(Pool::new(tls))
    }

    /// Passes a call on, and its response back, until it has ended.
    pub(crate) async fn forward(
        &self,
        Target(to): Target,
        request: Request<RecvStream>,
        mut respond: SendResponse<Bytes>,
    ) {
        let (mut head, body) = request.into_parts();
        head.headers.remove(&FORWARDED_HOST); // so a call makes one hop at most
        let opening = async {
            head.uri =
                format!("{to}{}", head.uri.path()).parse().map_err(|_| "the request path is not valid".to_owned())?;
            self.0.connection(&to).await?.begin(Request::from_parts(head, ())).await
        };
        let (response, mut sending) = match opening.await {
            Ok(opened) => opened,
            Err(reason) => {
                return grpc::respond(respond, Err(Status::unavailable(format!("cannot reach {to}: {reason}"))));
            }
        };
        let back = async {
            let response = tokio::select! {
                response = response => response.ok()?,
                _ = poll_fn(|context| respond.poll_reset(context)) => return None,
            };
            let (head, body) = response.into_parts();
            let is_whole = body.is_end_stream();
            let mut out = respond.send_response(Response::from_parts(head, ()), is_whole).ok()?;
            if is_whole { Some(()) } else { pass(body, &mut out).await }
        };
        // The store may still respond after the request has ended, or has broken off.
        let there = async {
            if pass(body, &mut sending).await.is_none() {
                sending.send_reset(Reason::CANCEL);
            }
            std::future::pending().await
        };
        let ended = tokio::select! {
            ended = back => ended,
            never = there => never,
        };
        if ended.is_none() {
            respond.send_reset(Reason::INTERNAL_ERROR); // the client cannot know whether a write has happened
        }
    }
}

/// Copies a body and its trailers, no faster than the receiver reads. `None` if either side breaks off.
async fn pass(mut from: RecvStream, to: &mut SendStream<Bytes>) -> Option<()> {
    while let Some(data) = from.data().await {
        let data = data.ok()?;
        to.reserve_capacity(1);
        while to.capacity() == 0 {
            poll_fn(|context| to.poll_capacity(context)).await?.ok()?;
        }
        from.flow_control().release_capacity(data.len()).ok()?;
        to.send_data(data, false).ok()?;
    }
    match from.trailers().await.ok()? {
        Some(trailers) => to.send_trailers(trailers).ok(),
        None => to.send_data(Bytes::new(), true).ok(),
    }
}

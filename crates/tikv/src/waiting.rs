//! The port for clients while a new store waits for its cluster. It answers probes and other new stores, and tells all others why
//! it cannot serve them.

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use h2::RecvStream;
use h2::server::SendResponse;
use http::{HeaderValue, Request, Response, Version, header};
use kontiki_rpc_server::{Arrival, Body, Calls, Limits, Service, Settings, calls};
use kontiki_shards::{Error, Waiting};
use tokio::sync::watch;
use tonic::Status;

use crate::endpoint::{self, LIMITS, READ_TIMEOUT};
use crate::grpc::{self, Budget};
use crate::introduction::Introduction;
use crate::{envelope, web};

/// No request that is answered here is longer.
const REQUEST_BYTES_MAX: usize = 64 << 10;

/// Few clients have a reason to be here.
pub(crate) fn connection_settings() -> Settings {
    Settings { streams_max: 64, ..endpoint::connection_settings(Limits { connections_max: 256, ..LIMITS }) }
}

/// A store that has no cluster yet.
pub(crate) struct WaitingStore(pub(crate) watch::Receiver<Waiting>);

impl Service for WaitingStore {
    fn calls<'a>(&'a self, _: &'a Arrival) -> Box<dyn Calls + 'a> {
        calls(|request, respond| tokio::time::timeout(READ_TIMEOUT, self.call(request, respond)).map(drop))
    }

    fn respond<'a>(&'a self, _: &'a Arrival, request: Request<Body>) -> BoxFuture<'a, Response<Body>> {
        let mut response = web::while_waiting(request.uri().path(), &self.reason());
        // The connection ends with the wait, so a client must not keep it for its next request.
        if request.version() < Version::HTTP_2 {
            response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        Box::pin(std::future::ready(response.map(Body::from)))
    }
}

impl WaitingStore {
    fn reason(&self) -> String {
        let reason = &self.0.borrow().reason;
        format!(
            "this store is waiting to join or bootstrap a cluster{}{reason}",
            if reason.is_empty() { "" } else { ": " }
        )
    }

    async fn call(&self, request: Request<RecvStream>, respond: SendResponse<Bytes>) {
        grpc::respond(respond, self.answer(request).await);
    }

    async fn answer(&self, request: Request<RecvStream>) -> Result<Bytes, Status> {
        let (head, body) = request.into_parts();
        if head.uri.path() != envelope::PATH {
            return Err(Status::unavailable(self.reason()));
        }
        let mut incoming = grpc::incoming(&head.headers, body, REQUEST_BYTES_MAX, &Budget::new(usize::MAX))?;
        let message = grpc::only(&mut incoming).await.ok();
        let result = match message.and_then(|message| envelope::unpack_inquiry(&message.bytes)) {
            Some(_) => {
                let standing = self.0.borrow().standing.clone();
                Ok(envelope::pack_introduction(&Introduction { standing, ..Introduction::default() }))
            }
            None => Err(Error::Unavailable(self.reason())),
        };
        envelope::pack_response(&result).finish()
    }
}

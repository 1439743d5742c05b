//! One connection for each address, opened when it is needed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kontiki_shards::{Error, ExtendedRequest, ExtendedResponse, Operation, Request, Response};
use kontiki_sync::Mutex;
use kontiki_tls::Connector;
use tokio::time::{Instant, timeout};

use crate::envelope::{self, Addressee};
use crate::grpc::MESSAGE_BYTES_MAX;
use crate::remote::address::Address;
use crate::remote::connection::{Connection, Lost, Pings};

/// How long a response may take, in addition to a wait for a lock. By default a store gives up after ten seconds.
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(15);

/// The result of the last attempt to connect, and when it ended.
type Attempt = Option<(Result<Connection, String>, Instant)>;

/// Connections to stores.
#[derive(Debug)]
pub(super) struct Pool {
    tls: Option<Arc<Connector>>,
    pings: Pings,
    attempts: Mutex<BTreeMap<Address, Arc<tokio::sync::Mutex<Attempt>>>>,
}

impl Pool {
    pub(super) fn new(tls: Option<Arc<Connector>>) -> Pool {
        Pool { tls, pings: Pings::Regular, attempts: Mutex::default() }
    }

    /// For servers that may close a connection because of its pings, as gRPC's servers do by default.
    pub(super) fn without_pings(tls: Option<Arc<Connector>>) -> Pool {
        Pool { pings: Pings::OnlyFirst, ..Pool::new(tls) }
    }

    /// Lets the next call to an address open a new connection.
    pub(super) fn forget(&self, address: &Address) {
        self.attempts.lock().remove(address);
    }

    /// Sends a request once. The inner result is the one of the store.
    pub(super) async fn call(
        &self,
        address: &Address,
        to: Addressee,
        request: &Request,
    ) -> Result<Result<Response, Error>, Lost> {
        let frame = envelope::pack_request(to, request);
        let bytes = frame.message().len();
        let Some(frame) = frame.finish().ok().filter(|_| bytes <= MESSAGE_BYTES_MAX) else {
            return Ok(Err(Error::TooLarge { bytes: bytes as u64, limit: kontiki_shards::REQUEST_BYTES_MAX as u64 }));
        };
        let limit = match request {
            Request::Range(_, Operation::WriteWhenFree(_, millis)) => CALL_TIMEOUT + Duration::from_millis(*millis),
            _ => CALL_TIMEOUT,
        };
        let joins = matches!(request, Request::Steer(kontiki_shards::Steer::Join { .. }));
        self.send_with_level(address, frame, limit, joins.then_some(kontiki_shards::SUPPORTED_LEVEL)).await
    }

    /// Sends an extended request once.
    pub(super) async fn call_extended(
        &self,
        address: &Address,
        to: Addressee,
        request: &ExtendedRequest,
    ) -> Result<ExtendedResponse, Error> {
        envelope::unpack_extension(&self.send(address, envelope::pack_extended(to, request)?, CALL_TIMEOUT).await??)
    }

    /// Sends a finished frame once, and waits at most so long for the response.
    pub(super) async fn send(
        &self,
        address: &Address,
        frame: Bytes,
        limit: Duration,
    ) -> Result<Result<Response, Error>, Lost> {
        self.send_with_level(address, frame, limit, None).await
    }

    async fn send_with_level(
        &self,
        address: &Address,
        frame: Bytes,
        limit: Duration,
        level: Option<u32>,
    ) -> Result<Result<Response, Error>, Lost> {
        let result = match self.connection(address).await {
            Ok(connection) => timeout(limit, connection.call(frame, level))
                .await
                .unwrap_or_else(|_| Err(Lost::Perhaps(format!("timed out after {limit:?}")))),
            Err(reason) => Err(Lost::Before(reason)),
        };
        result.map_err(|lost| match lost {
            Lost::Before(reason) => Lost::Before(format!("cannot reach {address}: {reason}")),
            Lost::Perhaps(reason) => Lost::Perhaps(format!("no response from {address}: {reason}")),
        })
    }

    pub(super) async fn connection(&self, address: &Address) -> Result<Connection, String> {
        let asked = Instant::now();
        let slot = {
            let mut attempts = self.attempts.lock();
            Arc::clone(attempts.entry(address.clone()).or_default())
        };
        let mut attempt = slot.lock().await;
        match &*attempt {
            Some((Ok(connection), _)) if connection.is_open() => return Ok(connection.clone()),
            // Calls that have waited for an attempt share its failure, instead of trying one after the other.
            Some((Err(reason), ended)) if *ended > asked => return Err(reason.clone()),
            Some(_) | None => {}
        }
        let opened = Connection::open(address, self.tls.as_deref(), self.pings).await;
        *attempt = Some((opened.clone(), Instant::now()));
        opened
    }
}

impl From<Lost> for Error {
    fn from(lost: Lost) -> Error {
        match lost {
            Lost::Before(reason) => Error::Unavailable(reason),
            Lost::Perhaps(reason) => Error::Unknown(reason),
        }
    }
}

//! What all services have in common: their results, and their requests to placement.

use bytes::Bytes;
use kontiki_shards::{ClusterStatus, Error, Placement, Request, Response, Setting, Span};
use kontiki_txn::{Timestamp, key};
use tonic::Status;

use crate::access::Session;
use crate::grpc::Frame;

/// An encoded response.
pub(crate) struct Outcome {
    pub(super) frame: Frame,
    /// True if it reports an error of the store.
    pub(super) failed: bool,
}

/// An error of the store as one of gRPC.
pub(super) fn status(error: Error) -> Status {
    let text = error.to_string();
    match error {
        Error::Invalid(_) | Error::TooLarge { .. } => Status::invalid_argument(text),
        Error::Full { .. } | Error::Busy => Status::resource_exhausted(text),
        Error::Unknown(_) => Status::unknown(text),
        Error::Storage(_) => Status::internal(text),
        Error::NotLeader { .. }
        | Error::EpochNotMatch { .. }
        | Error::RangeNotFound { .. }
        | Error::KeyNotInRange { .. }
        | Error::StoreNotMatch { .. }
        | Error::Unavailable(_) => Status::unavailable(text),
    }
}

/// The store has answered with a response that does not belong to the request. That would be a bug of ours, but it
/// should not end the process.
pub(super) fn mismatch() -> Error {
    Error::Unknown("unexpected response from the store".into())
}

/// Refuses a split by one client that would stop the others.
pub(super) fn check_bounds(server: &Session<'_>, bounds: &[Bytes]) -> Result<(), Error> {
    // A split drops what follows an encoded key.
    if bounds.iter().any(|bound| !bound.is_empty() && key::decode(bound).is_none()) && server.store.has_encoded_keys() {
        let text = "cannot split at an API version 1 raw key: the cluster holds transactional data or keyspaces, and \
                    the clients that use those cannot decode such a boundary. Split at encoded keys instead";
        return Err(Error::Invalid(text.into()));
    }
    Ok(())
}

/// Asks placement.
pub(super) async fn ask(server: &Session<'_>, request: Placement) -> Result<Response, Status> {
    server.call(Request::Placement(request)).await?.map_err(status)
}

/// The cluster as this store knows it. A store that refuses clients shows that only to operators.
pub(super) async fn cluster(server: &Session<'_>) -> Result<ClusterStatus, Status> {
    if let Some(reason) = server.store.refusal() {
        return Err(Status::unavailable(reason));
    }
    match ask(server, Placement::Cluster).await? {
        Response::Cluster(cluster) => Ok(*cluster),
        _ => Err(status(mismatch())),
    }
}

/// The cluster with everything that placement has decided. This needs its quorum.
pub(super) async fn fresh_cluster(server: &Session<'_>) -> Result<ClusterStatus, Status> {
    // A read of the settings waits until this store has caught up.
    ask(server, Placement::Settings(Span::new("", "\0"))).await?;
    cluster(server).await
}

/// A request to placement whose response is a timestamp.
pub(super) async fn timestamp(server: &Session<'_>, request: Placement) -> Result<Timestamp, Status> {
    match ask(server, request).await? {
        Response::Timestamp(timestamp) => Ok(timestamp),
        _ => Err(status(mismatch())),
    }
}

/// A request to placement whose response is a number.
pub(super) async fn number(server: &Session<'_>, request: Placement) -> Result<u64, Status> {
    match ask(server, request).await? {
        Response::Number(number) => Ok(number),
        _ => Err(status(mismatch())),
    }
}

/// A request to placement whose response is a revision and some settings.
pub(super) async fn settings(server: &Session<'_>, request: Placement) -> Result<(u64, Vec<Setting>), Status> {
    match ask(server, request).await? {
        Response::Settings(revision, settings) => Ok((revision, settings)),
        _ => Err(status(mismatch())),
    }
}

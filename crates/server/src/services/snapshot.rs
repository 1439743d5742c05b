//! `Maintenance.Snapshot`: the whole state as a file, in blobs, for `snapshot save`.
//!
//! A separate thread reads the state, and waits if the client is slower. So the memory holds at most [`WAITING_BLOBS`]
//! blobs and the one that is being read.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use http::{HeaderMap, HeaderName, HeaderValue};
use kontiki_api::rpc;
use kontiki_store::{SnapshotBlob, SnapshotStream, StoreError};
use tokio::sync::mpsc;
use tonic::Status;

use crate::grpc::{MessageReader, ResponseStream};
use crate::memory::footprint::Extent;
use crate::services::exchange::{only_request, send};
use crate::shared::Server;
use crate::shared::memory::Reservation;
use crate::{errors, metrics};

/// Number of blobs that may wait for the client.
const WAITING_BLOBS: usize = 2;

/// The header of the response to `Maintenance.Snapshot` with the ID of the cluster's history, in hexadecimal.
#[doc(alias = "lineage")]
pub const HISTORY_HEADER: &str = "kontiki-history";
/// The header with the number of tenants that a snapshot of the default one does not contain, if there are any.
pub const TENANTS_HEADER: &str = "kontiki-tenants";
/// The header beside it with [`BackupFigures::branch`](kontiki_store::BackupFigures::branch), in hexadecimal.
pub const BACKUP_BRANCH_HEADER: &str = "kontiki-backup-branch";
/// In a request, this header asks for the store's current timelines instead of its state. In a response, it says that all
/// members know such requests.
#[doc(hidden)]
pub const TIMELINES_HEADER: &str = "kontiki-timelines";

/// The headers that tell `kontiki backup now` where a snapshot belongs. etcd's messages have no field for that.
pub(crate) fn headers(server: &Server) -> HeaderMap {
    let Some(history) = server.store.history() else { return HeaderMap::new() };
    let branch = match &server.tenant {
        Some(scope) => scope.backup_branch(),
        None => server.store.backups().branch.load(Relaxed),
    };
    let header = |(name, number): (&'static str, u64)| {
        Some((HeaderName::from_static(name), HeaderValue::try_from(format!("{number:016x}")).ok()?))
    };
    let host = server.store.tenants().and_then(|tenants| tenants.running());
    let tenants = host.map(|host| (TENANTS_HEADER, host.figures().serving)).filter(|(_, count)| *count > 0);
    let timelines = server.store.has_timelines().then_some((TIMELINES_HEADER, 1));
    [(HISTORY_HEADER, history.get()), (BACKUP_BRANCH_HEADER, u64::from(branch))]
        .into_iter()
        .chain(timelines)
        .chain(tenants)
        .filter_map(header)
        .collect()
}

/// Sends the blobs to a gRPC client.
pub(crate) async fn serve(
    server: &Arc<Server>,
    counters: &metrics::Call,
    requests: &mut MessageReader,
    responses: &mut ResponseStream,
) -> Result<(), Status> {
    let _: rpc::SnapshotRequest = only_request(counters, requests).await?;
    let mut blobs = Blobs::begin(server).await?;
    while let Some(response) = blobs.next().await? {
        send(counters, responses, &response).await?;
    }
    Ok(())
}

/// Sends one blob with the history of everything that was committed before the call.
pub(crate) async fn serve_timelines(
    server: &Arc<Server>,
    counters: &metrics::Call,
    requests: &mut MessageReader,
    responses: &mut ResponseStream,
) -> Result<(), Status> {
    let _: rpc::SnapshotRequest = only_request(counters, requests).await?;
    server.store.read_barrier().await.map_err(errors::store)?;
    let blob = server.store.timelines().encode().into();
    send(counters, responses, &rpc::SnapshotResponse { blob, ..Default::default() }).await
}

/// A snapshot as a sequence of messages.
pub(crate) struct Blobs {
    blobs: mpsc::Receiver<Result<SnapshotBlob, StoreError>>,
    version: String,
    _reservation: Reservation,
}

impl Blobs {
    /// Takes a snapshot with everything that was acknowledged before the call, and starts to read it.
    pub(crate) async fn begin(server: &Server) -> Result<Blobs, Status> {
        let reservation = server.reserve(Extent::LIST, 1).await?;
        let stream = server.store.snapshot_stream().await.map_err(errors::store)?;
        let header = stream.header();
        tracing::info!(
            index = header.index,
            revision = header.revision,
            bytes = stream.estimated_bytes(),
            "sending a snapshot to a client"
        );
        let (sender, blobs) = mpsc::channel(WAITING_BLOBS);
        tokio::task::spawn_blocking(move || read(stream, &sender));
        Ok(Blobs { blobs, version: server.settings.versions.storage.clone(), _reservation: reservation })
    }

    /// The next message, or none after the checksum at the end. As in etcd, it has no header.
    pub(crate) async fn next(&mut self) -> Result<Option<rpc::SnapshotResponse>, Status> {
        let Some(blob) = self.blobs.recv().await else { return Ok(None) };
        let SnapshotBlob { bytes, remaining } = blob.map_err(errors::store)?;
        let version = self.version.clone();
        Ok(Some(rpc::SnapshotResponse { header: None, remaining_bytes: remaining, blob: bytes, version }))
    }
}

/// Reads until everything is sent or the receiver is dropped.
fn read(mut stream: SnapshotStream, sender: &mpsc::Sender<Result<SnapshotBlob, StoreError>>) {
    loop {
        let blob = match stream.next_blob() {
            Ok(Some(blob)) => Ok(blob),
            Ok(None) => return,
            Err(error) => Err(error),
        };
        let failed = blob.is_err();
        if sender.blocking_send(blob).is_err() || failed {
            return;
        }
    }
}

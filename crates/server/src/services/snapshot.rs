//! `Maintenance.Snapshot`: the whole state as a file, in blobs, for `snapshot save`.
//!
//! A separate thread reads the state, and waits if the client is slower. So the memory holds at most [`WAITING_BLOBS`]
//! blobs and the one that is being read.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use http::{HeaderMap, HeaderName, HeaderValue};
use kontiki_api::rpc;
use kontiki_store::tenants::{Host, TenantError};
use kontiki_store::{SnapshotBlob, SnapshotStream, Store, StoreError};
use tokio::sync::mpsc;
use tonic::Status;

use crate::grpc::{MessageReader, ResponseStream};
use crate::memory::footprint::Extent;
use crate::services::exchange::{only_request, send};
use crate::shared::Server;
use crate::shared::memory::Reservation;
use crate::{access, errors, metrics};

/// Number of blobs that may wait for the client.
const WAITING_BLOBS: usize = 2;

/// The header of the response to `Maintenance.Snapshot` with the ID of the cluster's history, in hexadecimal.
#[doc(alias = "lineage")]
pub const HISTORY_HEADER: &str = "kontiki-history";
/// The header with the number of tenants that a snapshot of the default one does not contain, if there are any.
pub const TENANTS_HEADER: &str = "kontiki-tenants";
/// The header beside it with [`BackupFigures::branch`](kontiki_store::BackupFigures::branch), in hexadecimal.
pub const BACKUP_BRANCH_HEADER: &str = "kontiki-backup-branch";
/// For a tenant, this header identifies the settings that the cluster's scheduled backups have saved last, by the nonce in the
/// file's name. It can occur several times, and is zero without scheduled backups.
#[doc(hidden)]
pub const SETTINGS_NONCE_HEADER: &str = "kontiki-settings-nonce";
/// In a request, this header asks for the store's current timelines instead of its state. In a response, it says that all
/// members know such requests.
#[doc(hidden)]
pub const TIMELINES_HEADER: &str = "kontiki-timelines";
/// In a request to the default tenant, this header has the ID of another tenant, in hexadecimal, and asks for that one's state or
/// timelines. The ID of the tenant directory asks for the settings of all tenants, in JSON. Other tenants answer only the
/// request for that directory's timelines.
#[doc(hidden)]
pub const BACKUP_OF_HEADER: &str = "kontiki-backup-of";
/// The length of the blobs with settings.
const SETTINGS_BLOB_BYTES: usize = 1 << 20;

/// What a request asks for with its headers.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Wanted {
    pub timelines: bool,
    /// An ID that cannot be read is zero, which no tenant has.
    of: Option<u64>,
}

impl Wanted {
    pub fn by(headers: &HeaderMap) -> Wanted {
        let id = |value: &HeaderValue| u64::from_str_radix(value.to_str().ok()?, 16).ok();
        let of = headers.get(BACKUP_OF_HEADER).map(|value| id(value).unwrap_or(0));
        Wanted { timelines: headers.contains_key(TIMELINES_HEADER), of }
    }
}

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
    let nonces = server.tenant.iter().flat_map(|scope| scope.settings_nonces());
    let timelines = server.store.has_timelines().then_some((TIMELINES_HEADER, 1));
    [(HISTORY_HEADER, history.get()), (BACKUP_BRANCH_HEADER, u64::from(branch))]
        .into_iter()
        .chain(timelines)
        .chain(tenants)
        .chain(nonces.map(|nonce| (SETTINGS_NONCE_HEADER, u64::from(nonce))))
        .filter_map(header)
        .collect()
}

/// Sends the blobs to a gRPC client.
pub(crate) async fn serve(
    server: &Arc<Server>,
    wanted: Wanted,
    counters: &metrics::Call,
    requests: &mut MessageReader,
    responses: &mut ResponseStream,
) -> Result<(), Status> {
    let _: rpc::SnapshotRequest = only_request(counters, requests).await?;
    let Some(id) = wanted.of else { return send_store(server, &server.store, wanted, counters, responses).await };
    if let Some(scope) = server.tenant.as_ref().filter(|_| wanted.timelines && id == Host::SETTINGS_ID) {
        let blob = scope.directory_timelines().await?.into();
        return send(counters, responses, &rpc::SnapshotResponse { blob, ..Default::default() }).await;
    }
    let unavailable = || Status::permission_denied("only the default tenant serves the backups of other tenants");
    let tenants = server.store.tenants().ok_or_else(unavailable)?;
    access::administrator(server, &http::Method::POST, &format!("snapshot of tenant {id:x}")).await?;
    let host = tenants.host().await.map_err(errors::tenant)?;
    let missing = || errors::tenant(TenantError::NotFound(format!("{id:x}")));
    if id != Host::SETTINGS_ID {
        let host = host.ok_or_else(missing)?;
        host.catch_up().await.map_err(errors::tenant)?;
        let tenant = host.visit(host.record(id).ok_or_else(missing)?).await.map_err(errors::tenant)?;
        tenant.store().check_agreement().map_err(errors::store)?;
        return send_store(server, tenant.store(), wanted, counters, responses).await;
    }
    let content = match host {
        Some(host) if wanted.timelines => host.directory_timelines().await.map_err(errors::tenant)?.encode(),
        Some(host) => {
            // A copy that takes over the tenants' directories must take the default tenant's too, and needs a timeline for that.
            server.store.begin_timeline().await;
            serde_json::json!(host.back_up_settings().await.map_err(errors::tenant)?).to_string().into()
        }
        None => b"null".to_vec(),
    };
    for blob in content.chunks(SETTINGS_BLOB_BYTES) {
        send(counters, responses, &rpc::SnapshotResponse { blob: blob.to_vec().into(), ..Default::default() }).await?;
    }
    Ok(())
}

/// Sends the state of a store, or one blob with the history of everything that was committed before the call.
async fn send_store(
    server: &Server,
    store: &Store,
    wanted: Wanted,
    counters: &metrics::Call,
    responses: &mut ResponseStream,
) -> Result<(), Status> {
    if wanted.timelines {
        store.read_barrier().await.map_err(errors::store)?;
        let blob = store.timelines().encode().into();
        return send(counters, responses, &rpc::SnapshotResponse { blob, ..Default::default() }).await;
    }
    let mut blobs = Blobs::begin_of(server, store).await?;
    while let Some(response) = blobs.next().await? {
        send(counters, responses, &response).await?;
    }
    Ok(())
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
        Blobs::begin_of(server, &server.store).await
    }

    async fn begin_of(server: &Server, store: &Store) -> Result<Blobs, Status> {
        let reservation = server.reserve(Extent::LIST, 1).await?;
        let stream = store.snapshot_stream().await.map_err(errors::store)?;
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

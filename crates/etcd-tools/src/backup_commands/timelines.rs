//! Asks a running cluster for its history, so that `backup now` adds its file only to a directory with that cluster's past.

use kontiki_api::rpc::SnapshotRequest;
use kontiki_backups::heads::Writer;
use kontiki_cli::Failure;
use kontiki_etcd_client::Context;
use kontiki_etcd_recovery::BackupError;
use kontiki_history::{History, Place};
use kontiki_server::TIMELINES_HEADER;
use kontiki_world::{Entropy as _, RealEntropy};
use tokio::runtime::Runtime;
use tonic::metadata::MetadataValue;

/// The cluster whose snapshot is being saved.
pub struct RemoteHistory<'c> {
    pub runtime: &'c Runtime,
    /// `None` for a release without timelines.
    pub context: Option<&'c Context>,
}

impl RemoteHistory<'_> {
    fn current(&self) -> Result<History, BackupError> {
        let Some(context) = self.context else { return Ok(History::default()) };
        self.runtime.block_on(ask(context)).map_err(|failure| BackupError::Source(failure.in_one_line().into()))
    }
}

/// This uses a new connection, because the unread snapshot may have filled the window of the first one.
async fn ask(context: &Context) -> Result<History, Failure> {
    let connection = context.connect(0).await?;
    let failed = |status: tonic::Status| connection.failure(&status);
    let mut request = tonic::Request::new(SnapshotRequest {});
    request.metadata_mut().insert(TIMELINES_HEADER, MetadataValue::from_static("1"));
    let mut blobs = connection.maintenance().snapshot(request).await.map_err(failed)?.into_inner();
    let first = blobs.message().await.map_err(failed)?;
    first.and_then(|first| History::decode(&first.blob)).ok_or_else(|| {
        Failure::error(
            "a member did not report the cluster's history: list only members of this release in --endpoints",
        )
    })
}

impl Writer for RemoteHistory<'_> {
    type Error = BackupError;

    fn descends_from(&self, places: &[Place]) -> Result<bool, BackupError> {
        Ok(self.current()?.descends_from(places))
    }

    fn place(&self) -> Result<Option<Place>, BackupError> {
        Ok(self.current()?.place())
    }

    fn nonce(&self) -> u64 {
        RealEntropy.draw()
    }
}

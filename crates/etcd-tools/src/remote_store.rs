//! What backups and restores ask a running cluster for: snapshots, settings, and histories. The history shows whether a
//! directory has the cluster's own past.

use kontiki_api::rpc::{SnapshotRequest, SnapshotResponse};
use kontiki_backups::heads::Writer;
use kontiki_cli::Failure;
use kontiki_etcd_client::{Connection, Context};
use kontiki_etcd_recovery::BackupError;
use kontiki_history::{History, Place};
use kontiki_server::{BACKUP_OF_HEADER, TIMELINES_HEADER};
use kontiki_store::tenants::{Host, SettingsBackup};
use kontiki_world::{Entropy as _, RealEntropy};
use tokio::runtime::Runtime;
use tonic::metadata::MetadataValue;
use tonic::{Response, Streaming};

/// One store of a running cluster.
#[derive(Clone, Copy)]
pub struct RemoteStore<'c> {
    pub runtime: &'c Runtime,
    pub context: &'c Context,
    /// The ID of a tenant that is reached through the default tenant. `None` for the store that the endpoints lead to.
    pub tenant: Option<u64>,
    /// False for a release without timelines.
    pub has_timelines: bool,
}

impl RemoteStore<'_> {
    /// Each call has a new connection, because an unread snapshot may have filled the window of an earlier one.
    async fn call(
        &self,
        wants_timelines: bool,
    ) -> Result<(Connection, Response<Streaming<SnapshotResponse>>), Failure> {
        let connection = self.context.connect(0).await?;
        let mut request = tonic::Request::new(SnapshotRequest {});
        if wants_timelines {
            request.metadata_mut().insert(TIMELINES_HEADER, MetadataValue::from_static("1"));
        }
        if let Some(id) = self.tenant {
            let value = MetadataValue::try_from(format!("{id:x}")).expect("digits are a valid value");
            request.metadata_mut().insert(BACKUP_OF_HEADER, value);
        }
        let response = connection.maintenance().snapshot(request).await;
        let response = response.map_err(|status| connection.failure(&status))?;
        Ok((connection, response))
    }

    /// Begins to receive a snapshot.
    pub fn snapshot(&self) -> Result<(Connection, Response<Streaming<SnapshotResponse>>), Failure> {
        self.runtime.block_on(self.call(false))
    }

    /// The settings of all tenants. `None` if the cluster has never had one.
    pub fn settings(&self) -> Result<Option<SettingsBackup>, Failure> {
        let (connection, response) = RemoteStore { tenant: Some(Host::SETTINGS_ID), ..*self }.snapshot()?;
        let too_old = || Failure::error("--all requires release 0.1.4 or later on all members in --endpoints");
        let mut blobs = response.into_inner();
        let mut json = Vec::new();
        while let Some(next) = self.runtime.block_on(blobs.message()).map_err(|status| connection.failure(&status))? {
            // An earlier release ignores the header, and sends the default tenant's snapshot.
            if !next.version.is_empty() {
                return Err(too_old());
            }
            json.extend_from_slice(&next.blob);
        }
        serde_json::from_slice(&json).map_err(|_| too_old())
    }

    fn history(&self) -> Result<History, BackupError> {
        if !self.has_timelines {
            return Ok(History::default());
        }
        let ask = async {
            let (connection, response) = self.call(true).await?;
            let first = response.into_inner().message().await.map_err(|status| connection.failure(&status))?;
            first.and_then(|first| History::decode(&first.blob)).ok_or_else(|| {
                Failure::error(
                    "a member did not report the cluster's timeline history: list only members that run this release \
                     in --endpoints",
                )
            })
        };
        self.runtime.block_on(ask).map_err(|failure| BackupError::Source(failure.in_one_line().into()))
    }
}

impl Writer for RemoteStore<'_> {
    type Error = BackupError;

    fn descends_from(&self, places: &[Place]) -> Result<bool, BackupError> {
        Ok(self.history()?.descends_from(places))
    }

    fn place(&self) -> Result<Option<Place>, BackupError> {
        Ok(self.history()?.place())
    }

    fn nonce(&self) -> u64 {
        RealEntropy.draw()
    }
}

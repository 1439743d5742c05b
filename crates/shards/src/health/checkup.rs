//! What a store finds out about itself when somebody wants to know the health of the cluster.

use std::time::Duration;

use crate::backup::Inventory;
use crate::health::duties::DutyReport;
use crate::{Client, Error, Request, Store, StoreId, StoreState, Warning};
use futures_util::future::{join, join_all};
use kontiki_code_size::ColdSort;
use kontiki_health::duty::Status;
use kontiki_health::level::LevelReport;
use serde::{Deserialize, Serialize};

/// Time limit for each of its questions. They are asked at the same time.
const TIMEOUT: Duration = Duration::from_millis(900);
/// A store tries the ports of so many others, so that the work grows no faster than the cluster.
const TRIED_MAX: usize = 4;

/// The state of a store at this moment. New fields are added with a default, because it travels as JSON.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Checkup {
    pub is_cut_off: bool,
    pub does_disk_hang: bool,
    pub is_disk_full: bool,
    /// Why it refuses writes, and what to do.
    pub refusal: Option<(String, String)>,
    /// Its warnings: what is the case, and what to do.
    pub warnings: Vec<(String, String)>,
    /// Stores whose ports for clients it cannot reach.
    pub misses: Vec<StoreId>,
    /// Stores with which it has a peer connection, in either direction.
    pub connected: Vec<StoreId>,
    /// Stores to whose ports for stores it has no connection.
    pub unconnected: Vec<StoreId>,
    /// About how many bytes the ranges that it leads have, and how many of them are old versions.
    pub bytes: (u64, u64),
    /// Why it cannot save backups or changes.
    pub backup_problems: Vec<String>,
    /// If it has a schedule for backups, the public keys for which it encrypts them.
    pub backup_keys: Option<String>,
    /// What the backup destination holds, if this store runs the schedule.
    pub backups: Option<Inventory>,
    pub duties: Vec<DutyReport>,
    /// `None` for a release without feature levels.
    pub level: Option<LevelReport>,
}

impl Checkup {
    /// Examines a store that uses no TLS.
    pub async fn of(store: &Store, client: &Client) -> Checkup {
        Checkup::with_certificates(store, client, None).await
    }

    pub async fn with_certificates(store: &Store, client: &Client, certificates: Option<Status>) -> Checkup {
        let stores = store.stores().borrow().clone();
        let mut others: Vec<_> =
            stores.iter().filter(|it| it.state != StoreState::Removed && it.id != store.id()).map(|it| it.id).collect();
        others.cold_sort_by_key(|other| (*other < store.id(), *other));
        let misses = async |other: &StoreId| {
            let response = client.within(TIMEOUT, client.call_store(*other, Request::Waits)).await;
            matches!(response, None | Some(Err(Error::Unavailable(_) | Error::Unknown(_)))).then_some(*other)
        };
        let (mut unconnected, began) = (store.unconnected(), client.now());
        let (reaches_placement, misses) =
            join(store.reaches_placement(TIMEOUT), join_all(others.iter().take(TRIED_MAX).map(misses))).await;
        if !unconnected.is_empty() {
            // A store that has just started is connected in a moment.
            client.within(TIMEOUT.saturating_sub(client.now() - began), std::future::pending::<()>()).await;
            let still = store.unconnected();
            unconnected.retain(|other| still.contains(other));
        }
        let backups = store.backup_status().clone();
        let (warnings, words) = (store.warnings(), |warning: &Warning| (warning.what(), warning.advice()));
        let refuses = |warning: &&Warning| match warning {
            Warning::DiskFull { .. } | Warning::RefusesClients { .. } => true,
            Warning::RecoveryUnfinished { is_blocked, .. } => *is_blocked,
            _ => false,
        };
        Checkup {
            is_cut_off: !reaches_placement,
            bytes: store.old_versions(),
            backup_problems: backups.problems.values().cloned().collect(),
            backup_keys: (backups.interval_ms > 0).then_some(backups.recipients),
            backups: store.backup_report().and_then(|report| report.inventory),
            duties: DutyReport::all(&store.duties(certificates.as_ref())),
            level: Some(store.level_report()),
            does_disk_hang: store.does_disk_hang(),
            is_disk_full: warnings.contains(&Warning::DiskFull { store: store.id() }),
            connected: store.connected(),
            unconnected,
            refusal: warnings.iter().find(refuses).map(words),
            warnings: warnings.iter().map(words).collect(),
            misses: misses.into_iter().flatten().collect(),
        }
    }
}

//! Checks that all stores have the same keys and reach the same destination. Stores that do not answer are left out. This blocks.

use std::time::Duration;

use futures_util::future::join_all;
use kontiki_backups::destination::DestinationError;
use kontiki_shards::backup::{Order, Outcome};
use kontiki_shards::{ExtendedRequest, ExtendedResponse, StoreId, StoreState};
use kontiki_txn::Timestamp;

use super::recorder::Context;
use crate::error::BackupError;
use crate::repository::Repository;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
const PROBE_LIFETIME_MS: u64 = 600_000;

fn ask_others(context: Context<'_>, order: &Order) -> Result<Vec<(StoreId, Outcome)>, BackupError> {
    let host = &context.repository.host;
    let request = ExtendedRequest::Backup(order.encode());
    let ask = async |store: StoreId| {
        let response = host.within(ANSWER_TIMEOUT, context.client.call_extended(store, request.clone())).await;
        let Some(Ok(ExtendedResponse::Bytes(bytes))) = response else { return None };
        Some((store, Outcome::decode(&bytes).ok()?))
    };
    let stores = context.store.stores().borrow().clone();
    let others = stores.iter().filter(|store| store.state != StoreState::Removed && store.id != context.store.id());
    Ok(host.wait(join_all(others.map(|store| ask(store.id))))?.into_iter().flatten().collect())
}

/// A store that has lost its flag would write everything unencrypted.
pub fn compare_keys(context: Context<'_>) -> Result<(), BackupError> {
    let own = context.repository.destination.recipients();
    for (store, outcome) in ask_others(context, &Order::Recipients)? {
        if matches!(outcome, Outcome::Recipients(theirs) if theirs != own) {
            return Err(BackupError::DifferentKeys(context.store.id(), store));
        }
    }
    Ok(())
}

/// Writes a file, and has the other stores look for it. If a share is not mounted, each store has a directory of its own. That would
/// otherwise go unnoticed for as long as one store leads everything.
pub fn probe_destination(context: Context<'_>) -> Result<(), BackupError> {
    let Repository { host, destination, .. } = context.repository;
    // A timestamp is unique, and tells the age of the file.
    let now = host.wait(context.client.timestamp())??;
    let number = now.0;
    destination.write(&context.repository.probe_path(number), b"\n")?;
    let outcomes = ask_others(context, &Order::Probe(number));
    // Also those that a crash has left, but not that of a concurrent backup. A bucket with Object Lock keeps them, which does no harm.
    let is_left = |other: &u64| Timestamp(*other).physical().abs_diff(now.physical()) > PROBE_LIFETIME_MS;
    for number in context.repository.probes().unwrap_or_default().into_iter().filter(is_left).chain([number]) {
        drop(destination.remove(&context.repository.probe_path(number)));
    }
    for (other, outcome) in outcomes? {
        if let Outcome::Probed { is_found: false, destination } = outcome {
            return Err(BackupError::NotShared { writer: context.store.id(), other, destination });
        }
    }
    Ok(())
}

/// Opens the file by its name, because a network file system may answer a listing from its cache.
pub fn look_for_probe(repository: &Repository, number: u64) -> Result<Outcome, DestinationError> {
    let destination = repository.destination.show("");
    match repository.destination.read(&repository.probe_path(number)) {
        Ok(_) => Ok(Outcome::Probed { is_found: true, destination }),
        Err(error) if error.is_not_found() => Ok(Outcome::Probed { is_found: false, destination }),
        Err(error) => Err(error),
    }
}

//! Checks that all stores have the same keys and reach the same destination. This blocks.
//!
//! Backups continue while a store is down. But its silence neither permits the first unencrypted file, nor shows that the
//! destination is shared.

use std::time::Duration;

use futures_util::future::join_all;
use kontiki_backups::destination::DestinationError;
use kontiki_shards::backup::{Order, Outcome};
use kontiki_shards::{ExtendedRequest, ExtendedResponse, StoreId, StoreInfo, StoreState};
use kontiki_txn::Timestamp;

use super::recorder::Context;
use crate::error::BackupError;
use crate::repository::Repository;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
/// How long the first backup waits for stores that are starting.
const START_TIMEOUT: Duration = Duration::from_secs(10);
const PROBE_LIFETIME_MS: u64 = 600_000;

/// The outcome of each store that the cluster relies on. `None` if it has given none.
type Answers = Vec<(StoreId, Option<Outcome>)>;

/// What a probe has shown, unless a store has missed the file.
#[derive(Debug, PartialEq, Eq)]
pub enum Sharing {
    Confirmed,
    Unknown,
}

fn ask_others(context: Context<'_>, order: &Order) -> Result<Answers, BackupError> {
    let host = &context.repository.host;
    let request = ExtendedRequest::Backup(order.encode());
    let ask = async |store: &StoreInfo| {
        let response = host.within(ANSWER_TIMEOUT, context.client.call_extended(store.id, request.clone())).await;
        let outcome = match response {
            Some(Ok(ExtendedResponse::Bytes(bytes))) => Outcome::decode(&bytes).ok(),
            Some(Ok(_) | Err(_)) | None => None,
        };
        // An operator has given up a silent store by draining it.
        (outcome.is_some() || store.state == StoreState::Serving).then_some((store.id, outcome))
    };
    let stores = context.store.stores().borrow().clone();
    let others = stores.iter().filter(|store| store.state != StoreState::Removed && store.id != context.store.id());
    Ok(host.wait(join_all(others.map(ask)))?.into_iter().flatten().collect())
}

/// A store that has lost its flag would write everything unencrypted.
pub fn compare_keys(context: Context<'_>) -> Result<(), BackupError> {
    let Repository { host, destination, .. } = context.repository;
    let own = destination.recipients();
    let until = host.now() + START_TIMEOUT;
    loop {
        let answers = ask_others(context, &Order::Recipients)?;
        let Some(silent) = judge_keys(context.store.id(), own, answers)? else { return Ok(()) };
        // Earlier backups answer for a silent store, because `check_key` refuses a writer that cannot open them.
        if !own.is_empty() || !context.repository.backups()?.is_empty() {
            return Ok(());
        }
        if host.now() >= until {
            return Err(BackupError::KeysUnknown(silent));
        }
        host.sleep(START_TIMEOUT / 20)?;
    }
}

/// Fails if a store has other keys. Otherwise, returns a store whose keys are unknown, if there is one.
fn judge_keys(writer: StoreId, own: &str, answers: Answers) -> Result<Option<StoreId>, BackupError> {
    let mut silent = None;
    for (store, outcome) in answers {
        match outcome {
            Some(Outcome::Recipients(theirs)) if theirs == own => {}
            Some(Outcome::Recipients(_)) => return Err(BackupError::DifferentKeys(writer, store)),
            Some(_) | None => silent = Some(store),
        }
    }
    Ok(silent)
}

/// Writes a file, and has the other stores look for it. If a share is not mounted, each store has a directory of its own. That would
/// otherwise go unnoticed for as long as one store leads everything.
pub fn probe_destination(context: Context<'_>) -> Result<Sharing, BackupError> {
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
    judge_probe(context.store.id(), outcomes?)
}

fn judge_probe(writer: StoreId, answers: Answers) -> Result<Sharing, BackupError> {
    let mut sharing = Sharing::Confirmed;
    for (other, outcome) in answers {
        match outcome {
            Some(Outcome::Probed { is_found: true, .. }) => {}
            Some(Outcome::Probed { is_found: false, destination }) => {
                return Err(BackupError::NotShared { writer, other, destination });
            }
            Some(_) | None => {
                tracing::warn!(store = other.0, ?outcome, "cannot verify that a store shares the backup destination");
                sharing = Sharing::Unknown;
            }
        }
    }
    Ok(sharing)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_stores_that_have_found_the_probe_confirm_the_destination() {
        let found = || Some(Outcome::Probed { is_found: true, destination: String::new() });
        let judge = |third| judge_probe(StoreId(1), vec![(StoreId(2), found()), (StoreId(3), third)]).ok();
        assert_eq!(judge(found()), Some(Sharing::Confirmed));
        for third in [None, Some(Outcome::Working(0, 0)), Some(Outcome::Failed("permission denied".to_owned()))] {
            assert_eq!(judge(third), Some(Sharing::Unknown));
        }
    }
}

//! An operator who deletes keyspaces, and sometimes changes their mind just as the grace period ends.

use std::sync::Arc;
use std::time::Duration;

use kontiki_shards::{
    Client, Error, KeyspaceChange, Response, Scope, Space, Span, Steer, Store, StoreState, TxnError, TxnOptions,
};

use super::scene::Scene;
use super::truth::{self, DISPOSABLE, SharedTruth};
use crate::observation::Violation;
use crate::shards::clients::operator;
use crate::shards::clients::worker::Worker;

const UNDELETE: &str = "an undeleted keyspace has all its data";
const NEW_ID: &str = "the ID of a keyspace is never reused";
const RECLAIMED: &str = "the data of a deleted keyspace is removed";
/// Enough keys that a range drops them at once, and not one by one.
const KEYS: usize = 6;
/// The removal waits for the change log, which moves its hold once a minute, to a segment that can be a minute old.
const REMOVAL_TIME: Duration = Duration::from_secs(300);
/// For this long after a start, the only store of a cluster deletes nothing by its clock.
const PROBATION: Duration = Duration::from_secs(3_600);

pub async fn work(mut worker: Worker, truth: SharedTruth) {
    while worker.pause(Duration::from_secs(6)).await {
        if let Err(error) = delete_one(&mut worker, &truth).await {
            worker.say(format_args!("gives up a disposable keyspace: {error}"));
        }
    }
}

async fn delete_one(worker: &mut Worker, truth: &SharedTruth) -> Result<(), TxnError> {
    let upheavals = truth.lock().upheavals;
    let is_undisturbed = || upheavals.is_multiple_of(2) && truth.lock().upheavals == upheavals;
    let before = worker.client.policy().await?;
    // There are few names, so that they are reused.
    let name = format!("disposable-{}", worker.random.below(2));
    let Ok(Response::Number(id)) = operator::steer(worker, Steer::CreateKeyspace(name)).await else { return Ok(()) };
    let id = u32::try_from(id).expect("a keyspace ID has three bytes");
    if truth::has_expired(&before, id) && is_undisturbed() {
        worker.site.fail(NEW_ID, format!("a new keyspace has the ID {id} of a deleted one"));
    }
    let client = worker.client.clone().with_keyspace(id)?;
    fill(&client).await?;

    let grace = Duration::from_millis(worker.random.below(4_000));
    client.change_keyspace(id, KeyspaceChange::Delete(grace)).await?;
    if worker.random.one_in(3) || !worker.pause(Duration::from_secs(4)).await {
        return Ok(());
    }
    client.change_keyspace(id, KeyspaceChange::Undelete).await?;
    worker.pause(Duration::from_secs(8)).await;
    let problem = match count(&client).await {
        Ok(found) => (found != KEYS + 1).then(|| format!("has only {found} keys")),
        Err(TxnError::Store(Error::Invalid(reason))) => Some(format!("is refused: {reason}")),
        Err(error) => return Err(error),
    };
    if let Some(problem) = problem.filter(|_| is_undisturbed()) {
        worker.site.fail(UNDELETE, format!("keyspace {id} {problem}"));
    }
    worker.site.reach("recovery: keyspace undeleted");
    Ok(())
}

async fn fill(client: &Client) -> Result<(), TxnError> {
    client.raw(Space::Encoded).put(DISPOSABLE, "raw").await?;
    let mut transaction = client.begin(TxnOptions::default()).await?;
    for number in 0..KEYS {
        transaction.put(format!("{DISPOSABLE}{number}"), "value").await?;
    }
    transaction.commit().await.map(drop)
}

async fn count(client: &Client) -> Result<usize, TxnError> {
    let raw = client.raw(Space::Encoded).scan(Span::default(), u32::MAX).await?;
    Ok(raw.len() + truth::read(client, client.timestamp().await?).await?.len())
}

/// Waits until a scan of the whole cluster finds no key of a deleted keyspace.
pub fn check_removed(scene: &mut Scene<'_, '_>) -> Result<(), Violation> {
    let is_alone =
        |store: Store| store.stores().borrow().iter().filter(|it| it.state != StoreState::Removed).count() == 1;
    let running = scene.driver.site.stores.replicas();
    let has_lone_store = running.into_keys().filter_map(|id| scene.driver.site.stores.get(id)).any(is_alone);
    let timeout = if has_lone_store { PROBATION + REMOVAL_TIME } else { REMOVAL_TIME };
    scene.driver.until(RECLAIMED, timeout, |worker: Arc<Worker>| async move {
        match keyspace_with_leftovers(&worker).await.map_err(|error| error.to_string())? {
            Some(id) => {
                worker.site.spawner.sleep(Duration::from_secs(5)).await;
                Err(format!("keyspace {id} still has keys"))
            }
            None => Ok(()),
        }
    })
}

async fn keyspace_with_leftovers(worker: &Worker) -> Result<Option<u32>, TxnError> {
    let client = &worker.client;
    let deletions = client.policy().await?.deletions;
    let raw = client.raw(Space::Encoded).scan(Span::default(), u32::MAX).await?;
    let state = truth::read(client, client.timestamp().await?).await?;
    let of_raw = raw.iter().filter_map(|(key, _)| Scope::keyspace_of(Scope::RAW, key));
    let of_state = state.keys().filter_map(|key| Scope::keyspace_of(Scope::TRANSACTIONAL, key));
    let found = of_raw.chain(of_state).find(|id| deletions.contains_key(id));
    if found.is_none() && !deletions.is_empty() {
        worker.site.reach("recovery: keyspace removed");
    }
    Ok(found)
}

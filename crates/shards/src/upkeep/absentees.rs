//! Keeps out the stores that were down when another store accepted older data.
//!
//! Such a store may have writes, splits and merges that the cluster has forgotten, and could bring them back in place of later
//! ones. The invariant: **before the rolled-back store votes in a range, every other store is in contact with placement, or
//! is recorded as left behind.** A store that was left behind exits as if its own directory were a stale copy.

use std::time::Duration;

use crate::api::{Error, Policy, StoreId, StoreState};
use crate::command::Update;
use crate::serve::core::Core;

/// Stores that are started together with the rolled-back one have this long to appear, once placement has a quorum.
const GRACE: Duration = Duration::from_secs(20);
/// A store that runs is heard within this many report intervals.
const CONTACT_INTERVALS: u32 = 3;

/// Fails until every other store is in contact, or has been silent for the grace period while placement had a quorum.
pub async fn record(core: &Core, quorum_since: Duration, time_of_day_ms: u64) -> Result<(), Error> {
    let contacts = core.clocks.lock().last_contacts.clone();
    let others: Vec<StoreId> = {
        let table = core.table();
        let present = table.stores.values().filter(|store| store.state != StoreState::Removed);
        present.map(|store| store.id).filter(|id| *id != core.id()).collect()
    };
    let now = core.now();
    let mut absent = Vec::new();
    for store in others {
        let contact = contacts.get(&store).copied();
        if contact.is_some_and(|at| now <= at + core.settings.report_interval * CONTACT_INTERVALS) {
            continue;
        }
        if now < quorum_since.max(contact.unwrap_or_default()) + GRACE {
            return Err(Error::Unavailable(format!("store {store} is not in contact with the placement service")));
        }
        absent.push(store);
    }
    for store in absent {
        let incarnation = core.incarnations.lock().unreached_by(store, time_of_day_ms);
        let setting = Update::PutSetting(Policy::left_behind_key(store), incarnation.to_string().into());
        core.update_at_once(setting, core.deadline()).await?;
        core.incarnations.lock().leave_behind(store, incarnation);
        tracing::warn!(%store, "another store was down when this store started with --accept-older-data, so that store \
                                is now excluded from the cluster: replace it, or start it with the same flag if a \
                                range needs its replica");
    }
    Ok(())
}

/// Makes this store's greetings stop the stores that any other store has left behind.
pub fn turn_away(core: &Core) {
    let policy = core.policy();
    for (store, incarnation) in policy.left_behind.iter().filter(|(store, _)| **store != core.id()) {
        core.incarnations.lock().leave_behind(*store, *incarnation);
    }
}

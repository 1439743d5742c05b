//! Lets applications free space in a full keyspace or store, although they also write when they delete.
//!
//! To remove a file, a file system deletes some keys, but it also updates the directory, queues the file's blocks for removal
//! and keeps a session alive. So each limit has a bounded *headroom* for such transactions. The less a write looks like a
//! deletion, the smaller the share of the headroom that it may use, so that ordinary traffic cannot use up all of it.

use std::collections::BTreeMap;

use kontiki_txn::{Isolation, MutationKind, Prewrite, Read, Reply, Timestamp, View};

use crate::api::{Error, Scope};
use crate::serve::budget::Budgeted;
use crate::serve::core::Core;
use crate::serve::headroom_accounts::{Account, Effect, Fullness, Limit, TRICKLE_BYTES_MAX};
use crate::serve::routing::RequestContext;
use crate::storage::margin_bytes;

/// The most by which bookkeeping makes the live data grow in one request, and the largest value that it writes.
const BOOKKEEPING_BYTES_MAX: u64 = 4 << 10;
/// What a request costs in addition to its keys and values: its locks, its versions and their log entries.
const REQUEST_OVERHEAD: u64 = 256;

fn fullness(core: &Core, limit: Limit) -> Option<Fullness> {
    let store = match limit {
        Limit::Keyspace(id) => {
            let (bytes, quota) = core.quotas.lock().get(&id).copied()?;
            return Fullness::of_quota(bytes, quota);
        }
        Limit::Store(store) if core.is_up(store) => store,
        Limit::Store(_) => return None,
    };
    let load = if store == core.id() { core.load() } else { core.heard_of(store)?.load };
    if !core.has_full_disk(store) {
        return Fullness::of_quota(load.bytes, load.quota?);
    }
    let space = core.healths.lock().get(&store).and_then(|health| health.space);
    // Each change is written twice, several leaders write to the disk, and compaction needs the rest of its margin.
    let headroom = space.map_or(0, |(_, capacity)| margin_bytes(capacity) / 16);
    Some(Fullness { bytes: load.bytes, headroom, trickle: TRICKLE_BYTES_MAX })
}

/// Brings the accounts up to date, and closes those of limits that are no longer reached.
pub(super) fn review(core: &Core) {
    let limits: Vec<Limit> = core.headroom.lock().0.keys().copied().collect();
    for limit in limits {
        let fullness = fullness(core, limit);
        let accounts = &mut core.headroom.lock().0;
        match (fullness, accounts.get_mut(&limit)) {
            (Some(fullness), Some(account)) => account.review(fullness.bytes, core.now()),
            _ => drop(accounts.remove(&limit)),
        }
    }
}

/// Refuses a prewrite that adds data to a full keyspace or store, unless the headroom of each of them covers it.
pub(super) fn admit(core: &Core, context: &RequestContext, prewrite: &Prewrite) -> Result<(), Error> {
    let Err(refusal) = core.check_quota(context) else { return Ok(()) };
    let voters = context.check(&context.replica.state())?.descriptor(context.replica.id).voters;
    let limits =
        voters.into_iter().map(Limit::Store).chain(Scope::keyspace_of_range(&context.span).map(Limit::Keyspace));
    let reached: Vec<(Limit, Fullness)> = limits.filter_map(|limit| Some((limit, fullness(core, limit)?))).collect();
    let sizes = Sizes::of(core, context, prewrite)?;
    let effect = sizes.effect();
    let cost = sizes.written + REQUEST_OVERHEAD;

    let accounts = &mut core.headroom.lock().0;
    for (limit, fullness) in &reached {
        let account = accounts.entry(*limit).or_insert_with(|| Account::new(fullness.bytes, core.now()));
        if !account.allows(effect, cost, *fullness) {
            return Err(refusal);
        }
    }
    for (limit, _) in reached {
        accounts.entry(limit).and_modify(|account| account.charge(effect, cost));
    }
    Ok(())
}

/// The bytes of keys and values that a prewrite adds and removes.
#[derive(Default)]
struct Sizes {
    written: u64,
    largest_value: u64,
    deleted: u64,
    replaced: u64,
    has_primary: bool,
}

impl Sizes {
    /// This takes no latches. If another transaction changes the keys meanwhile, the prewrite fails with a conflict.
    fn of(core: &Core, context: &RequestContext, prewrite: &Prewrite) -> Result<Sizes, Error> {
        let (rows, ()) = core.rows(context, |_| ())?;
        let rows = Budgeted::new(rows);
        let mut sizes = Sizes::default();
        let mut kinds = BTreeMap::new();
        for mutation in &prewrite.mutations {
            kinds.insert(mutation.key.clone(), mutation.kind);
            if matches!(mutation.kind, MutationKind::Put | MutationKind::Insert) {
                sizes.written += (mutation.key.len() + mutation.value.len()) as u64;
                sizes.largest_value = sizes.largest_value.max(mutation.value.len() as u64);
            }
        }
        sizes.has_primary = prewrite.one_phase || kinds.contains_key(&prewrite.primary);

        let view = View { at: Timestamp::MAX, isolation: Isolation::ReadCommitted, ..View::default() };
        let read = Read::Get { keys: kinds.keys().cloned().collect(), view };
        let reply = kontiki_txn::read(&rows, &read, Timestamp::ZERO).map_err(|fault| rows.explain(core, fault))?;
        let Reply::Pairs(pairs) = reply else { unreachable!("no safe point is after the latest state") };
        for pair in pairs {
            let bytes = pair.found.map_or(0, |(value, _)| (pair.key.len() + value.len()) as u64);
            match kinds[&pair.key] {
                MutationKind::Delete => sizes.deleted += bytes,
                MutationKind::Put => sizes.replaced += bytes,
                MutationKind::Insert | MutationKind::Lock | MutationKind::CheckAbsent => {} // these keep the old value
            }
        }
        Ok(sizes)
    }

    fn effect(&self) -> Effect {
        let removed = self.deleted + self.replaced;
        let growth = self.written.saturating_sub(removed);
        if self.written <= removed / 2 {
            Effect::Shrinks
        } else if self.deleted > 0 && growth <= BOOKKEEPING_BYTES_MAX {
            Effect::Deletes
        } else if self.largest_value > BOOKKEEPING_BYTES_MAX {
            Effect::Grows
        } else if !self.has_primary {
            Effect::Accompanies
        } else if growth == 0 {
            Effect::Replaces
        } else if growth <= BOOKKEEPING_BYTES_MAX {
            Effect::AddsLittle
        } else {
            Effect::Grows
        }
    }
}

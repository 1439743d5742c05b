//! Lets applications free space in a full keyspace or store, although they also write when they delete.
//!
//! To remove a file, a file system deletes some keys, but it also updates the directory, queues the file's blocks for removal
//! and keeps a session alive. So each limit has a bounded *headroom* for such transactions. The less a write looks like a
//! deletion, the smaller the share of the headroom that it may use, so that ordinary traffic cannot use up all of it.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_txn::{Isolation, MutationKind, Prewrite, Read, Reply, Timestamp, View};

use crate::api::{Error, Scope, StoreId};
use crate::lock::lock;
use crate::serve::budget::Budgeted;
use crate::serve::core::Core;
use crate::serve::routing::RequestContext;
use crate::storage::margin_bytes;

/// The headroom is a quarter of the quota, but at least this.
const HEADROOM_BYTES_MIN: u64 = 1 << 20;
/// The most by which bookkeeping makes the live data grow in one request, and the largest value that it writes.
const BOOKKEEPING_BYTES_MAX: u64 = 4 << 10;
/// What a request costs in addition to its keys and values: its locks, its versions and their log entries.
const REQUEST_OVERHEAD: u64 = 256;
/// In each period, new keys may take this part of the quota, up to a limit.
const TRICKLE_DIVISOR: u64 = 256;
const TRICKLE_BYTES_MAX: u64 = 16 << 10;
const TRICKLE_PERIOD: Duration = Duration::from_secs(10);

/// Something that can be full.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Limit {
    Keyspace(u32),
    Store(StoreId),
}

/// The state of a limit that has been reached.
#[derive(Clone, Copy)]
struct Fullness {
    bytes: u64,
    headroom: u64,
    trickle: u64,
}

impl Fullness {
    fn of_quota(bytes: u64, quota: u64) -> Option<Fullness> {
        let headroom = (quota / 4).max(HEADROOM_BYTES_MIN);
        (bytes > quota).then_some(Fullness {
            bytes,
            headroom,
            trickle: (quota / TRICKLE_DIVISOR).min(TRICKLE_BYTES_MAX),
        })
    }
}

/// What a prewrite does to the live data of its range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Effect {
    /// It writes at most half of what it deletes or replaces. That cannot go on forever, so it needs no headroom.
    Shrinks,
    /// It deletes keys, and adds little.
    Deletes,
    /// It has small values and not the primary key. The deletions may be in another range, and the transaction commits only if
    /// the request with its primary key is admitted too.
    Accompanies,
    /// It replaces small values with others that are no larger.
    Replaces,
    /// It adds a little, such as the session of a client that is about to delete.
    AddsLittle,
    Grows,
}

/// What this store has admitted beyond one limit.
struct Account {
    /// The smallest size since the account was opened. The quota is no baseline, because it can be exceeded by any amount.
    baseline: u64,
    spent: u64,
    period_began: Duration,
    trickled: u64,
}

impl Account {
    fn new(baseline: u64, now: Duration) -> Account {
        Account { baseline, spent: 0, period_began: now, trickled: 0 }
    }

    fn allows(&self, effect: Effect, cost: u64, fullness: Fullness) -> bool {
        let share = match effect {
            Effect::Shrinks => return true,
            Effect::Deletes => fullness.headroom,
            Effect::Accompanies => fullness.headroom / 4 * 3,
            Effect::Replaces => fullness.headroom / 2,
            Effect::AddsLittle if self.trickled + cost <= fullness.trickle => fullness.headroom / 4,
            Effect::AddsLittle | Effect::Grows => return false,
        };
        self.spent + cost <= share
    }

    fn charge(&mut self, effect: Effect, cost: u64) {
        self.spent += cost;
        if effect == Effect::AddsLittle {
            self.trickled += cost;
        }
    }

    /// Refunds what was rolled back or has been collected as garbage.
    fn review(&mut self, bytes: u64, now: Duration) {
        if now >= self.period_began + TRICKLE_PERIOD {
            self.baseline = self.baseline.min(bytes);
            self.spent = self.spent.min(bytes - self.baseline);
            self.period_began = now;
            self.trickled = 0;
        }
    }
}

/// The accounts of the limits that are reached.
#[derive(Default)]
pub struct Headroom(BTreeMap<Limit, Account>);

fn fullness(core: &Core, limit: Limit) -> Option<Fullness> {
    let store = match limit {
        Limit::Keyspace(id) => {
            let (bytes, quota) = lock(&core.quotas).get(&id).copied()?;
            return Fullness::of_quota(bytes, quota);
        }
        Limit::Store(store) if core.is_up(store) => store,
        Limit::Store(_) => return None,
    };
    let load = if store == core.id() { core.load() } else { core.heard_of(store)?.load };
    if !core.has_full_disk(store) {
        return Fullness::of_quota(load.bytes, load.quota?);
    }
    let space = lock(&core.healths).get(&store).and_then(|health| health.space);
    // Each change is written twice, several leaders write to the disk, and compaction needs the rest of its margin.
    let headroom = space.map_or(0, |(_, capacity)| margin_bytes(capacity) / 16);
    Some(Fullness { bytes: load.bytes, headroom, trickle: TRICKLE_BYTES_MAX })
}

/// Brings the accounts up to date, and closes those of limits that are no longer reached.
pub(super) fn review(core: &Core) {
    let limits: Vec<Limit> = lock(&core.headroom).0.keys().copied().collect();
    for limit in limits {
        let fullness = fullness(core, limit);
        let accounts = &mut lock(&core.headroom).0;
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

    let accounts = &mut lock(&core.headroom).0;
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

#[cfg(test)]
mod tests {
    use super::*;

    const FULL: Fullness = Fullness { bytes: 1_000_000, headroom: 100_000, trickle: 2_000 };

    fn exhaust(account: &mut Account, effect: Effect) -> u64 {
        let before = account.spent;
        while account.allows(effect, 1_000, FULL) {
            account.charge(effect, 1_000);
        }
        account.spent - before
    }

    #[test]
    fn other_writes_leave_headroom_for_deletions_and_only_freed_space_is_refunded() {
        let mut account = Account::new(FULL.bytes, Duration::ZERO);
        assert_eq!(exhaust(&mut account, Effect::AddsLittle), FULL.trickle);
        for period in 1..100 {
            account.review(FULL.bytes + account.spent, TRICKLE_PERIOD * period);
            exhaust(&mut account, Effect::AddsLittle);
        }
        assert_eq!(account.spent, 25_000);
        for effect in [Effect::Replaces, Effect::Accompanies, Effect::Deletes] {
            assert_eq!(exhaust(&mut account, effect), 25_000, "{effect:?}");
        }
        assert!(account.allows(Effect::Shrinks, 1_000, FULL));

        account.review(FULL.bytes + 90_000, TRICKLE_PERIOD * 100);
        assert_eq!(exhaust(&mut account, Effect::Deletes), 10_000);
    }
}

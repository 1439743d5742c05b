//! Counts how much of its headroom each full keyspace or store has used. `headroom.rs` classifies the writes.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::api::StoreId;

/// The headroom is a quarter of the quota, but at least this.
const HEADROOM_BYTES_MIN: u64 = 1 << 20;
/// In each period, new keys may take this part of the quota, up to a limit.
const TRICKLE_DIVISOR: u64 = 256;
pub(super) const TRICKLE_BYTES_MAX: u64 = 16 << 10;
const TRICKLE_PERIOD: Duration = Duration::from_secs(10);

/// Something that can be full.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Limit {
    Keyspace(u32),
    Store(StoreId),
}

/// The state of a limit that has been reached.
#[derive(Clone, Copy)]
pub(super) struct Fullness {
    pub(super) bytes: u64,
    pub(super) headroom: u64,
    pub(super) trickle: u64,
}

impl Fullness {
    pub(super) fn of_quota(bytes: u64, quota: u64) -> Option<Fullness> {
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
pub(super) enum Effect {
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
pub(super) struct Account {
    /// The smallest size since the account was opened. The quota is no baseline, because it can be exceeded by any amount.
    baseline: u64,
    spent: u64,
    period_began: Duration,
    trickled: u64,
}

impl Account {
    pub(super) fn new(baseline: u64, now: Duration) -> Account {
        Account { baseline, spent: 0, period_began: now, trickled: 0 }
    }

    pub(super) fn allows(&self, effect: Effect, cost: u64, fullness: Fullness) -> bool {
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

    pub(super) fn charge(&mut self, effect: Effect, cost: u64) {
        self.spent += cost;
        if effect == Effect::AddsLittle {
            self.trickled += cost;
        }
    }

    /// Refunds what was rolled back or has been collected as garbage.
    pub(super) fn review(&mut self, bytes: u64, now: Duration) {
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
pub struct Headroom(pub(super) BTreeMap<Limit, Account>);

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

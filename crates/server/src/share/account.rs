//! What a tenant has spent. Calls, bytes and CPU time all cost *time*, as the tenant's limits say: at 1,000 requests per
//! second, a call costs a millisecond. The time that passes pays for it, in equal parts for the lanes that owe something.
//! A lane can therefore use the whole limit while the others are idle, and never gets less than a quarter.

use std::time::{Duration, Instant};

use kontiki_store::tenants::Limits;

use super::lane::Lane;

/// A lane that was idle may spend this much at once.
pub(super) const BURST: Duration = Duration::from_millis(100);
/// The largest debt of the lanes for short calls, so that one huge response does not stop them for long.
pub(super) const SHORT_DEBT_MAX: Duration = Duration::from_secs(1);
/// Long calls are charged what they have really cost, up to this debt.
const LONG_DEBT_MAX: Duration = Duration::from_secs(600);

#[derive(Debug)]
pub(super) struct Account {
    limits: Limits,
    /// What each lane owed at `settled`.
    owed: [Duration; Lane::COUNT],
    settled: Instant,
}

impl Account {
    pub fn new(limits: Limits, now: Instant) -> Account {
        Account { limits, owed: [Duration::ZERO; Lane::COUNT], settled: now }
    }

    /// A debt from former limits must not outlast them for long.
    pub fn set_limits(&mut self, limits: Limits) {
        if std::mem::replace(&mut self.limits, limits) != limits {
            self.owed = self.owed.map(|owed| owed.min(BURST + SHORT_DEBT_MAX));
        }
    }

    /// Pays with the time that has passed.
    pub fn settle(&mut self, now: Instant) {
        let mut time = now.saturating_duration_since(self.settled);
        self.settled = self.settled.max(now);
        // Each round pays off one lane, or uses up the time.
        for _ in 0..Lane::COUNT {
            let owing = || self.owed.iter().filter(|owed| !owed.is_zero());
            let Some(smallest) = owing().min().copied() else { return };
            let lanes = owing().count() as u32;
            let part = smallest.min(time / lanes);
            self.owed = self.owed.map(|owed| owed.saturating_sub(part));
            time -= part * lanes;
        }
    }

    /// Spends `amount` of a resource that is limited to `per_second`. A limit of zero means none.
    pub fn spend(&mut self, lane: Lane, amount: f64, per_second: impl FnOnce(&Limits) -> f64) {
        let per_second = per_second(&self.limits);
        if per_second > 0.0 {
            let most = BURST + if lane.is_long() { LONG_DEBT_MAX } else { SHORT_DEBT_MAX };
            let cost = Duration::from_secs_f64((amount / per_second).min(most.as_secs_f64()));
            let owed = &mut self.owed[lane as usize];
            *owed = (*owed + cost).min(most);
        }
    }

    /// Takes back the cost of one call.
    pub fn refund_call(&mut self, lane: Lane) {
        let cost = Duration::from_secs(1).checked_div(self.limits.requests_per_second).unwrap_or_default();
        let owed = &mut self.owed[lane as usize];
        *owed = owed.saturating_sub(cost);
    }

    /// What a lane owes beyond the burst.
    pub fn debt(&self, lane: Lane) -> Duration {
        self.owed[lane as usize].saturating_sub(BURST)
    }

    /// How long it takes to pay that debt, while the other lanes pay theirs.
    pub fn time_to_pay(&self, lane: Lane) -> Duration {
        let debt = self.debt(lane);
        self.owed.iter().map(|owed| debt.min(*owed)).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn lanes_share_the_limit_equally_and_bulk_work_is_charged_in_full() {
        let began = Instant::now();
        let mut account = Account::new(Limits::default(), began);
        account.spend(Lane::Bulk, 25.0, |_| 1.0);
        assert_eq!(account.time_to_pay(Lane::Ordinary), Duration::ZERO);
        account.spend(Lane::Ordinary, f64::MAX, |_| 1.0);
        assert_eq!(account.time_to_pay(Lane::Ordinary), 2 * SHORT_DEBT_MAX);
        assert_eq!(account.time_to_pay(Lane::Vital), Duration::ZERO);

        account.settle(began + 10 * SECOND);
        assert_eq!(account.debt(Lane::Bulk), 16 * SECOND, "the two lanes together have paid ten seconds");
        account.set_limits(Limits { cpu_percent: 0, ..Limits::default() });
        assert_eq!(account.debt(Lane::Bulk), SHORT_DEBT_MAX);
    }

    #[test]
    fn zero_is_no_limit() {
        let mut account = Account::new(Limits::default(), Instant::now());
        account.spend(Lane::Bulk, f64::MAX, |_| 0.0);
        assert_eq!(account.debt(Lane::Bulk), Duration::ZERO);
    }
}

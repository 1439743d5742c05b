//! What the tenant directory records about client certificates (`docs/internals/formats/tenants.md`).
//!
//! Both kinds of record identify a tenant by its name and its lineage. A restore in place and an undelete keep both, so
//! they keep the tenant's certificates. A later tenant with the same name has another lineage.

use serde::{Deserialize, Serialize};

/// A name's history keeps this many periods. Certificates from earlier periods are rejected.
const PERIODS_MAX: usize = 16;

/// Makes an ordinary common name act like `kontiki-tenant:NAME`.
///
/// It is never deleted: outside strict identity mode, a name without a binding would belong to an administrator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Binding {
    pub tenant: String,
    pub lineage: u64,
    pub is_revoked: bool,
}

/// A time during which a name belonged to one tenant. It lasts until the next period begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Period {
    lineage: u64,
    since_ms: u64,
}

/// The tenants that have had a name, oldest first. A certificate for the name belongs to the tenant that had the name
/// when the certificate was issued.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct NameHistory(Vec<Period>);

impl NameHistory {
    /// A history in which one tenant owns the certificates that were issued at or after `since_ms`.
    pub fn beginning(lineage: u64, since_ms: u64) -> NameHistory {
        NameHistory(vec![Period { lineage, since_ms }])
    }

    fn holder(&self) -> Option<u64> {
        self.0.last().map(|period| period.lineage)
    }

    /// The time since which the current holder owns every certificate.
    pub fn since_ms(&self) -> u64 {
        let current = self.0.iter().rev().take_while(|period| Some(period.lineage) == self.holder());
        current.last().map_or(0, |period| period.since_ms)
    }

    /// Whether a certificate with this start of validity belongs to the current holder.
    pub fn accepts(&self, issued_ms: u64) -> bool {
        let period = self.0.iter().rfind(|period| period.since_ms <= issued_ms);
        period.is_some_and(|period| Some(period.lineage) == self.holder())
    }

    /// Gives the name to a tenant, without the certificates of the current holder.
    pub fn pass_to(&mut self, lineage: u64, now_ms: u64) {
        if self.holder() == Some(lineage) {
            return;
        }
        // The members' clocks differ, and the periods must stay in order.
        let since_ms = self.0.last().map_or(now_ms, |last| now_ms.max(last.since_ms));
        self.0.push(Period { lineage, since_ms });
        self.0.drain(..self.0.len().saturating_sub(PERIODS_MAX));
    }

    /// Gives the name to a tenant, together with the certificates of the current holder.
    pub fn bequeath_to(&mut self, lineage: u64) {
        let holder = self.holder();
        for period in self.0.iter_mut().filter(|period| Some(period.lineage) == holder) {
            period.lineage = lineage;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn accepted(history: &NameHistory) -> [bool; 3] {
        [50, 150, 250].map(|issued_ms| history.accepts(issued_ms))
    }

    #[test]
    fn a_certificate_belongs_to_the_tenant_that_had_the_name_when_it_was_issued() {
        let mut history = NameHistory::beginning(1, 0);
        history.pass_to(1, 70);
        assert_eq!((accepted(&history), history.since_ms()), ([true, true, true], 0));
        history.pass_to(2, 100);
        assert_eq!((accepted(&history), history.since_ms()), ([false, true, true], 100));
        history.pass_to(1, 200);
        assert_eq!((accepted(&history), history.since_ms()), ([true, false, true], 200));
        history.bequeath_to(3);
        assert_eq!(accepted(&history), [true, false, true]);
    }

    #[test]
    fn forgotten_periods_and_slow_clocks_accept_nothing_more() {
        let mut history = NameHistory::beginning(1, 0);
        (2..40).for_each(|lineage| history.pass_to(lineage, 200));
        history.pass_to(1, 100);
        assert_eq!((accepted(&history), history.0.len()), ([false, false, true], PERIODS_MAX));
    }
}

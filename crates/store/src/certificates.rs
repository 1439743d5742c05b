//! What the tenant directory records about client certificates (`docs/internals/formats/tenants.md`).
//!
//! Both kinds of record identify a tenant by its name and its lineage. A restore in place and an undelete keep both, so
//! they keep the tenant's certificates. A later tenant with the same name has another lineage.

use serde::{Deserialize, Serialize};

/// A name's history keeps this many periods. Certificates from earlier periods are rejected.
const PERIODS_MAX: usize = 16;
/// The lineage of a period in which no tenant had the name.
const VACANT: u64 = 0;

/// Makes an ordinary common name act like `kontiki-tenant:NAME`.
///
/// It is never deleted, because the next tenant that gets the name must not inherit this tenant's certificates.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Binding {
    pub tenant: String,
    pub lineage: u64,
    pub is_revoked: bool,
    /// Certificates that are valid from an earlier time are rejected.
    #[serde(default)]
    pub since_ms: u64,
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

    /// The periods without the vacancy after a deletion. Release 0.1.2 reuses a name without ending that vacancy.
    fn occupied(&self) -> &[Period] {
        match self.0.split_last() {
            Some((last, earlier)) if last.lineage == VACANT => earlier,
            Some(_) | None => &self.0,
        }
    }

    /// The tenant that has the name, or had it last.
    pub fn holder(&self) -> Option<u64> {
        self.occupied().last().map(|period| period.lineage)
    }

    /// Whether a tenant had the name before the holder, and has not passed its certificates on.
    pub fn has_former_holder(&self, lineage: u64) -> bool {
        self.holder() != Some(lineage) && self.0.iter().any(|period| period.lineage == lineage)
    }

    /// The time before which the holder owns no certificate.
    pub fn since_ms(&self) -> u64 {
        self.0.iter().find(|period| Some(period.lineage) == self.holder()).map_or(0, |period| period.since_ms)
    }

    /// When the last period began.
    pub fn changed_ms(&self) -> u64 {
        self.0.last().map_or(0, |period| period.since_ms)
    }

    /// Whether a certificate with this start of validity belongs to the holder.
    pub fn accepts(&self, issued_ms: u64) -> bool {
        let period = self.occupied().iter().rfind(|period| period.since_ms <= issued_ms);
        period.is_some_and(|period| Some(period.lineage) == self.holder())
    }

    /// Ends the holder's period. Later certificates are meant for the next tenant, so an undelete must not get them.
    pub fn vacate(&mut self, now_ms: u64) {
        self.pass_to(VACANT, now_ms);
    }

    /// Gives the name to a tenant, without the certificates of the current holder.
    pub fn pass_to(&mut self, lineage: u64, now_ms: u64) {
        if self.0.last().is_some_and(|last| last.lineage == lineage) {
            return;
        }
        // The members' clocks differ, and the periods must stay in order.
        let since_ms = self.0.last().map_or(now_ms, |last| now_ms.max(last.since_ms));
        self.0.push(Period { lineage, since_ms });
        self.0.drain(..self.0.len().saturating_sub(PERIODS_MAX));
    }

    /// Gives the name to a tenant, together with the certificates of the current holder and of a vacancy after it.
    pub fn bequeath_to(&mut self, lineage: u64) {
        self.0.truncate(self.occupied().len());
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
        assert_eq!((accepted(&history), history.since_ms()), ([true, false, true], 0));
        history.bequeath_to(3);
        assert_eq!(accepted(&history), [true, false, true]);
    }

    #[test]
    fn a_certificate_from_a_vacancy_belongs_to_nobody_unless_it_is_bequeathed() {
        let mut deleted = NameHistory::beginning(1, 0);
        deleted.vacate(100);
        let mut undeleted = deleted.clone();
        undeleted.pass_to(1, 200);
        assert_eq!((accepted(&undeleted), undeleted.changed_ms()), ([true, false, true], 200));
        deleted.bequeath_to(2);
        assert_eq!(deleted, NameHistory::beginning(2, 0));
    }

    #[test]
    fn forgotten_periods_and_slow_clocks_accept_nothing_more() {
        let mut history = NameHistory::beginning(1, 0);
        (2..40).for_each(|lineage| history.pass_to(lineage, 200));
        history.pass_to(1, 100);
        assert_eq!((accepted(&history), history.0.len()), ([false, false, true], PERIODS_MAX));
    }
}

//! What the members report about the Raft groups of tenants.
//!
//! After a membership change, each tenant's group changes its voters on its own, which can take minutes. Until then it
//! tolerates fewer failures than the default tenant.

use std::collections::BTreeMap;

use kontiki_health::notice::Notice;

use crate::report::Finding;
use crate::status::MemberStatus;

/// A name for gRPC health checks. It exists only for clients of the default tenant, in a cluster that has other tenants.
pub const TENANTS_SERVICE: &str = "kontiki.Tenants";

/// The tenants for which one member sees no leader.
struct Leaderless<'a> {
    /// The first names in alphabetical order.
    names: &'a [String],
    is_complete: bool,
}

impl Leaderless<'_> {
    fn of(status: &MemberStatus) -> Option<Leaderless<'_>> {
        status.notices.iter().find_map(|notice| match notice {
            Notice::TenantsLeaderless { count, names } => {
                Some(Leaderless { names, is_complete: names.len() as u64 >= *count })
            }
            _ => None,
        })
    }

    fn may_include(&self, name: &String) -> bool {
        self.names.contains(name) || !self.is_complete && self.names.last().is_none_or(|last| name > last)
    }
}

/// Whether there may be a tenant for which none of these members sees a leader. If the members miss the leaders of
/// different tenants, each tenant still has one.
pub(crate) fn have_no_leader(statuses: &[&MemberStatus]) -> bool {
    // A member says nothing about the leaders of tenants that it cannot serve.
    let is_blind = |notice: &Notice| matches!(notice, Notice::TenantsUnserved(_) | Notice::NoDirectory(_));
    let witnesses = statuses.iter().filter(|status| !status.notices.iter().any(is_blind));
    let reports: Option<Vec<Leaderless<'_>>> = witnesses.map(|status| Leaderless::of(status)).collect();
    let Some(reports) = reports.filter(|reports| !reports.is_empty()) else { return false };
    let is_in_all = |name: &String| reports.iter().all(|report| report.may_include(name));
    reports.iter().all(|report| !report.is_complete) || reports.iter().flat_map(|report| report.names).any(is_in_all)
}

/// Each set of voters that some member reports, with the highest number of groups that is reported for it.
pub(crate) fn moving<'a>(statuses: impl Iterator<Item = &'a MemberStatus>) -> BTreeMap<Vec<u64>, u64> {
    let mut sets = BTreeMap::new();
    for notice in statuses.flat_map(|status| &status.notices) {
        if let Notice::TenantsMoving { groups, voters } = notice {
            let highest: &mut u64 = sets.entry(voters.clone()).or_default();
            *highest = (*groups).max(*highest);
        }
    }
    sets
}

/// One finding for all tenants that are moving, however many members report them.
pub(crate) fn finding<'a>(statuses: impl Iterator<Item = &'a MemberStatus>) -> Option<Finding> {
    (!moving(statuses).is_empty()).then(|| {
        Finding::problem(
            "tenants-moving",
            "some tenants have not finished applying the last membership change".to_owned(),
            "do not stop another member until `kontiki tenant list` shows no tenant as moving",
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each member misses the leaders of the tenants whose names are the letters of one word.
    fn no_leader(words: [&str; 3]) -> bool {
        let statuses = words.map(|word| {
            let names = (0..word.len()).map(|at| &word[at..=at]).collect();
            MemberStatus::new(Default::default(), vec![Notice::leaderless(&names)], None)
        });
        have_no_leader(&statuses.each_ref())
    }

    #[test]
    fn a_tenant_has_no_leader_only_if_every_member_may_mean_that_tenant() {
        assert!(no_leader(["ab", "bc", "b"]));
        assert!(!no_leader(["ab", "bc", "ca"]));
        // The first member names only a to h.
        assert!(no_leader(["abcdefghij", "j", "j"]));
        assert!(!no_leader(["abcdefghij", "i", "j"]));
        assert!(!no_leader(["bcdefghijk", "a", "a"]));
    }
}

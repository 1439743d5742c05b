//! What the members report about the Raft groups of tenants.
//!
//! After a membership change, each tenant's group changes its voters on its own, which can take minutes. Until then it
//! tolerates fewer failures than the default tenant. etcd's status has no field for that, so it travels as an error text.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use kontiki_api::rpc::StatusResponse;

use crate::messages::TENANTS;
use crate::report::Finding;

const BEFORE_COUNT: &str = "is waiting for tenants to apply a membership change (Raft groups: ";
const BEFORE_VOTERS: &str = "; their voters: ";
const BEFORE_LEADERLESS: &str = "sees no leader for ";
const BEFORE_NAMES: &str = " of the tenants: ";
/// Ends a list of names that is incomplete.
const MORE: &str = " and others";
/// The most tenants that an error names.
const NAMED_MAX: usize = 8;

/// A name for gRPC health checks. It exists only for clients of the default tenant, in a cluster that has other tenants.
pub const TENANTS_SERVICE: &str = "kontiki.Tenants";

/// Raft groups of tenants that have the same voters, which are not the cluster's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Moving {
    pub groups: u64,
    pub voters: Vec<u64>,
}

impl Moving {
    /// Reads one of the errors in a member's status.
    pub fn read(error: &str) -> Option<Moving> {
        let fields = error.strip_prefix(TENANTS)?.strip_prefix(BEFORE_COUNT)?.strip_suffix(')')?;
        let (groups, voters) = fields.split_once(BEFORE_VOTERS)?;
        let voters: Option<Vec<u64>> = voters.split(' ').map(|id| u64::from_str_radix(id, 16).ok()).collect();
        Some(Moving { groups: groups.parse().ok()?, voters: voters? })
    }
}

/// The error for a member's status.
impl fmt::Display for Moving {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let voters: Vec<String> = self.voters.iter().map(|id| format!("{id:x}")).collect();
        write!(f, "{TENANTS}{BEFORE_COUNT}{}{BEFORE_VOTERS}{})", self.groups, voters.join(" "))
    }
}

/// The error for the status of a member that has seen no leader for some tenants for longer than an election takes.
pub fn leaderless_error(tenants: &BTreeSet<&str>) -> String {
    let names: Vec<&str> = tenants.iter().copied().take(NAMED_MAX).collect();
    let more = if names.len() < tenants.len() { MORE } else { "" };
    format!("{TENANTS}{BEFORE_LEADERLESS}{}{BEFORE_NAMES}{}{more}", tenants.len(), names.join(", "))
}

/// The tenants for which one member sees no leader.
struct Leaderless<'a> {
    /// The first names in alphabetical order.
    names: Vec<&'a str>,
    is_complete: bool,
}

impl<'a> Leaderless<'a> {
    fn read(status: &'a StatusResponse) -> Option<Leaderless<'a>> {
        let text =
            status.errors.iter().find_map(|error| error.strip_prefix(TENANTS)?.strip_prefix(BEFORE_LEADERLESS))?;
        let (_, list) = text.split_once(BEFORE_NAMES)?;
        let names = list.strip_suffix(MORE).unwrap_or(list).split(", ").collect();
        Some(Leaderless { names, is_complete: !list.ends_with(MORE) })
    }

    fn may_include(&self, name: &str) -> bool {
        self.names.contains(&name) || !self.is_complete && self.names.last().is_none_or(|last| name > *last)
    }
}

/// Whether there may be a tenant for which none of these members sees a leader. If the members miss the leaders of
/// different tenants, each tenant still has one.
pub(crate) fn have_no_leader(statuses: &[&StatusResponse]) -> bool {
    let reports: Option<Vec<Leaderless<'_>>> = statuses.iter().map(|status| Leaderless::read(status)).collect();
    let Some(reports) = reports else { return false };
    let is_in_all = |name: &&str| reports.iter().all(|report| report.may_include(name));
    reports.iter().all(|report| !report.is_complete) || reports.iter().flat_map(|report| &report.names).any(is_in_all)
}

/// Each set of voters that some member reports, with the highest number of groups that is reported for it.
pub(crate) fn moving<'a>(statuses: impl Iterator<Item = &'a StatusResponse>) -> BTreeMap<Vec<u64>, u64> {
    let mut sets = BTreeMap::new();
    for Moving { groups, voters } in statuses.flat_map(|status| &status.errors).filter_map(|error| Moving::read(error))
    {
        let highest: &mut u64 = sets.entry(voters).or_default();
        *highest = groups.max(*highest);
    }
    sets
}

/// One finding for all tenants that are moving, however many members report them.
pub(crate) fn finding<'a>(statuses: impl Iterator<Item = &'a StatusResponse>) -> Option<Finding> {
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

    #[test]
    fn a_report_is_read_as_it_was_written_and_other_errors_are_not() {
        let moving = Moving { groups: 12, voters: vec![0xab, u64::MAX] };
        assert_eq!(Moving::read(&moving.to_string()), Some(moving.clone()));
        for other in [leaderless_error(&["shop"].into()), moving.to_string().replace("ab ", "xy "), String::new()] {
            assert_eq!(Moving::read(&other), None, "{other}");
        }
    }

    /// Each member misses the leaders of the tenants whose names are the letters of one word.
    fn no_leader(words: [&str; 3]) -> bool {
        let statuses = words.map(|word| {
            let names = (0..word.len()).map(|at| &word[at..=at]).collect();
            StatusResponse { errors: vec![leaderless_error(&names)], ..StatusResponse::default() }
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

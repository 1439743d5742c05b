//! What the members report about the Raft groups of tenants.
//!
//! After a membership change, each tenant's group changes its voters on its own, which can take minutes. Until then it
//! tolerates fewer failures than the default tenant. etcd's status has no field for that, so it travels as an error text.

use std::collections::BTreeMap;
use std::fmt;

use kontiki_api::rpc::StatusResponse;

use crate::messages::TENANTS;
use crate::report::Finding;

const BEFORE_COUNT: &str = "is waiting for tenants to apply a membership change (Raft groups: ";
const BEFORE_VOTERS: &str = "; their voters: ";
const BEFORE_LEADERLESS: &str = "sees no leader for ";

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
pub fn leaderless_error(tenants: u64) -> String {
    format!("{TENANTS}{BEFORE_LEADERLESS}{tenants} of the tenants")
}

/// Whether a member reports tenants without a leader.
pub(crate) fn has_leaderless(status: &StatusResponse) -> bool {
    status.errors.iter().filter_map(|error| error.strip_prefix(TENANTS)).any(|text| text.starts_with(BEFORE_LEADERLESS))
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
        for other in [leaderless_error(3), moving.to_string().replace("ab ", "xy "), String::new()] {
            assert_eq!(Moving::read(&other), None, "{other}");
        }
    }
}

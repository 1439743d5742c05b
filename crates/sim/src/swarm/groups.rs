//! Profiles for clusters with many Raft groups.

use super::Family;

/// The average number of seconds between two faults of each family. They are so rare that groups sleep in between.
const GAPS: [(Family, u64); 18] = [
    (Family::Crash, 25),
    (Family::CrashAll, 90),
    (Family::CrashInWork, 40),
    (Family::Kill, 25),
    (Family::Pause, 40),
    (Family::Partition, 20),
    (Family::BadLinks, 30),
    (Family::Reset, 25),
    (Family::Clock, 40),
    (Family::SlowDisk, 25),
    (Family::FullDisk, 60),
    (Family::DiskError, 60),
    (Family::Damage, 60),
    (Family::Wipe, 90),
    (Family::DamagedSnapshot, 60),
    (Family::Transfer, 20),
    (Family::Membership, 40),
    (Family::OldFormat, 120),
];

/// A profile with many groups, which sleep when nothing happens in them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupsProfile {
    /// False if there are neither faults nor clients.
    pub faults: bool,
    /// Number of groups, if the name has one.
    pub groups: Option<u64>,
}

impl GroupsProfile {
    /// The names of these profiles, each with a description in one line.
    pub const NAMES: &[(&str, &str)] = &[
        ("groups", "20 to 200 Raft groups that sleep between faults of all kinds; groups:5000 has 5,000"),
        ("idle-groups", "10,000 groups in which nothing happens for an hour; idle-groups:500 has 500"),
    ];

    /// The profile with this name. A number of groups, up to a million, may follow it: `groups:1000`.
    #[must_use]
    pub fn named(name: &str) -> Option<GroupsProfile> {
        let (name, groups) = match name.split_once(':') {
            Some((name, number)) => (name, Some(number.parse().ok().filter(|count| (1..=1_000_000).contains(count))?)),
            None => (name, None),
        };
        let is_known = GroupsProfile::NAMES.iter().any(|(known, _)| *known == name);
        is_known.then_some(GroupsProfile { faults: name == "groups", groups })
    }

    /// The families that occur, with the average number of seconds between two faults.
    pub(super) fn families(self) -> &'static [(Family, u64)] {
        if self.faults { &GAPS } else { &[] }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::swarm::Profile;

    #[test]
    fn a_name_may_have_a_number_of_groups() {
        assert_eq!(GroupsProfile::named("groups:70"), Some(GroupsProfile { faults: true, groups: Some(70) }));
        assert_eq!(GroupsProfile::named("idle-groups"), Some(GroupsProfile { faults: false, groups: None }));
        for wrong in ["calm", "groups:0", "groups:many", "groups7", "calm:7", "groups:99999999999"] {
            assert_eq!(GroupsProfile::named(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn many_groups_meet_every_family_of_faults() {
        assert!(GAPS.iter().map(|(family, _)| *family).eq(Profile::Storm.families().map(|(family, _)| family)));
    }
}

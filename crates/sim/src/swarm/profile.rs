//! Profiles: which families of faults occur in a plan, and how often.

use std::fmt;
use std::str::FromStr;

/// A selection of faults for drawn plans.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Profile {
    /// All faults that must be harmless, with a different selection for each seed.
    Default,
    /// No faults.
    Calm,
    /// Faults of links.
    Network,
    /// Faults of disks and damaged data, with crashes.
    Disk,
    /// Clocks and pauses.
    Clocks,
    /// Changes of membership, with crashes and partitions.
    Membership,
    /// Crashes of processes and power failures.
    Crashes,
    /// All faults together, and often.
    Storm,
    /// Frequent changes of the leader: leaders are cut off, slow, or transfer their leadership.
    Leaders,
}

/// Faults that are switched on and off together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Family {
    /// Power failures of one member.
    Crash,
    /// Power failures of all members.
    CrashAll,
    /// Power failures between two changes of a disk.
    CrashInWork,
    /// Killed processes.
    Kill,
    /// Paused processes and sleeping machines.
    Pause,
    /// Partitions of all shapes.
    Partition,
    /// Links that lose, duplicate, reorder and delay frames.
    BadLinks,
    /// Ended connections and damaged frames.
    Reset,
    /// Clocks that drift and jump.
    Clock,
    /// Disks that are slow or hang.
    SlowDisk,
    /// Full disks.
    FullDisk,
    /// Failing writes and syncs.
    DiskError,
    /// Damaged data.
    Damage,
    /// Lost disks, and the replacement of their members.
    Wipe,
    /// Damaged parts of snapshots.
    DamagedSnapshot,
    /// Transfers of leadership.
    Transfer,
    /// Changes of the membership.
    Membership,
    /// Files of an older format.
    OldFormat,
}

/// For each family and each profile, the average number of seconds between two faults, or zero for none. The columns
/// are in the order of [`Profile::ALL`].
const GAPS: [(Family, [u64; 9]); 18] = [
    (Family::Crash, [15, 0, 0, 12, 40, 20, 6, 5, 15]),
    (Family::CrashAll, [90, 0, 0, 60, 0, 0, 30, 40, 0]),
    (Family::CrashInWork, [20, 0, 0, 10, 0, 30, 8, 6, 0]),
    (Family::Kill, [25, 0, 0, 30, 0, 40, 8, 10, 0]),
    (Family::Pause, [20, 0, 0, 0, 6, 0, 0, 8, 0]),
    (Family::Partition, [15, 0, 6, 0, 25, 20, 0, 6, 4]),
    (Family::BadLinks, [20, 0, 8, 0, 0, 30, 0, 8, 6]),
    (Family::Reset, [10, 0, 3, 0, 0, 0, 0, 4, 10]),
    (Family::Clock, [15, 0, 0, 0, 4, 0, 0, 8, 0]),
    (Family::SlowDisk, [20, 0, 0, 8, 0, 0, 0, 8, 5]),
    (Family::FullDisk, [40, 0, 0, 20, 0, 0, 0, 20, 0]),
    (Family::DiskError, [40, 0, 0, 15, 0, 0, 0, 15, 0]),
    (Family::Damage, [30, 0, 0, 8, 0, 0, 0, 10, 0]),
    (Family::Wipe, [120, 0, 0, 60, 0, 60, 0, 60, 0]),
    (Family::DamagedSnapshot, [30, 0, 0, 15, 0, 0, 0, 10, 0]),
    (Family::Transfer, [15, 0, 20, 0, 20, 15, 0, 8, 8]),
    (Family::Membership, [40, 0, 0, 0, 0, 6, 0, 15, 0]),
    (Family::OldFormat, [120, 0, 0, 60, 0, 0, 0, 60, 0]),
];

impl Profile {
    /// All profiles, in the order of the table's columns.
    pub const ALL: [Profile; 9] = [
        Profile::Default,
        Profile::Calm,
        Profile::Network,
        Profile::Disk,
        Profile::Clocks,
        Profile::Membership,
        Profile::Crashes,
        Profile::Storm,
        Profile::Leaders,
    ];

    /// The families that occur, with the average number of seconds between two faults.
    pub fn families(self) -> impl Iterator<Item = (Family, u64)> {
        let column = self as usize;
        GAPS.iter().map(move |(family, gaps)| (*family, gaps[column])).filter(|(_, gap)| *gap > 0)
    }

    /// Its name.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Profile::Default => "default",
            Profile::Calm => "calm",
            Profile::Network => "network",
            Profile::Disk => "disk",
            Profile::Clocks => "clocks",
            Profile::Membership => "membership",
            Profile::Crashes => "crashes",
            Profile::Storm => "storm",
            Profile::Leaders => "leaders",
        }
    }
}

impl Profile {
    /// A description in one line.
    #[must_use]
    pub fn about(self) -> &'static str {
        match self {
            Profile::Default => "all faults that must be harmless, with a different selection for each seed",
            Profile::Calm => "no faults",
            Profile::Network => "faults of links: partitions, lost and duplicated frames, delays, ended connections",
            Profile::Disk => "faults of disks and damaged data, with crashes",
            Profile::Clocks => "clocks and pauses",
            Profile::Membership => "changes of the membership, with crashes and partitions",
            Profile::Crashes => "crashes of processes and power failures",
            Profile::Storm => "all faults together and often, with busy clients",
            Profile::Leaders => "frequent changes of the leader: cut off, slow, or transferred",
        }
    }
}

impl fmt::Display for Profile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Profile {
    type Err = UnknownProfile;

    fn from_str(name: &str) -> Result<Profile, UnknownProfile> {
        let known = Profile::ALL.into_iter().find(|profile| profile.name() == name);
        known.ok_or_else(|| UnknownProfile(name.to_owned()))
    }
}

/// There is no such profile.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "no profile is called `{0}`; there are default, calm, network, disk, clocks, membership, crashes, storm, leaders, \
     follow-ups, levels, groups, idle-groups, operator, etcd-recovery, standby, shards, shard-mistakes, \
     shard-recovery, tenants and tenant-recovery"
)]
pub struct UnknownProfile(String);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn profiles_are_known_by_their_names_and_calm_is_calm() {
        for (place, profile) in Profile::ALL.into_iter().enumerate() {
            assert_eq!(profile as usize, place);
            assert_eq!(profile.to_string().parse(), Ok(profile));
        }
        assert!("wild".parse::<Profile>().is_err());
        assert_eq!(Profile::Calm.families().count(), 0);
        assert_eq!(Profile::Storm.families().count(), GAPS.len());
    }
}

//! Determines whether two replicas descend from the same bootstrap of their group.
//!
//! A lineage is identified by the set of disk incarnations that its configuration records. Each incarnation is a random
//! number, so none repeats by accident. Two facts make the comparison conclusive:
//!
//! 1. A leader records only disks that have responded to it, and a replica whose own disk is recorded (an *established*
//!    replica) responds only to its own lineage. A disk is therefore recorded in only one lineage, and one common disk
//!    proves that two replicas belong together.
//! 2. The first record of a lineage contains a quorum, so any two first records have a disk in common. Later records
//!    keep the disk of every member. An established member therefore always finds its own disk in the leader's
//!    configuration, however long it was away.

use kontiki_raft::{Configuration, Incarnation, NodeId};

use super::Divergence;

/// What a replica knows about its own origin.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Lineage {
    pub member: NodeId,
    pub disk: Option<Incarnation>,
    /// See [`HistoryGuard::Full`](super::HistoryGuard::Full).
    pub origin: u64,
    /// The disks in its newest configuration.
    pub disks: Vec<(NodeId, Incarnation)>,
}

/// How two replicas are related.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Relation {
    Same,
    /// At least one of the replicas does not belong to a lineage yet.
    Open,
    Apart(Divergence),
}

impl Lineage {
    pub fn new(member: NodeId, disk: Option<Incarnation>, origin: u64, members: &Configuration) -> Lineage {
        let disks = members.attributes.iter().filter_map(|(id, attributes)| Some((*id, attributes.incarnation?)));
        Lineage { member, disk, origin, disks: disks.collect() }
    }

    fn records(&self, other: &Lineage) -> bool {
        other.disk.is_some_and(|disk| self.disks.contains(&(other.member, disk)))
    }

    fn is_established(&self) -> bool {
        self.records(self)
    }

    /// True if this replica has data that another lineage could destroy.
    pub fn has_data(&self) -> bool {
        self.is_established() || self.origin != 0
    }

    /// True if this configuration records a disk that the replica knows.
    pub fn is_known_to(&self, members: &Configuration) -> bool {
        let own = self.disk.map(|disk| (self.member, disk));
        self.disks.iter().copied().chain(own).any(|(id, disk)| members.attributes(id).incarnation == Some(disk))
    }

    /// The result is the same on both sides.
    pub fn relation(&self, other: &Lineage) -> Relation {
        if self.records(other) || other.records(self) || self.disks.iter().any(|disk| other.disks.contains(disk)) {
            return Relation::Same;
        }
        if self.has_data() && other.has_data() && self.origin != other.origin {
            return Relation::Apart(Divergence::Restore);
        }
        // The replicas have no disk in common, so a member that both have recorded has two incarnations.
        let contradict = self.disks.iter().any(|(id, _)| other.disks.iter().any(|(theirs, _)| theirs == id));
        match (self.is_established(), other.is_established()) {
            (true, true) => Relation::Apart(Divergence::Founding),
            (true, false) | (false, true) if contradict => Relation::Apart(Divergence::Founding),
            (true, false) | (false, true) | (false, false) => Relation::Open,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replica(member: u64, disk: u64, origin: u64, disks: &[(u64, u64)]) -> Lineage {
        let disks = disks.iter().map(|(id, disk)| (NodeId(*id), Incarnation(*disk))).collect();
        Lineage { member: NodeId(member), disk: Some(Incarnation(disk)), origin, disks }
    }

    #[test]
    fn replicas_are_related_by_their_disks() {
        let (bootstrap, restore) = (Relation::Apart(Divergence::Founding), Relation::Apart(Divergence::Restore));
        let old = replica(1, 10, 0, &[(1, 10), (2, 20), (3, 30)]);
        let restored = replica(1, 11, 7, &[]);
        for (why, one, other, relation) in [
            ("all others were replaced", &old, replica(4, 40, 0, &[(1, 10), (4, 40), (5, 50)]), Relation::Same),
            ("it is not recorded yet", &old, replica(4, 40, 0, &[(2, 20)]), Relation::Same),
            ("an empty disk", &old, replica(2, 21, 0, &[]), Relation::Open),
            ("two empty disks went on", &old, replica(2, 21, 0, &[(2, 21), (3, 31)]), bootstrap),
            ("it follows those two", &old, replica(4, 41, 0, &[(2, 21), (3, 31)]), bootstrap),
            ("it ran alone", &old, replica(4, 40, 0, &[(4, 40)]), bootstrap),
            ("only it was restored", &old, restored.clone(), restore),
            ("another file", &restored, replica(2, 21, 8, &[]), restore),
            ("the same file", &restored, replica(2, 21, 7, &[]), Relation::Open),
            ("it starts late", &restored, replica(2, 21, 7, &[(2, 21), (3, 31)]), Relation::Open),
            ("an empty disk beside a restored one", &restored, replica(2, 21, 0, &[]), Relation::Open),
            ("one file, twice", &replica(1, 11, 7, &[(1, 11), (2, 21)]), replica(2, 22, 7, &[(2, 22)]), bootstrap),
        ] {
            assert_eq!((one.relation(&other), other.relation(one)), (relation, relation), "{why}");
        }
    }
}

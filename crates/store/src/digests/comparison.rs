//! The leader compares the members' states. A member that differs from the majority after the same entry is damaged.
//!
//! If a member's memory, disk or program has changed its state, it gives wrong responses and does not know it. The
//! digests show this as soon as a command uses the changed row. As in etcd, the alarm CORRUPT then names the member,
//! and the cluster accepts no more writes until an operator has looked at it. If no majority shows which state is
//! right, the alarm names nobody (member zero).

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use kontiki_code_size::CollectTree;

use super::marks::{Mark, Marks};

/// How often members send their marks to the leader, and the leader compares them. A difference is found within twice
/// this time.
pub const EVERY: Duration = Duration::from_secs(5);

/// The member in the alarm if nobody can say which state is right.
pub const NOBODY: u64 = 0;

/// What the leader knows about the states of the others.
#[derive(Debug, Default)]
pub struct Comparison {
    reports: BTreeMap<u64, Vec<Mark>>,
    compared: Duration,
    /// There was a difference, but not all members had sent their digest at its index. They get time for one more
    /// report.
    waits: bool,
}

/// A difference between states.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// Index of the entry.
    pub index: u64,
    /// The known digests after this entry, by member.
    pub digests: BTreeMap<u64, u64>,
    /// The members that differ from the majority. Only member zero if there is no majority.
    pub suspects: Vec<u64>,
}

impl Comparison {
    /// Stores the marks of another member.
    pub fn report(&mut self, member: u64, marks: Vec<Mark>) {
        self.reports.insert(member, marks);
    }

    /// Forgets everything. This member is not the leader any more.
    pub fn clear(&mut self) {
        *self = Comparison::default();
    }

    /// Compares the marks if enough time has passed. `own` are the marks of this member, which is the leader.
    pub fn compare(&mut self, now: Duration, leader: u64, own: &Marks, members: &[u64]) -> Option<Difference> {
        if now.saturating_sub(self.compared) < EVERY {
            return None;
        }
        self.compared = now;
        self.reports.retain(|member, _| members.contains(member) && *member != leader);
        let Some((index, digests)) = self.difference(leader, own) else {
            self.waits = false;
            return None;
        };
        let suspects = match outvoted(&digests, members.len()) {
            Some(suspects) => suspects,
            None if digests.len() == members.len() || self.waits => vec![NOBODY],
            None => {
                self.waits = true;
                return None;
            }
        };
        self.waits = false;
        Some(Difference { index, digests, suspects })
    }

    /// Finds an index at which digests differ: the one with marks from most members, and the newest of these.
    fn difference(&self, leader: u64, own: &Marks) -> Option<(u64, BTreeMap<u64, u64>)> {
        let marks = || self.reports.values().flatten();
        let differs = marks().filter(|mark| own.at(mark.index).is_some_and(|digest| digest != mark.digest));
        let known = |index: u64| marks().filter(|mark| mark.index == index).count();
        let index = differs.map(|mark| mark.index).max_by_key(|index| (known(*index), *index))?;
        let digest = |marks: &[Mark]| marks.iter().find(|mark| mark.index == index).map(|mark| mark.digest);
        let mut digests: BTreeMap<u64, u64> =
            self.reports.iter().filter_map(|(member, marks)| Some((*member, digest(marks)?))).collect_map();
        digests.extend(own.at(index).map(|digest| (leader, digest)));
        Some((index, digests))
    }
}

/// The members that disagree with more than half of all members. None if no digest has such a majority.
fn outvoted(digests: &BTreeMap<u64, u64>, members: usize) -> Option<Vec<u64>> {
    let votes = |digest: u64| digests.values().filter(|other| **other == digest).count();
    let right = digests.values().copied().find(|digest| 2 * votes(*digest) > members)?;
    Some(digests.iter().filter(|(_, digest)| **digest != right).map(|(member, _)| *member).collect())
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "member states differ at log index {}:", self.index)?;
        for (member, digest) in &self.digests {
            write!(f, " member {member:x} has hash {digest:016x};")?;
        }
        match &self.suspects[..] {
            [NOBODY] => f.write_str(" no hash has a majority, so the corrupt member cannot be identified"),
            suspects => {
                f.write_str(" members that disagree with the majority and are considered corrupt:")?;
                suspects.iter().try_for_each(|member| write!(f, " {member:x}"))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MEMBERS: [u64; 3] = [1, 2, 3];

    /// Marks of the entries up to `last`. From entry `differs` on, they are different.
    fn marks(last: u64, differs: u64) -> Marks {
        let mut marks = Marks::default();
        for index in 1..=last {
            marks.note(Mark { index, digest: index * 1_000 + u64::from(index >= differs) });
        }
        marks
    }

    fn at(rounds: u32) -> Duration {
        Duration::from_secs(100) + EVERY * rounds
    }

    #[test]
    fn the_majority_decides_who_is_damaged_even_if_that_is_the_leader() {
        for damaged in MEMBERS {
            let mut comparison = Comparison::default();
            let of = |member| marks(700, if member == damaged { 600 } else { u64::MAX });
            comparison.report(2, of(2).report());
            comparison.report(3, of(3).report());
            let difference = comparison.compare(at(0), 1, &of(1), &MEMBERS).unwrap();
            assert_eq!((difference.suspects, difference.digests.len()), (vec![damaged], 3));
            assert_eq!(difference.index, 700);
        }
    }

    #[test]
    fn equal_states_are_never_suspected_wherever_members_stand() {
        let mut comparison = Comparison::default();
        for (rounds, last) in [(0, 10), (1, 1_000), (2, 5_000), (3, 400_000)] {
            comparison.report(2, marks(last, u64::MAX).report());
            comparison.report(3, marks(last / 2, u64::MAX).report());
            assert_eq!(comparison.compare(at(rounds), 1, &marks(last + last / 3, u64::MAX), &MEMBERS), None);
        }
    }

    #[test]
    fn without_a_majority_nobody_is_named() {
        let mut comparison = Comparison::default();
        comparison.report(2, marks(300, 1).report());
        let own = marks(300, u64::MAX);
        let alone = comparison.compare(at(0), 1, &own, &[1, 2]).unwrap();
        assert_eq!(alone.suspects, vec![NOBODY]);
        // One of three members has not reported. It gets time, and after that nobody can say who is right.
        assert_eq!(comparison.compare(at(1), 1, &own, &MEMBERS), None);
        assert_eq!(comparison.compare(at(1), 1, &own, &MEMBERS), None, "it is not time to compare again");
        assert_eq!(comparison.compare(at(2), 1, &own, &MEMBERS).unwrap().suspects, vec![NOBODY]);
        assert_eq!(comparison.compare(at(3), 1, &own, &MEMBERS), None);
        comparison.report(3, marks(301, u64::MAX).report());
        let difference = comparison.compare(at(4), 1, &own, &MEMBERS).unwrap();
        assert_eq!((difference.suspects.clone(), difference.index), (vec![2], 300));
        assert_eq!(
            difference.to_string(),
            "member states differ at log index 300: member 1 has hash 00000000000493e0; member 2 has hash \
             00000000000493e1; member 3 has hash 00000000000493e0; members that disagree with the majority and are \
             considered corrupt: 2"
        );
    }

    #[test]
    fn who_left_the_cluster_does_not_count() {
        let mut comparison = Comparison::default();
        comparison.report(2, marks(300, 1).report());
        assert_eq!(comparison.compare(at(0), 1, &marks(300, u64::MAX), &[1, 3]), None);
    }

    #[test]
    fn a_report_of_a_former_leadership_or_of_the_leader_itself_does_not_count() {
        let own = marks(300, u64::MAX);
        let mut comparison = Comparison::default();
        comparison.report(1, marks(300, 1).report());
        assert_eq!(comparison.compare(at(0), 1, &own, &MEMBERS), None);
        comparison.report(2, marks(300, 1).report());
        comparison.clear();
        assert_eq!(comparison.compare(at(1), 1, &own, &MEMBERS), None);
    }

    #[test]
    fn half_of_the_members_are_no_majority() {
        let four = [1, 2, 3, 4];
        let mut comparison = Comparison::default();
        let own = marks(300, u64::MAX);
        for (member, differs) in [(2, u64::MAX), (3, 1), (4, 1)] {
            comparison.report(member, marks(300, differs).report());
        }
        let difference = comparison.compare(at(0), 1, &own, &four).unwrap();
        assert_eq!(difference.suspects, [NOBODY]);
        assert!(
            difference.to_string().ends_with("; no hash has a majority, so the corrupt member cannot be identified")
        );
        comparison.report(4, marks(300, u64::MAX).report());
        assert_eq!(comparison.compare(at(1), 1, &own, &four).unwrap().suspects, [3]);
        let early = EVERY - Duration::from_millis(1);
        assert_eq!(comparison.compare(at(1) + early, 1, &own, &four), None);
        assert!(comparison.compare(at(2), 1, &own, &four).is_some());
    }
}

//! What the group has done so far, and the properties that concern several members, such as those of Figure 3.2.

use std::collections::BTreeSet;

use kontiki_raft::{Incarnation, Index, NodeId, Term};

use super::disk::{Command, Disk, Entry};
use super::group::Broken;
use super::member::Member;
use super::quorums;
use super::sights::Sight;

/// What the checks need but the members themselves do not know: who led which term, and what was committed in which
/// term.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct History {
    /// Sorted by term.
    leaders: Vec<Leader>,
    /// The committed entries from index 1 on, each with the term whose leader committed it.
    committed: Vec<(Entry, Term)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Leader {
    term: Term,
    id: NodeId,
    incarnation: Option<Incarnation>,
}

impl History {
    pub fn commit(&self) -> Index {
        Index(self.committed.len() as u64)
    }

    fn entry(&self, index: Index) -> &Entry {
        &self.committed[usize::try_from(index.0 - 1).expect("a short log")].0
    }

    /// The entries that `member` has committed and that are not in the history yet.
    fn newly_committed<'a>(&self, member: &'a Member) -> impl Iterator<Item = Result<(Index, &'a Entry), Broken>> {
        (self.commit().0 + 1..=member.node.commit_index().0).map(Index).map(|index| match member.log.entry(index) {
            Some(entry) => Ok((index, entry)),
            None => Err(Broken(format!("{} compacted entry {index}, which nobody has committed", member.id))),
        })
    }

    /// The history with what `member` has done. Checks Election Safety.
    pub fn after(&self, member: &Member) -> Result<History, Broken> {
        let mut next = self.clone();
        let term = member.node.term();
        if member.leads() {
            let leader = Leader { term, id: member.id, incarnation: member.disk.incarnation };
            match self.leaders.iter().find(|known| known.term == term) {
                Some(known) if *known == leader => {}
                Some(known) => {
                    return Err(Broken(format!(
                        "Election Safety: {} and {} both lead term {term}",
                        known.id, member.id
                    )));
                }
                None => {
                    next.leaders.push(leader);
                    next.leaders.sort_unstable();
                }
            }
        }
        for committed in self.newly_committed(member) {
            let (_, entry) = committed?;
            next.committed.push((entry.clone(), term));
        }
        Ok(next)
    }

    /// A newly committed entry is on the disks of a quorum of the configuration in force. If the configuration records
    /// the incarnation of a member, only that disk counts.
    pub fn check_commit<'a>(
        &self,
        member: &Member,
        all: impl Iterator<Item = &'a Member> + Clone,
    ) -> Result<(), Broken> {
        let configuration = member.node.configuration();
        for committed in self.newly_committed(member) {
            let (index, entry) = committed?;
            let holds = |other: &&Member| {
                let recorded = configuration.attributes(other.id).incarnation;
                other.disks(recorded).any(|disk| holds(disk, index, entry))
            };
            let holders = all.clone().filter(holds).map(|other| quorums::bit(other.id)).sum();
            if !quorums::is_quorum(configuration, holders) {
                let term = member.node.term();
                return Err(Broken(format!(
                    "{} commits {index} in term {term}, which no quorum holds durably",
                    member.id
                )));
            }
        }
        Ok(())
    }

    /// No committed entry disappears from a disk.
    pub fn check_truncation(&self, member: &Member, before: &Member) -> Result<(), Broken> {
        let disk = member.disks(before.disk.incarnation).next().expect("a disk that is swapped out is the spare");
        for (index, held) in before.disk.log.indexed() {
            let committed = index <= self.commit() && self.entry(index) == held;
            if committed && !holds(disk, index, held) {
                return Err(Broken(format!("{} loses {index}, which is committed, from its disk", member.id)));
            }
        }
        Ok(())
    }

    /// State Machine Safety, and the properties of leaders.
    pub fn check_member(&self, member: &Member, sights: &mut BTreeSet<Sight>) -> Result<(), Broken> {
        let id = member.id;
        let first = member.log.compacted.index;
        for index in (first.0.max(1)..=member.node.commit_index().0).map(Index) {
            let entry = self.entry(index);
            let same = member.log.term_at(index) == Some(entry.term)
                && member.log.entry(index).is_none_or(|held| held == entry);
            if !same {
                return Err(Broken(format!("State Machine Safety: {id} has another entry committed at {index}")));
            }
        }
        // Bug M02: a change waits for the previous one.
        let pending = member.log.configurations().iter().filter(|(index, _)| *index > self.commit()).count();
        if pending > 1 {
            return Err(Broken(format!("{id} has {pending} configurations that are not committed")));
        }
        if self.committed.iter().any(|(entry, _)| entry.command != Command::Blank) {
            sights.insert(Sight::Committed);
        }
        if member.leads() {
            self.check_completeness(member)?;
            self.check_lease(member)?;
            if self.withholds_commit(member) {
                sights.insert(Sight::HeldButNotCommitted);
            }
        }
        Ok(())
    }

    /// Leader Completeness.
    fn check_completeness(&self, leader: &Member) -> Result<(), Broken> {
        let term = leader.node.term();
        for (place, (entry, committed_in)) in self.committed.iter().enumerate() {
            let index = Index(place as u64 + 1);
            let held = index < leader.log.compacted.index || leader.log.term_at(index) == Some(entry.term);
            if *committed_in < term && !held {
                return Err(Broken(format!(
                    "Leader Completeness: {} leads term {term} without entry {index}",
                    leader.id
                )));
            }
        }
        Ok(())
    }

    /// No later leader is elected during a lease (§6.4.1). This fails several events before a client could get a stale
    /// read. A paused process answers no reads, so its lease is judged when it resumes.
    fn check_lease(&self, leader: &Member) -> Result<(), Broken> {
        let newest = self.leaders.last().expect("every leader is in the history");
        if newest.term > leader.node.term() && !leader.paused && leader.holds_lease() {
            let Leader { id, term, .. } = newest;
            return Err(Broken(format!(
                "Lease Safety: {} holds a lease, but {id} was elected in term {term}",
                leader.id
            )));
        }
        Ok(())
    }

    /// Whether a leader knows that a quorum has an entry of an earlier term, and has not committed it.
    fn withholds_commit(&self, leader: &Member) -> bool {
        let node = &leader.node;
        leader.log.indexed().filter(|(index, _)| *index > self.commit()).any(|(index, entry)| {
            let own = (leader.id, node.durable_index());
            let known = node.peers().map(|peer| (peer.id, peer.match_index)).chain([own]);
            let holders = known.filter(|(_, held)| *held >= index).map(|(id, _)| quorums::bit(id)).sum();
            let earlier = entry.term < node.term() && entry.command != Command::Blank;
            earlier && quorums::is_quorum(node.configuration(), holders)
        })
    }
}

fn holds(disk: &Disk, index: Index, entry: &Entry) -> bool {
    index <= disk.log.compacted.index || disk.log.entry(index) == Some(entry)
}

/// What must hold between two members: Log Matching, and that a leader is right about the other's log.
pub fn check_pair(one: &Member, other: &Member, sights: &mut BTreeSet<Sight>) -> Result<(), Broken> {
    for log in [&one.log, &one.disk.log] {
        for against in [&other.log, &other.disk.log] {
            if let Some(index) = log.mismatch(against) {
                return Err(Broken(format!("Log Matching: {} and {} differ at or before {index}", one.id, other.id)));
            }
        }
    }
    if one.leads() && other.leads() {
        sights.insert(Sight::TwoLeaders);
    }
    check_match_index(one, other)?;
    check_match_index(other, one)
}

/// The entries up to a leader's match index are on the disk that the leader has heard from.
fn check_match_index(leader: &Member, follower: &Member) -> Result<(), Broken> {
    let Some(peer) = leader.node.peers().find(|peer| peer.id == follower.id) else { return Ok(()) };
    // In a later term, a member may have replaced entries that the old leader knows about.
    for disk in follower.disks(peer.incarnation).filter(|disk| disk.hard_state.term <= leader.node.term()) {
        let held = leader.log.common(&disk.log);
        if peer.match_index > held {
            return Err(Broken(format!(
                "Match Index: {} believes that {} holds {}, it holds {held}",
                leader.id, peer.id, peer.match_index
            )));
        }
    }
    Ok(())
}

//! The engine's part in keeping histories apart ([`crate::history`]): it decides which frames reach a replica.
//!
//! Nearly every message comes from a disk that the configuration records, which settles the matter. Only for the others
//! does a replica ask for the sender's lineage, and keep a record for a while.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use kontiki_log::Log;
use kontiki_raft::planted::planted;
use kontiki_raft::{Body, Configuration, GroupId, Incarnation, Index, Message, Node, NodeId, RoleKind};
use kontiki_transport::Frame;
use kontiki_world::Disk;

use crate::bug;
use crate::engine::Engine;
use crate::history::commits_file::CommitsFile;
use crate::history::fork::{self, Sample};
use crate::history::forks_file::{Forks, ForksFile};
use crate::history::lineage::{Lineage, Relation};
use crate::history::note::Note;
use crate::history::{Divergence, HistoryConflict, HistoryGuard};
use crate::machine::StateMachine;

/// Election timeouts after which a record ends that nothing has renewed.
const RECORD_TIMEOUTS: u32 = 5;
/// A frame with more bytes of payloads does not wait for the sender's lineage. Raft sends it again.
const HELD_BYTES_MAX: usize = 1 << 10;

/// What the replicas of a process know about the histories of others.
#[derive(Default)]
pub(super) struct Histories {
    records: BTreeMap<(GroupId, NodeId), Record>,
    /// Replicas that have found a fork: the leader that showed it, and the index. They stay out until
    /// that leader [gives way](Engine::hear_of_isolation). Then its own entry names itself.
    forked: Forks,
    /// Where these are remembered, and whether they have changed since they were saved.
    file: Option<ForksFile>,
    is_unsaved: bool,
    pub commits: Option<CommitsFile>,
    /// What the state machines were told last.
    reported: BTreeMap<GroupId, HistoryConflict>,
    reviewed: Duration,
}

/// What a replica knows about another one.
#[derive(Default)]
struct Record {
    /// Its disk, by its last message.
    disk: Option<Incarnation>,
    lineage: Option<Lineage>,
    divergence: Option<Divergence>,
    /// Its last frame, which waits for the lineage.
    held: Option<Frame>,
    /// The leader because of which it stays out, if it has said so.
    blames: Option<NodeId>,
    /// True if it has sent frames, and not only answered. So it counts this replica among its members.
    has_called: bool,
    next_question: Duration,
    renewed: Duration,
}

/// A replica, as far as its history is concerned.
struct Own<'a> {
    guard: HistoryGuard,
    disk: Option<Incarnation>,
    members: &'a Configuration,
    /// `None` while it is damaged.
    node: Option<&'a Node>,
    committed: Index,
}

/// What happens to a frame.
enum Decision {
    Pass,
    Drop,
    /// The sender is asked for its lineage, and the frame waits for it.
    Ask,
    /// The sender is asked, but the frame can do no harm.
    AskAndPass,
}

impl Own<'_> {
    fn lineage(&self, id: NodeId) -> Option<Lineage> {
        let HistoryGuard::Full { origin } = self.guard else { return None };
        (!planted(bug::SECOND_FOUNDING_HEARD)).then(|| Lineage::new(id, self.disk, origin, self.members))
    }

    fn decide(&self, id: NodeId, from: NodeId, frame: &Frame, record: Option<&Record>) -> Decision {
        let recorded = self.members.attributes(from).incarnation;
        let disk = match frame {
            Frame::Raft { message, .. } => message.incarnation,
            _ => record.and_then(|record| record.disk),
        };
        match record.and_then(|record| record.divergence) {
            Some(Divergence::Fork(_)) => Decision::Drop,
            _ if recorded.is_some() && recorded == disk => Decision::Pass,
            Some(Divergence::Founding | Divergence::Restore) => Decision::Ask,
            None => self.decide_on_stranger(id, from, frame, record.and_then(|record| record.lineage.as_ref())),
        }
    }

    /// The index at which a frame from a member of the same founding contradicts this replica.
    fn fork(&self, log: &Log, from: NodeId, frame: &Frame) -> Option<Index> {
        let (Some(node), Frame::Raft { group, message, payloads }) = (self.node, frame) else { return None };
        let by_payload = || fork::differing_command(log, *group, node, message, payloads);
        fork::contradiction(node, self.committed, from, message)
            .or_else(|| by_payload().filter(|_| !planted(bug::PAYLOADS_NOT_COMPARED)))
    }

    /// The sender's disk is not recorded here, or not known.
    fn decide_on_stranger(&self, id: NodeId, from: NodeId, frame: &Frame, theirs: Option<&Lineage>) -> Decision {
        let brings_data = match frame {
            Frame::Raft { .. } => self.node.is_some(), // a damaged replica ignores it
            Frame::SnapshotChunk { .. } => self.node.is_none_or(|node| node.leader() != Some(from)),
            Frame::Repaired { .. } => self.node.is_none(),
            // These follow messages that have passed, or only ask.
            Frame::Forward { .. }
            | Frame::Refused { .. }
            | Frame::Call { .. }
            | Frame::Answer { .. }
            | Frame::SnapshotAck { .. }
            | Frame::Repair { .. } => false,
        };
        let Some(own) = brings_data.then(|| self.lineage(id)).flatten() else { return Decision::Pass };
        let has_other_disk = self.members.attributes(from).incarnation.is_some();
        let relation = theirs.map(|theirs| own.relation(theirs));
        if relation == Some(Relation::Same) || !(own.has_data() || has_other_disk) {
            return Decision::Pass;
        }
        let is_open = relation == Some(Relation::Open);
        let (node, message) = match (self.node, frame) {
            (Some(node), Frame::Raft { message, .. }) => (node, message),
            (_, Frame::SnapshotChunk { meta, .. }) if own.is_known_to(&meta.configuration) => return Decision::Pass,
            (None, Frame::Repaired { .. }) if is_open => return Decision::Pass, // it says that it has nothing
            _ => return Decision::Ask,
        };
        // While the record of this disk is not committed, a leader may have been elected without it.
        let is_committed =
            own.disk.is_some() && node.configuration_at(self.committed).attributes(id).incarnation == own.disk;
        let has_other_origin = own.origin != 0 && theirs.is_none_or(|theirs| theirs.origin != own.origin);
        match standing(node, message) {
            // The sender follows this replica, so it has made its own decision.
            Standing::Follows if !has_other_disk => Decision::Pass,
            // The core tells a member with another disk that it is none, and changes nothing.
            Standing::Follows | Standing::Behind if has_other_disk => Decision::AskAndPass,
            Standing::Behind if is_open => Decision::AskAndPass,
            Standing::Ahead if is_open && !has_other_disk && !is_committed && !has_other_origin => Decision::AskAndPass,
            Standing::Follows | Standing::Behind | Standing::Ahead => Decision::Ask,
        }
    }
}

/// What the sender of a message claims.
enum Standing {
    /// It responds to a leader.
    Follows,
    /// It has less than this replica.
    Behind,
    /// It leads, or has at least as much as this replica.
    Ahead,
}

fn standing(node: &Node, message: &Message) -> Standing {
    let by = |last| if last < node.last_position() { Standing::Behind } else { Standing::Ahead };
    match &message.body {
        Body::AppendAccepted(_) | Body::AppendRejected(_) | Body::HeartbeatReply(_) | Body::ReadIndex(_) => {
            Standing::Follows
        }
        Body::RequestVote(request) => by(request.last),
        Body::RequestVoteReply(reply) => by(reply.last),
        Body::Pull(_) => Standing::Behind,
        Body::AppendEntries(_)
        | Body::Heartbeat(_)
        | Body::InstallSnapshot(_)
        | Body::TimeoutNow
        | Body::Resigned
        | Body::Excluded(_)
        | Body::Pulled(_)
        | Body::ReadIndexReply { .. } => Standing::Ahead,
    }
}

/// Borrows only the two maps, so that the rest of the engine can be changed meanwhile.
macro_rules! own {
    ($engine:ident, $group:expr) => {
        match $engine.groups.get_mut($group) {
            Some(group) => Some(Own {
                guard: group.machine().history_guard(),
                disk: group.incarnation(),
                members: group.members(),
                node: Some(group.node()),
                committed: group.known_committed($engine.histories.commits.as_ref()),
            }),
            None => $engine.mending.get(&$group).map(|mending| Own {
                guard: mending.replica.machine.history_guard(),
                disk: mending.replica.origin.incarnation,
                members: mending.members(),
                node: None,
                committed: mending.replica.applied.index,
            }),
        }
        .filter(|own| own.guard != HistoryGuard::Off)
    };
}

impl<S: StateMachine> Engine<S> {
    /// Lets replicas that have found a fork stay out after a restart, too, by the file `forks` in `dir`. That ends with
    /// [`GroupStart::force_new_cluster`](crate::GroupStart), or when the file is deleted. The file `commits` lets them
    /// find a fork after a crash, too ([`Outbox::note_commits`](crate::Outbox::note_commits)). Call this before groups are added.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn remember_forks(&mut self, disk: Arc<dyn Disk>, dir: &Path) -> io::Result<()> {
        let (file, forks) = ForksFile::open(Arc::clone(&disk), dir)?;
        self.histories.commits = Some(CommitsFile::open(disk, dir));
        (self.histories.file, self.histories.forked) = (Some(file), forks);
        Ok(())
    }

    fn save_forks(&mut self) {
        let Histories { file: Some(file), forked, is_unsaved, .. } = &mut self.histories else { return };
        let saved = file
            .save(forked)
            .inspect_err(|error| tracing::error!(%error, "cannot save the file that records diverged logs; retrying"));
        *is_unsaved = saved.is_err();
    }

    /// True if a frame may reach its replica.
    pub(super) fn admits(&mut self, from: NodeId, frame: &Frame) -> bool {
        let (group, id, now) = (frame.group(), self.shared.id, self.shared.now);
        let Some(own) = own!(self, group) else { return true };
        let Histories { records, forked, .. } = &mut self.histories;
        if forked.contains_key(&group) {
            return false;
        }
        // A damaged replica remembers the sender's disk, because the frames that repair it do not name one.
        if let Frame::Raft { message, .. } = frame
            && (own.node.is_none() || records.contains_key(&(group, from)))
        {
            let record = records.entry((group, from)).or_default();
            if record.disk != message.incarnation {
                *record = Record { disk: message.incarnation, renewed: now, ..Record::default() };
            }
        }
        let passes = match own.decide(id, from, frame, records.get(&(group, from))) {
            Decision::Pass => {
                let Some(at) = own.fork(&self.shared.log, from, frame) else { return true };
                self.isolate(group, from, at);
                return false;
            }
            Decision::Drop => return false,
            Decision::Ask => false,
            Decision::AskAndPass => true,
        };
        let record = records.entry((group, from)).or_default();
        if let Frame::Raft { message, .. } = frame {
            record.disk = message.incarnation;
        }
        record.has_called = true;
        let is_small = frame.payloads().iter().map(|payload| payload.len()).sum::<usize>() <= HELD_BYTES_MAX;
        (record.renewed, record.held) = (now, (!passes && is_small).then(|| frame.clone()));
        if now >= record.next_question
            && let Some(lineage) = own.lineage(id)
        {
            let heartbeat = self.shared.settings.tick * self.shared.raft.heartbeat_interval_ticks;
            let pause = if record.divergence.is_some() { self.shared.election_timeout() } else { heartbeat };
            record.next_question = now + pause;
            self.shared.send(from, Note::Question(lineage).frame(group));
        }
        passes
    }

    /// Handles a note about the history of a group. Returns a frame that has waited for it.
    pub(super) fn receive_history_note(&mut self, from: NodeId, group: GroupId, note: Note) -> Option<Frame> {
        let (id, now) = (self.shared.id, self.shared.now);
        let own = own!(self, group)?;
        let asks = matches!(note, Note::Question(_));
        match note {
            Note::Question(theirs) | Note::Answer(theirs) => {
                let lineage = own.lineage(id)?;
                let record = self.histories.records.entry((group, from)).or_default();
                record.divergence = match lineage.relation(&theirs) {
                    Relation::Apart(divergence) => Some(divergence),
                    Relation::Same | Relation::Open => None,
                };
                (record.disk, record.lineage, record.renewed) = (theirs.disk, Some(theirs), now);
                let held = record.held.take();
                if asks {
                    self.shared.send(from, Note::Answer(lineage).frame(group));
                }
                self.report_conflict(group);
                return held;
            }
            Note::Sample(sample) => self.compare(group, from, sample),
            Note::Forked(at) if own.node?.leader() == Some(from) => self.isolate(group, from, at),
            Note::Forked(_) => {} // from a former leader
            Note::Isolated(leader, at) => self.hear_of_isolation(group, from, leader, at),
        }
        None
    }

    /// Compares a sample of another member's log with this replica's.
    fn compare(&mut self, group: GroupId, from: NodeId, sample: Sample) {
        let Some(Own { node: Some(node), disk: Some(disk), members, .. }) = own!(self, group) else { return };
        // The log of another founding differs anyway, which is no fork.
        if members.attributes(from).incarnation != Some(sample.disk) || planted(bug::PAYLOADS_NOT_COMPARED) {
            return;
        }
        let (log, leads) = (&self.shared.log, node.role() == RoleKind::Leader);
        match sample.contradiction(log, group, node) {
            Some(at) if leads => {
                self.shared.send(from, Note::Forked(at).frame(group));
                self.note_fork(group, from, at, None);
            }
            // A former leader cannot be held against this replica.
            Some(at) if sample.last.term >= node.term() => self.isolate(group, from, at),
            Some(_) => {}
            // The sample may be old, so only the leader itself can tell whether it lacks entries of its own term.
            None if !leads && sample.ends_before(node) => {
                let own = Sample::of(log, group, node, disk, node.last_index());
                self.shared.send(from, Note::Sample(own).frame(group));
            }
            None => {}
        }
    }

    /// This replica has entries that its leader contradicts.
    fn isolate(&mut self, group: GroupId, leader: NodeId, at: Index) {
        if let Entry::Vacant(place) = self.histories.forked.entry(group) {
            place.insert((leader, at));
            self.save_forks();
        }
        self.announce_isolation(group);
        self.report_conflict(group);
    }

    fn announce_isolation(&mut self, group: GroupId) {
        let Some((leader, at)) = self.histories.forked.get(&group).copied() else { return };
        let members = self.membership(group).map(|members| members.members()).unwrap_or_default();
        let receivers: BTreeSet<NodeId> =
            members.into_iter().chain([leader]).filter(|id| *id != self.shared.id).collect();
        for receiver in receivers {
            self.shared.send(receiver, Note::Isolated(leader, at).frame(group));
        }
    }

    /// Another replica stays out because of `leader`.
    ///
    /// A member with the higher term can win an election among a majority that has gone on from older copies. All these then
    /// stay out, and nobody would serve. So that leader gives way, and they take part again.
    fn hear_of_isolation(&mut self, group: GroupId, from: NodeId, leader: NodeId, at: Index) {
        let own = self.shared.id;
        let Histories { records, forked, .. } = &mut self.histories;
        if leader == from && forked.get(&group).is_some_and(|(blamed, _)| *blamed == from) {
            forked.remove(&group);
            records.retain(|(of, _), record| *of != group || record.blames != Some(from));
            self.save_forks();
        }
        let records = &self.histories.records;
        // A note that has crossed the leader's own says nothing about the sender any more.
        let has_given_way = records.get(&(group, leader)).is_some_and(|record| record.blames == Some(leader));
        if has_given_way && leader != from {
            return;
        }
        self.note_fork(group, from, at, Some(leader));
        let blames_this = |voter: &&NodeId| {
            self.histories.records.get(&(group, **voter)).is_some_and(|record| record.blames == Some(own))
        };
        let is_quorum = |half: &[NodeId]| half.is_empty() || 2 * half.iter().filter(blames_this).count() > half.len();
        let is_outvoted = self.membership(group).is_some_and(|all| is_quorum(&all.voters) && is_quorum(&all.outgoing));
        if leader == own && is_outvoted {
            self.isolate(group, own, at);
        }
    }

    /// Another replica has entries that the leader contradicts.
    fn note_fork(&mut self, group: GroupId, member: NodeId, at: Index, blames: Option<NodeId>) {
        let disk = self.membership(group).and_then(|members| members.attributes(member).incarnation);
        let (divergence, renewed) = (Some(Divergence::Fork(at)), self.shared.now);
        let record = Record { disk, divergence, blames, renewed, ..Record::default() };
        self.histories.records.insert((group, member), record);
        self.report_conflict(group);
    }

    /// Another process may be at the end of a connection now. What kept it out stays until it has shown its disk.
    pub(super) fn doubt_lineages(&mut self, peer: NodeId) {
        self.histories.records.retain(|(_, member), record| *member != peer || record.divergence.is_some());
    }

    /// A replica is removed, or goes on alone.
    pub(super) fn forget_history(&mut self, group: GroupId) {
        if self.histories.forked.remove(&group).is_some() {
            self.save_forks();
        }
        self.histories.reported.remove(&group);
    }

    /// Once in an election timeout, ends old records and repeats what others must know.
    pub(super) fn review_histories(&mut self) {
        let (now, timeout) = (self.shared.now, self.shared.election_timeout());
        if now < self.histories.reviewed + timeout {
            return;
        }
        self.histories.reviewed = now;
        let mut records = std::mem::take(&mut self.histories.records);
        records.retain(|(group, member), record| {
            // A member of another founding stays one while it is down. A member that has forked says so again.
            let lasts = matches!(record.divergence, Some(Divergence::Founding | Divergence::Restore))
                && self.membership(*group).is_some_and(|members| members.is_member(*member));
            lasts || now < record.renewed + timeout * RECORD_TIMEOUTS
        });
        self.histories.records = records;
        let forked: Vec<GroupId> = self.histories.forked.keys().copied().collect();
        forked.iter().for_each(|group| self.announce_isolation(*group));
        if self.histories.is_unsaved {
            self.save_forks();
        }
        let groups: BTreeSet<GroupId> = self.histories.reported.keys().copied().chain(forked).collect();
        groups.into_iter().for_each(|group| self.report_conflict(group));
    }

    /// Tells the state machine if the members of other histories have changed.
    fn report_conflict(&mut self, group: GroupId) {
        let Histories { records, forked, .. } = &self.histories;
        let records = records.range((group, NodeId(0))..=(group, NodeId(u64::MAX)));
        let is_called = records.clone().any(|(_, record)| record.divergence.is_some() && record.has_called);
        let (own, fork) = (self.shared.id, forked.get(&group).copied());
        let blamed = fork.map(|(leader, _)| leader).filter(|leader| *leader != own);
        // Those that stay out because of the same leader are on this replica's side.
        let others = records.filter(|(_, record)| blamed.is_none() || record.blames != blamed);
        let mut members: BTreeMap<NodeId, Divergence> =
            others.filter_map(|((_, member), record)| Some((*member, record.divergence?))).collect();
        if let Some((leader, at)) = fork {
            let voters = self.membership(group).map(|all| all.voters.clone()).unwrap_or_default();
            let opponents = if leader == own { voters } else { vec![leader] };
            members.extend(opponents.into_iter().filter(|id| *id != own).map(|id| (id, Divergence::Fork(at))));
        }
        let has_no_quorum = |half: &[NodeId]| {
            !half.is_empty() && 2 * half.iter().filter(|voter| members.contains_key(voter)).count() >= half.len()
        };
        // A member that is alone is its own quorum. But others that count on it would never see what it accepts.
        let is_cut_off = |all: &Configuration| {
            has_no_quorum(&all.voters)
                || has_no_quorum(&all.outgoing)
                || (is_called && all.members() == [self.shared.id])
        };
        let isolated = forked.contains_key(&group) || self.membership(group).is_some_and(|all| is_cut_off(all));
        let conflict = (!members.is_empty()).then_some(HistoryConflict { members, isolated });
        if self.histories.reported.get(&group) == conflict.as_ref() {
            return;
        }
        if let Some(machine) = self.machine_mut(group) {
            machine.history_conflict(conflict.as_ref());
        }
        match conflict {
            Some(conflict) => self.histories.reported.insert(group, conflict),
            None => self.histories.reported.remove(&group),
        };
    }
}

//! The engine's side of split-brain protection ([`crate::split_brain`]): decides which frames reach a replica.
//!
//! Nearly every message comes from a disk incarnation that the configuration records, and is admitted immediately. Only
//! for other messages does a replica ask for the sender's lineage and keep a temporary record of it.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use kontiki_code_size::CollectTree;
use kontiki_raft::planted::planted;
use kontiki_raft::{
    Body, Configuration, Exclusion, GroupId, Incarnation, Index, LogPosition, Message, Node, NodeId, RoleKind,
};
use kontiki_transport::Frame;
use kontiki_world::Disk;

use crate::bug;
use crate::engine::Engine;
use crate::engine::inputs::GroupInput;
use crate::group::Group;
use crate::log_access::LogAccess;
use crate::machine::StateMachine;
use crate::shared::TurnContext;
use crate::split_brain::commits_file::CommitsFile;
use crate::split_brain::control_message::ControlMessage;
use crate::split_brain::fork::{self, Sample};
use crate::split_brain::forks_file::{Forks, ForksFile};
use crate::split_brain::lineage::{Lineage, Relation};
use crate::split_brain::{Divergence, HistoryConflict, HistoryGuard};

/// Number of election timeouts after which a record expires unless it is renewed.
const RECORD_TIMEOUTS: u32 = 5;
/// A frame with more payload bytes than this is not held until the sender's lineage is known. Raft sends it again.
const HELD_BYTES_MAX: usize = 1 << 10;

/// What the replicas of a process know about the lineages of other members.
#[derive(Default)]
pub(super) struct Lineages {
    records: BTreeMap<(GroupId, NodeId), Record>,
    /// Replicas that have detected a fork, with the leader that revealed it and the index. Such a replica stays
    /// isolated until that leader [gives way](Engine::hear_of_isolation). The entry of the former leader then names
    /// itself.
    forked: Forks,
    /// The file that records the forks, and whether they have changed since they were saved.
    file: Option<ForksFile>,
    is_unsaved: bool,
    pub commits: Option<CommitsFile>,
    /// The conflicts that were last reported to the state machines.
    reported: BTreeMap<GroupId, HistoryConflict>,
    reviewed: Duration,
}

impl Lineages {
    pub fn noted_commit(&self, group: GroupId) -> Option<LogPosition> {
        self.commits.as_ref()?.committed(group)
    }

    pub fn admission(&self, group: GroupId) -> Admission {
        let mut records = self.records.range((group, NodeId(0))..=(group, NodeId(u64::MAX)));
        Admission {
            is_in_doubt: records.next().is_some() || self.forked.contains_key(&group),
            noted_commit: self.noted_commit(group),
        }
    }
}

/// What a worker needs to admit a group's frames without the engine.
#[derive(Clone, Copy)]
pub(super) struct Admission {
    /// The engine has a record about the lineage of one of the group's members.
    is_in_doubt: bool,
    noted_commit: Option<LogPosition>,
}

impl Admission {
    /// True if the input concerns only this group, and [`Engine::admits`] would pass it without recording anything.
    pub fn is_routine<S: StateMachine>(self, group: &Group<S>, shared: &TurnContext, input: &GroupInput) -> bool {
        let (from, frame) = match input {
            GroupInput::Frame { from, frame } => (*from, frame),
            GroupInput::Bound { .. } => return !self.is_in_doubt,
            GroupInput::Persisted(_) | GroupInput::Read | GroupInput::Call { .. } => return true,
        };
        match frame {
            _ if self.is_in_doubt => return false,
            Frame::SnapshotChunk { .. } | Frame::SnapshotAck { .. } | Frame::Repair { .. } | Frame::Repaired { .. } => {
                return false;
            }
            Frame::Raft { .. }
            | Frame::Forward { .. }
            | Frame::Refused { .. }
            | Frame::Call { .. }
            | Frame::Answer { .. } => {}
        }
        if group.has_forked_snapshot() || is_shut_out(group, from) {
            return false;
        }
        let own = Own::of(group, self.noted_commit);
        if own.guard == HistoryGuard::Off {
            return true;
        }
        !own.is_unproven_removal(shared.id, from, frame)
            && matches!(own.decide(shared.id, from, frame, None), Decision::Pass)
            && own.fork(&shared.log, from, frame).is_none()
    }
}

/// True if the replica [ignores](StateMachine::ignores_non_members) this sender.
fn is_shut_out<S: StateMachine>(group: &Group<S>, from: NodeId) -> bool {
    !group.members().is_member(from) && group.machine().ignores_non_members()
}

/// What a replica knows about another one.
#[derive(Default)]
struct Record {
    /// The other replica's disk incarnation, according to its last message.
    disk: Option<Incarnation>,
    lineage: Option<Lineage>,
    divergence: Option<Divergence>,
    /// Its last frame, which is held until its lineage is known.
    held: Option<Frame>,
    /// The leader because of which it has isolated itself, if it has reported one.
    blames: Option<NodeId>,
    /// True if it has sent frames of its own, not only responses, and so counts this replica among its members.
    has_called: bool,
    /// True if it has said that this replica is not a member.
    denies_membership: bool,
    next_question: Duration,
    renewed: Duration,
}

impl Record {
    /// True if the other replica descends from another bootstrap or restore.
    fn is_foreign(&self) -> bool {
        matches!(self.divergence, Some(Divergence::Founding | Divergence::Restore))
    }
}

/// The parts of a replica that determine its lineage.
struct Own<'a> {
    guard: HistoryGuard,
    disk: Option<Incarnation>,
    members: &'a Configuration,
    /// `None` while the replica is being repaired.
    node: Option<&'a Node>,
    committed: Index,
}

/// What happens to a frame.
enum Decision {
    Pass,
    Drop,
    /// The sender is asked for its lineage, and the frame waits for it.
    Ask,
    /// The sender is asked for its lineage, but the frame is harmless and passes.
    AskAndPass,
}

impl<'a> Own<'a> {
    fn of<S: StateMachine>(group: &'a Group<S>, noted_commit: Option<LogPosition>) -> Own<'a> {
        Own {
            guard: group.machine().history_guard(),
            disk: group.incarnation(),
            members: group.members(),
            node: Some(group.node()),
            committed: group.known_committed(noted_commit),
        }
    }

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
            None => {
                self.decide_on_unknown_incarnation(id, from, frame, record.and_then(|record| record.lineage.as_ref()))
            }
        }
    }

    /// True if a frame says that this replica was removed, and nothing shows that the sender belongs to the same group.
    /// That is the case until a leader has recorded the first incarnations: the sender may just as well have been
    /// bootstrapped with a different list of initial members.
    fn is_unproven_removal(&self, id: NodeId, from: NodeId, frame: &Frame) -> bool {
        let (Some(node), Frame::Raft { message, .. }) = (self.node, frame) else { return false };
        matches!(message.body, Body::Excluded(Exclusion::Removed { .. }))
            && matches!(self.guard, HistoryGuard::Full { .. })
            && self.disk.is_some()
            && self.members.is_voter(id)
            && node.leader() != Some(from)
            && self.members.attributes.iter().all(|(_, attributes)| attributes.incarnation.is_none())
    }

    /// The index at which a frame from a member of the same bootstrap contradicts this replica.
    fn fork(&self, log: &LogAccess, from: NodeId, frame: &Frame) -> Option<Index> {
        let (Some(node), Frame::Raft { group, message, payloads }) = (self.node, frame) else { return None };
        let by_payload = || fork::differing_command(log, *group, node, message, payloads);
        fork::contradiction(node, self.committed, from, message)
            .or_else(|| by_payload().filter(|_| !planted(bug::PAYLOADS_NOT_COMPARED)))
    }

    /// Decides on a frame whose sender has an incarnation that is unknown, or not recorded in the configuration.
    fn decide_on_unknown_incarnation(
        &self,
        id: NodeId,
        from: NodeId,
        frame: &Frame,
        theirs: Option<&Lineage>,
    ) -> Decision {
        let brings_data = match frame {
            Frame::Raft { .. } => self.node.is_some(), // a corrupt replica ignores it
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
            // The core tells a sender with a different incarnation that it is not a member, and changes nothing.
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
            Some(group) => Some(Own::of(group, $engine.lineages.noted_commit($group))),
            None => $engine.repairs.get(&$group).map(|repair| Own {
                guard: repair.replica.machine.history_guard(),
                disk: repair.replica.origin.incarnation,
                members: repair.members(),
                node: None,
                committed: repair.replica.applied.index,
            }),
        }
        .filter(|own| own.guard != HistoryGuard::Off)
    };
}

impl<S: StateMachine> Engine<S> {
    /// Keeps replicas that have detected a fork isolated across restarts, using the file `forks` in `dir`. The
    /// isolation ends with [`GroupStart::force_new_cluster`](crate::GroupStart), or when the file is deleted. The file
    /// `commits` lets replicas detect a fork after a crash as well
    /// ([`Outbox::note_commits`](crate::Outbox::note_commits)). Call this before adding groups.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn remember_forks(&mut self, disk: Arc<dyn Disk>, dir: &Path) -> io::Result<()> {
        let (file, forks) = ForksFile::open(Arc::clone(&disk), dir)?;
        self.lineages.commits = Some(CommitsFile::open(disk, dir));
        (self.lineages.file, self.lineages.forked) = (Some(file), forks);
        Ok(())
    }

    fn save_forks(&mut self) {
        let Lineages { file: Some(file), forked, is_unsaved, .. } = &mut self.lineages else { return };
        let saved = file.save(forked).inspect_err(|error| {
            tracing::error!(
                %error,
                "cannot save the `forks` file, which records that this node's log has diverged (split brain); retrying"
            )
        });
        *is_unsaved = saved.is_err();
    }

    /// True if a frame may reach its replica.
    pub(super) fn admits(&mut self, from: NodeId, frame: &Frame) -> bool {
        let (group, id, now) = (frame.group(), self.shared.id, self.shared.now);
        let forked_snapshot = match self.groups.get_mut(group) {
            Some(replica) if is_shut_out(replica, from) => return false,
            Some(replica) => replica.take_forked_snapshot(from),
            None if matches!(frame, Frame::SnapshotChunk { .. }) => {
                self.repairs.get_mut(&group).and_then(|repair| repair.replica.machine.snapshot_fork())
            }
            None => None,
        };
        if let Some(at) = forked_snapshot {
            self.isolate(group, from, at);
        }
        let Some(own) = own!(self, group) else { return true };
        let Lineages { records, forked, .. } = &mut self.lineages;
        if forked.contains_key(&group) {
            return false;
        }
        // A corrupt replica remembers the sender's disk, because the frames that repair it do not name one.
        if let Frame::Raft { message, .. } = frame
            && (own.node.is_none() || records.contains_key(&(group, from)))
        {
            let record = records.entry((group, from)).or_default();
            if record.disk != message.incarnation {
                *record = Record { disk: message.incarnation, renewed: now, ..Record::default() };
            }
        }
        if let Frame::Raft { message, .. } = frame
            && own.is_unproven_removal(id, from, frame)
        {
            let record = records.entry((group, from)).or_default();
            record.disk = message.incarnation;
            record.renewed = now;
            if !std::mem::replace(&mut record.denies_membership, true) {
                tracing::warn!(
                    group = group.0,
                    peer = %from,
                    "a peer does not list this node as a member: either the two were bootstrapped with different \
                     initial members, or this node was removed before it first started"
                );
            }
            // The notice counts only once the remaining initial members are too few to elect a leader.
            let denies = |voter: &&NodeId| records.get(&(group, **voter)).is_some_and(|it| it.denies_membership);
            if 2 * own.members.voters.iter().filter(denies).count() < own.members.voters.len() {
                return false;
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
            self.shared.send(from, ControlMessage::Question(lineage).frame(group));
        }
        passes
    }

    /// Handles a control message about the lineage of a group. Returns a frame that was held until this message
    /// arrived.
    pub(super) fn receive_lineage_message(
        &mut self,
        from: NodeId,
        group: GroupId,
        message: ControlMessage,
    ) -> Option<Frame> {
        let (id, now) = (self.shared.id, self.shared.now);
        let own = own!(self, group)?;
        let asks = matches!(message, ControlMessage::Question(_));
        match message {
            ControlMessage::Question(theirs) | ControlMessage::Answer(theirs) => {
                let lineage = own.lineage(id)?;
                let record = self.lineages.records.entry((group, from)).or_default();
                // A frame of a foreign replica must not be admitted on the word of the replica that has replaced it.
                // Nor would any answer ever settle a frame from a disk that the sender no longer has.
                let is_of_present_disk = |frame: &Frame| match frame {
                    Frame::Raft { message, .. } => message.incarnation == theirs.disk,
                    _ => true,
                };
                let held = record.held.take().filter(|frame| !record.is_foreign() && is_of_present_disk(frame));
                record.divergence = match lineage.relation(&theirs) {
                    Relation::Apart(divergence) => Some(divergence),
                    Relation::Same | Relation::Open => None,
                };
                (record.disk, record.lineage, record.renewed) = (theirs.disk, Some(theirs), now);
                if asks {
                    self.shared.send(from, ControlMessage::Answer(lineage).frame(group));
                }
                self.report_conflict(group);
                return held;
            }
            ControlMessage::Sample(sample) => self.compare(group, from, sample),
            ControlMessage::Forked(at) if own.node?.leader() == Some(from) => self.isolate(group, from, at),
            ControlMessage::Forked(_) => {} // from a former leader
            ControlMessage::Isolated(leader, at) => self.hear_of_isolation(group, from, leader, at),
        }
        None
    }

    /// Compares a sample of another member's log with this replica's.
    fn compare(&mut self, group: GroupId, from: NodeId, sample: Sample) {
        let Some(Own { node: Some(node), disk: Some(disk), members, .. }) = own!(self, group) else { return };
        // The log of a different bootstrap differs anyway, and that is not a fork.
        if members.attributes(from).incarnation != Some(sample.disk) || planted(bug::PAYLOADS_NOT_COMPARED) {
            return;
        }
        let (log, leads) = (&self.shared.log, node.role() == RoleKind::Leader);
        match sample.contradiction(log, group, node) {
            Some(at) if leads => {
                self.shared.send(from, ControlMessage::Forked(at).frame(group));
                self.record_fork(group, from, at, None);
            }
            // A former leader cannot be held against this replica.
            Some(at) if sample.last.term >= node.term() => self.isolate(group, from, at),
            Some(_) => {}
            // The sample may be old, so only the leader itself can tell whether it lacks entries of its own term.
            None if !leads && sample.ends_before(node) => {
                let own = Sample::of(log, group, node, disk, node.last_index());
                self.shared.send(from, ControlMessage::Sample(own).frame(group));
            }
            None => {}
        }
    }

    /// This replica has entries that its leader contradicts.
    fn isolate(&mut self, group: GroupId, leader: NodeId, at: Index) {
        if let Entry::Vacant(place) = self.lineages.forked.entry(group) {
            place.insert((leader, at));
            self.save_forks();
        }
        self.announce_isolation(group);
        self.report_conflict(group);
    }

    fn announce_isolation(&mut self, group: GroupId) {
        let Some((leader, at)) = self.lineages.forked.get(&group).copied() else { return };
        let members = self.membership(group).map(|members| members.members()).unwrap_or_default();
        let receivers: BTreeSet<NodeId> =
            members.into_iter().chain([leader]).filter(|id| *id != self.shared.id).collect_set();
        for receiver in receivers {
            self.shared.send(receiver, ControlMessage::Isolated(leader, at).frame(group));
        }
    }

    /// Handles the report that another replica has isolated itself because of `leader`.
    ///
    /// A member with a higher term can win an election among a majority that has continued from older copies. That
    /// whole majority would then isolate itself, and no member would serve clients. The leader therefore gives way, and
    /// the majority rejoins the group.
    fn hear_of_isolation(&mut self, group: GroupId, from: NodeId, leader: NodeId, at: Index) {
        let own = self.shared.id;
        let Lineages { records, forked, .. } = &mut self.lineages;
        if leader == from && forked.get(&group).is_some_and(|(blamed, _)| *blamed == from) {
            forked.remove(&group);
            records.retain(|(of, _), record| *of != group || record.blames != Some(from));
            self.save_forks();
        }
        let records = &self.lineages.records;
        // A message that crossed with the leader's own message says nothing about the sender's current state.
        let has_given_way = records.get(&(group, leader)).is_some_and(|record| record.blames == Some(leader));
        if has_given_way && leader != from {
            return;
        }
        self.record_fork(group, from, at, Some(leader));
        let blames_this = |voter: &&NodeId| {
            self.lineages.records.get(&(group, **voter)).is_some_and(|record| record.blames == Some(own))
        };
        let is_quorum = |half: &[NodeId]| half.is_empty() || 2 * half.iter().filter(blames_this).count() > half.len();
        let is_outvoted = self.membership(group).is_some_and(|all| is_quorum(&all.voters) && is_quorum(&all.outgoing));
        if leader == own && is_outvoted {
            self.isolate(group, own, at);
        }
    }

    /// Another replica has entries that the leader contradicts.
    fn record_fork(&mut self, group: GroupId, member: NodeId, at: Index, blames: Option<NodeId>) {
        let disk = self.membership(group).and_then(|members| members.attributes(member).incarnation);
        let (divergence, renewed) = (Some(Divergence::Fork(at)), self.shared.now);
        let record = Record { disk, divergence, blames, renewed, ..Record::default() };
        self.lineages.records.insert((group, member), record);
        self.report_conflict(group);
    }

    /// A different process may be behind this connection now. A recorded divergence remains until the peer has shown
    /// its incarnation.
    pub(super) fn doubt_lineages(&mut self, peer: NodeId) {
        self.lineages.records.retain(|(_, member), record| *member != peer || record.divergence.is_some());
    }

    /// Forgets the lineage records of a replica that is removed or continues alone.
    pub(super) fn forget_lineage(&mut self, group: GroupId) {
        if self.lineages.forked.remove(&group).is_some() {
            self.save_forks();
        }
        if self.lineages.reported.remove(&group).is_some()
            && let Some(machine) = self.machine_mut(group)
        {
            machine.history_conflict(None);
        }
    }

    /// Asks a foreign member for its lineage again, because its data may have been replaced. Followers send each other
    /// nothing, so otherwise only the leader would notice that the split brain has ended.
    fn ask_again(&mut self, group: GroupId, member: NodeId) {
        let id = self.shared.id;
        if let Some(lineage) = own!(self, group).and_then(|own| own.lineage(id)) {
            self.shared.send(member, ControlMessage::Question(lineage).frame(group));
        }
    }

    /// Once per election timeout, expires old records and repeats what the other members must know.
    pub(super) fn review_lineages(&mut self) {
        let (now, timeout) = (self.shared.now, self.shared.election_timeout());
        if now < self.lineages.reviewed + timeout {
            return;
        }
        self.lineages.reviewed = now;
        let mut records = std::mem::take(&mut self.lineages.records);
        let mut quiet = Vec::new();
        records.retain(|(group, member), record| {
            // A member of another bootstrap remains foreign while it is down. A member that has forked reports the fork
            // again.
            let lasts =
                record.is_foreign() && self.membership(*group).is_some_and(|members| members.is_member(*member));
            if lasts && now >= record.renewed + timeout {
                quiet.push((*group, *member));
            }
            lasts || now < record.renewed + timeout * RECORD_TIMEOUTS
        });
        self.lineages.records = records;
        for (group, member) in quiet {
            self.ask_again(group, member);
        }
        let forked: Vec<GroupId> = self.lineages.forked.keys().copied().collect();
        forked.iter().for_each(|group| self.announce_isolation(*group));
        if self.lineages.is_unsaved {
            self.save_forks();
        }
        let groups: BTreeSet<GroupId> = self.lineages.reported.keys().copied().chain(forked).collect_set();
        groups.into_iter().for_each(|group| self.report_conflict(group));
    }

    /// Notifies the state machine if the set of members from other lineages has changed.
    fn report_conflict(&mut self, group: GroupId) {
        let Lineages { records, forked, .. } = &self.lineages;
        let records = records.range((group, NodeId(0))..=(group, NodeId(u64::MAX)));
        let is_called = records.clone().any(|(_, record)| record.divergence.is_some() && record.has_called);
        let (own, fork) = (self.shared.id, forked.get(&group).copied());
        let blamed = fork.map(|(leader, _)| leader).filter(|leader| *leader != own);
        // Members that are isolated because of the same leader are on this replica's side.
        let others = records.filter(|(_, record)| blamed.is_none() || record.blames != blamed);
        let mut members: BTreeMap<NodeId, Divergence> =
            others.filter_map(|((_, member), record)| Some((*member, record.divergence?))).collect_map();
        if let Some((leader, at)) = fork {
            let voters = self.membership(group).map(|all| all.voters.clone()).unwrap_or_default();
            let opponents = if leader == own { voters } else { vec![leader] };
            members.extend(opponents.into_iter().filter(|id| *id != own).map(|id| (id, Divergence::Fork(at))));
        }
        let has_no_quorum = |half: &[NodeId]| {
            !half.is_empty() && 2 * half.iter().filter(|voter| members.contains_key(voter)).count() >= half.len()
        };
        // A single member is its own quorum, but other members that count on it would never see the writes it accepts.
        let is_cut_off = |all: &Configuration| {
            has_no_quorum(&all.voters)
                || has_no_quorum(&all.outgoing)
                || (is_called && all.members() == [self.shared.id])
        };
        let isolated = forked.contains_key(&group) || self.membership(group).is_some_and(|all| is_cut_off(all));
        let conflict = (!members.is_empty()).then_some(HistoryConflict { members, isolated });
        if self.lineages.reported.get(&group) == conflict.as_ref() {
            return;
        }
        if let Some(machine) = self.machine_mut(group) {
            machine.history_conflict(conflict.as_ref());
        }
        match conflict {
            Some(conflict) => self.lineages.reported.insert(group, conflict),
            None => self.lineages.reported.remove(&group),
        };
    }
}

//! A walk: many actions happen to a cluster. Then the faults end, and everything that has begun must come to an end.

pub mod action;
pub mod choose;
pub mod plan;
pub mod random;
pub mod shrink;

use std::collections::BTreeMap;

use kontiki_raft::{Configuration, Input, LogPosition, MemberChange, NodeId, ReadId};

use crate::cluster::member::Member;
use crate::cluster::network::Choice;
use crate::cluster::{Cluster, majority, network};
use action::Action;
use plan::{MEMBERS, Plan};

/// A cluster during a walk.
pub struct Walk {
    pub plan: Plan,
    pub cluster: Cluster,
    /// Everything that has happened, as commands of a script. Empty if the trace is mute.
    pub script: Vec<String>,
    /// The part of the next tick that has passed on each clock, in thousandths.
    clocks: Vec<u64>,
    /// Reads without an answer, and the members that were asked.
    asked: BTreeMap<ReadId, NodeId>,
    /// The test itself makes the walk fail in a certain case, to see that this is found and shortened.
    pub planted: bool,
}

impl Walk {
    pub fn new(plan: Plan) -> Walk {
        let mut cluster = Cluster::new(plan.beginning());
        cluster.trace.heartbeats = true;
        cluster.trace.writes = true;
        cluster.applies_at_once = plan.applies_at_once;
        for id in (1..=MEMBERS).map(NodeId) {
            if !plan.configuration.is_member(id) {
                cluster.join(id, plan.seed);
            }
        }
        if let Some((id, settings)) = &plan.other_settings {
            cluster.crash(*id, usize::MAX);
            cluster.member_mut(*id).settings = (*settings).into();
            cluster.restart(*id, 2);
        }
        let clocks = plan.rates.iter().map(|rate| rate * 7 % 1000).collect();
        Walk { plan, cluster, script: Vec::new(), clocks, asked: BTreeMap::new(), planted: false }
    }

    /// Carries out one action.
    pub fn perform(&mut self, action: &Action) {
        let leader = self.cluster.leader();
        let led = |at: &Option<NodeId>| at.or(leader);
        match action {
            Action::Time => return self.pass_time(),
            Action::Tick(id) => self.cluster.turn(*id, Input::Tick),
            Action::Deliver { ends, count, one_turn } => {
                let (from, to) = (ends.map(|ends| ends.0), ends.map(|ends| ends.1));
                self.cluster.deliver_chosen(Choice { from, to, kind: None, count: Some(*count) }, *one_turn);
            }
            Action::Lose { ends, count } => drop(self.cluster.network.take(between(*ends, *count))),
            Action::Repeat { ends, count, late } => self.cluster.repeat(between(*ends, *count), *late),
            Action::Hold { ends, count } => self.cluster.network.hold(between(*ends, *count)),
            Action::Release => self.cluster.network.release(),
            Action::Propose { at, count } => {
                if let Some(at) = led(at) {
                    self.cluster.propose(at, *count);
                }
            }
            Action::Change { at, changes } => {
                if let Some(at) = led(at).filter(|at| self.leaves_a_quorum(*at, changes)) {
                    self.cluster.change(at, changes.clone());
                }
            }
            Action::Transfer { at, to } => {
                if let Some(at) = led(at) {
                    self.cluster.turn(at, Input::TransferLeadership(*to));
                }
            }
            Action::Read(id) => self.read(*id),
            Action::Campaign(id) => self.cluster.turn(*id, Input::Campaign),
            Action::Suspect { at, peer } => self.cluster.turn(*at, Input::Suspect(*peer)),
            Action::SnapshotFailed { at, to } => {
                self.cluster.turn(*at, Input::SnapshotSent { to: *to, installed: None });
            }
            Action::Apply(id) => {
                self.cluster.apply(*id);
                self.cluster.flush(*id);
            }
            Action::Compact { at, keep } => {
                self.cluster.compact(*at, *keep);
                self.cluster.flush(*at);
            }
            _ => self.perform_on_world(action),
        }
        if !self.cluster.trace.mute {
            let text = action.to_string();
            self.script.push(leader.map_or(text.clone(), |leader| text.replace("LEADER", &leader.0.to_string())));
        }
        self.after();
    }

    /// Actions on disks, processes and connections.
    fn perform_on_world(&mut self, action: &Action) {
        match action {
            Action::Slow(id) => drop(self.cluster.slow_disks.insert(*id)),
            Action::Fast(id) => {
                self.cluster.slow_disks.remove(id);
                self.cluster.complete_writes(*id, usize::MAX);
            }
            Action::Persist { at, count } => self.cluster.complete_writes(*at, *count),
            Action::Crash { at, survive } => {
                self.cluster.crash(*at, *survive);
                self.asked.retain(|_, asked_at| asked_at != at);
            }
            Action::Restart { at, seed } => {
                if !self.cluster.runs(*at) {
                    self.cluster.restart(*at, *seed);
                }
            }
            Action::Wipe { at, joins } => {
                if self.may_be_wiped(*at, *joins) {
                    self.cluster.wipe(*at, *joins);
                    self.cluster.restart(*at, 2);
                    self.asked.retain(|_, asked_at| asked_at != at);
                }
            }
            Action::Sleep(id) => {
                if self.cluster.runs(*id) {
                    self.cluster.sleep(*id);
                }
            }
            Action::Wake(id) => self.cluster.wake(*id),
            Action::Cut { from, to, one_way: true } => self.cluster.network.cut(*from, *to),
            Action::Cut { from, to, one_way: false } => self.cluster.cut_pair(*from, *to),
            Action::Isolate(id) => self.cluster.isolate(*id),
            Action::Heal => self.cluster.heal(),
            other => unreachable!("{other} is not done to the world"),
        }
    }

    fn read(&mut self, id: NodeId) {
        let runs = self.cluster.runs(id) && !self.cluster.member(id).paused;
        if runs {
            let read = self.cluster.read(id);
            self.asked.insert(read, id);
        }
    }

    /// One unit of time passes. Each member whose clock completes a tick gets it.
    fn pass_time(&mut self) {
        for id in self.cluster.ids() {
            let place = id.0 as usize - 1;
            self.clocks[place] += self.plan.rates[place];
            if self.clocks[place] >= 1000 {
                self.clocks[place] -= 1000;
                if !self.cluster.trace.mute {
                    self.script.push(format!("tick {}", id.0));
                }
                self.cluster.turn(id, Input::Tick);
            }
        }
        self.check_leases();
        self.after();
    }

    /// While a leader has a lease, nobody else can have committed anything.
    fn check_leases(&self) {
        for member in self.cluster.members.values().filter(|member| member.node.is_some() && !member.paused) {
            if member.log.configuration().lease.is_some() && member.node().status().holds_lease {
                self.cluster.facts.check_lease(member);
            }
        }
    }

    fn after(&mut self) {
        self.cluster.trace.keep(60);
        let answered = &self.cluster.facts.answered;
        self.asked.retain(|read, _| !answered.contains_key(read));
        if self.planted {
            let down = self.cluster.members.values().filter(|member| member.node.is_none()).count();
            assert!(down < 2, "planted: two members are down");
        }
    }

    /// Whether a member can lose its disk without making the group unsafe in a way that no rule could prevent. Wherever
    /// it is a voter, its disk must be recorded, and the remaining voters must be a quorum.
    fn may_be_wiped(&self, id: NodeId, joins: bool) -> bool {
        let all = || self.cluster.members.values();
        let logs = all().flat_map(|member| [&member.log, &member.stored.log]);
        let mut known: Vec<&Configuration> = Vec::new();
        if !joins {
            known.push(&self.plan.configuration); // it starts with this configuration again
        }
        for log in logs {
            known.push(&log.base);
            known.extend(log.configurations().map(|(_, configuration)| &**configuration));
        }
        for packet in self.cluster.network.packets.iter().chain(&self.cluster.network.held) {
            match &packet.content {
                network::Content::Message(_, entries) => {
                    known.extend(entries.iter().filter_map(|entry| entry.configuration.as_deref()));
                }
                network::Content::Snapshot(meta) => known.push(&meta.configuration),
            }
        }
        known.into_iter().filter(|configuration| configuration.is_member(id)).all(|configuration| {
            // A learner may be about to be promoted because of earlier acknowledgements.
            let mut promoted = configuration.clone();
            if !promoted.voters.contains(&id) {
                promoted.voters.push(id);
            }
            configuration.attributes(id).incarnation.is_some()
                && majority::decides(&promoted, |voter| voter != id && self.is_itself(configuration, voter))
        })
    }

    /// Whether a quorum of the voters after a change is alive, with the recorded disks. Otherwise no implementation
    /// could continue.
    fn leaves_a_quorum(&self, at: NodeId, changes: &[MemberChange]) -> bool {
        let present = self.cluster.member(at).log.configuration();
        if present.is_joint() {
            return true; // the change will be refused
        }
        match present.changed(changes) {
            Ok(next) => majority::decides(&next, |voter| self.is_itself(&next, voter)),
            Err(_) => true,
        }
    }

    /// Whether a member has the disk that a configuration records.
    fn is_itself(&self, configuration: &Configuration, id: NodeId) -> bool {
        let life = configuration.attributes(id).incarnation;
        life.is_none() || life == self.cluster.member(id).stored.incarnation
    }

    /// Ends all faults. Then a leader must be elected, all members of the final configuration must commit a new entry,
    /// and every read must be answered.
    pub fn calm(&mut self) {
        self.cluster.heal();
        self.cluster.network.release();
        self.cluster.applies_at_once = true;
        for id in self.cluster.ids() {
            self.cluster.wake(id);
            self.cluster.slow_disks.remove(&id);
            self.cluster.complete_writes(id, usize::MAX);
            if !self.cluster.runs(id) {
                self.cluster.restart(id, self.plan.seed);
            }
            self.cluster.apply(id);
            self.cluster.flush(id);
        }
        let rounds = 60 * self.plan.settings.election_timeout_ticks;
        let mut target: Option<LogPosition> = None;
        for _ in 0..rounds {
            for id in self.cluster.ids() {
                self.cluster.turn(id, Input::Tick);
            }
            self.cluster.settle();
            self.after();
            match target {
                Some(entry) if self.has_ended_with(entry) => return self.check_end(),
                // Messages that were still on their way may have replaced its leader.
                Some(entry) if self.cluster.leader_term() == Some(entry.term) => {}
                Some(_) | None => target = self.propose_last(),
            }
        }
        panic!("no leader could commit everywhere: target {target:?}");
    }

    /// The members of the newest configuration, with the recorded disks.
    fn final_members(&self) -> Vec<&Member> {
        let last = self.cluster.facts.newest_configuration();
        let members = last.members().into_iter().filter(|id| self.is_itself(last, *id));
        members.map(|id| self.cluster.member(id)).collect()
    }

    fn has_ended_with(&self, entry: LogPosition) -> bool {
        let holds = |member: &&Member| {
            let node = member.node();
            node.commit_index() >= entry.index && node.term_at(entry.index).is_none_or(|term| term == entry.term)
        };
        let joint = self.cluster.facts.newest_configuration().is_joint();
        !joint && self.final_members().iter().all(holds) && self.asked.is_empty()
    }

    fn propose_last(&mut self) -> Option<LogPosition> {
        let leader = self.cluster.leader()?;
        if !self.cluster.member(leader).node().committed_in_own_term() {
            return None;
        }
        let refused = self.cluster.refusals.len();
        self.cluster.propose(leader, 1);
        if self.cluster.refusals.len() > refused {
            return None;
        }
        Some(self.cluster.member(leader).node().last_position())
    }

    fn check_end(&mut self) {
        let ends: Vec<_> = self.final_members().iter().map(|member| member.node().last_position()).collect();
        assert!(ends.windows(2).all(|pair| pair[0] == pair[1]), "logs end apart: {ends:?}");
        let leader = self.cluster.leader().expect("one was found");
        let ids: Vec<NodeId> = self.final_members().iter().map(|member| member.id).collect();
        for id in ids.clone() {
            let read = self.cluster.read(id);
            self.cluster.settle();
            assert!(matches!(self.cluster.facts.answered.get(&read), Some(Some(_))), "{id} cannot read");
        }
        self.check_restart_of_idle_member(leader, &ids);
        let peers: Vec<_> = self.cluster.member(leader).node().peers().collect();
        let counted = peers.iter().find(|peer| ids.contains(&peer.id) && peer.inflight > 0);
        assert!(counted.is_none(), "idle, yet counted: {counted:?}"); // bug L11
    }

    /// If a follower restarts in an idle group, it still learns the commit index.
    fn check_restart_of_idle_member(&mut self, leader: NodeId, ids: &[NodeId]) {
        let Some(id) = ids.iter().copied().find(|id| *id != leader) else { return };
        let commit = self.cluster.member(leader).node().commit_index();
        self.cluster.crash(id, usize::MAX);
        self.cluster.restart(id, self.plan.seed);
        for _ in 0..self.plan.settings.election_timeout_ticks / 2 {
            self.cluster.turn(leader, Input::Tick);
            self.cluster.settle();
        }
        assert!(self.cluster.member(id).node().commit_index() >= commit, "{id} does not learn what is committed");
    }
}

fn between(ends: (NodeId, NodeId), count: u64) -> Choice {
    Choice { from: Some(ends.0), to: Some(ends.1), kind: None, count: Some(count) }
}

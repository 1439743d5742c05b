//! The end of faults, for a quorum or for all members, and whether the members agree afterwards.

use std::sync::Arc;
use std::time::Duration;

use kontiki_raft::{Configuration, GroupId, NodeId};
use kontiki_world::Random;

use super::Cluster;
use crate::observation::Violation;
use crate::quorum::is_quorum;
use crate::subject::Subject;

impl<S: Subject> Cluster<S> {
    /// Cancels the rest of the script, and all follow-up events.
    pub fn stop_script(&mut self) {
        self.next_line = self.plan.script.lines.len();
        self.follow_ups = None;
        self.stop_orders();
        self.snapshots_to_damage = 0;
    }

    /// Ends all faults of these members and of the links between them, and starts those that are down. The other
    /// members stay as they are, slow or dead. If one of them is cut off from one of these members, it is cut off from
    /// all of them, because Raft would not replace a leader that only some members can hear.
    ///
    /// # Errors
    /// The first violated property.
    pub fn heal(&mut self, core: &[NodeId]) -> Result<(), Violation> {
        self.trace.say(self.now, None, "heal", &format!("{core:?}"));
        self.stop_script();
        self.network.restore();
        for from in core {
            core.iter().filter(|to| *to != from).for_each(|to| self.join(*from, *to));
        }
        self.cut_off_outsiders(core);
        for place in core.iter().filter_map(|id| self.place_of(*id)).collect::<Vec<_>>() {
            self.withdraw_faults(place);
            self.restore_format(place);
            let member = &mut self.members[place];
            member.disk.keep_power();
            member.clock.drift(0);
            member.clock.set_wall(0);
            member.health.hangs = false;
            self.slow_down(place, 1);
            self.resume(place);
            self.let_work_end(place);
            self.start(place)?;
        }
        Ok(())
    }

    fn cut_off_outsiders(&mut self, core: &[NodeId]) {
        for outsider in self.ids().into_iter().filter(|id| !core.contains(id)) {
            if !core.iter().all(|id| self.network.can_connect(outsider, *id)) {
                for id in core {
                    self.network.cut(outsider, *id, self.now);
                    self.network.cut(*id, outsider, self.now);
                }
            }
        }
    }

    /// Ends all faults of all members that have ever run.
    ///
    /// # Errors
    /// As [`Cluster::heal`].
    pub fn heal_all(&mut self) -> Result<(), Violation> {
        let all: Vec<NodeId> = self.members.iter().filter(|member| member.life > 0).map(|member| member.id).collect();
        self.heal_network();
        self.heal(&all)
    }

    /// The members of a group that have the disk that the group knows, and are not damaged beyond repair.
    #[must_use]
    pub fn fit_members(&self, group: GroupId) -> Vec<NodeId> {
        let configuration = self.newest_configuration(group);
        configuration.members().into_iter().filter(|id| self.is_known(*id, &configuration)).collect()
    }

    /// A random quorum of a group, chosen from [`Cluster::fit_members`]. `None` if they are too few.
    #[must_use]
    pub fn draw_core(&self, group: GroupId, random: &mut Random) -> Option<Vec<NodeId>> {
        let configuration = self.newest_configuration(group);
        let mut fit = self.fit_members(group);
        for last in (1..fit.len()).rev() {
            fit.swap(last, random.below(last as u64 + 1) as usize);
        }
        // A damaged member may need data that only a member outside the quorum has. So such members are chosen only if
        // necessary.
        fit.sort_by_key(|id| self.place_of(*id).is_some_and(|place| self.members[place].damaged));
        // A member that has a newer configuration in its log uses that one, committed or not.
        let suffices = |core: &[NodeId]| {
            let places = core.iter().filter_map(|id| self.place_of(*id));
            let own = places.filter_map(|place| self.members[place].memberships.get(&group));
            let chosen = |voter| core.contains(&voter);
            is_quorum(&configuration, chosen)
                && own.filter(|own| !own.voters.is_empty()).all(|own| is_quorum(own, chosen))
        };
        let size = (1..=fit.len()).find(|size| suffices(&fit[..*size]))?;
        fit.truncate(size);
        fit.sort_unstable();
        Some(fit)
    }

    /// True if the disk of a member is the one in the configuration, and is not damaged beyond repair.
    fn is_known(&self, id: NodeId, configuration: &Configuration) -> bool {
        // If an undamaged member refuses to start, its disk fails, and that ends with the faults.
        let beyond_help = |place: &usize| self.members[*place].damaged && self.members[*place].refusals > 0;
        self.place_of(id).filter(|place| !beyond_help(place)).is_some_and(|place| {
            let bound = configuration.attributes(id).incarnation;
            bound.is_none_or(|incarnation| incarnation == self.incarnation(place))
        })
    }

    /// The newest configuration of a group that any member knows to be committed.
    fn newest_configuration(&self, group: GroupId) -> Arc<Configuration> {
        let known = self.committed.get(&group).map(|(_, configuration)| Arc::clone(configuration));
        let founders = || Arc::new(Configuration::of((1..=self.plan.founders).map(NodeId)));
        known.filter(|configuration| !configuration.voters.is_empty()).unwrap_or_else(founders)
    }

    /// True if these members agree: all have the same leader and the same log, and have applied all of it.
    #[must_use]
    pub fn converged(&self, core: &[NodeId]) -> bool {
        self.subject.groups().into_iter().all(|group| self.agrees(group, core))
    }

    /// True if these members agree about a group.
    #[must_use]
    pub fn agrees(&self, group: GroupId, core: &[NodeId]) -> bool {
        let Some(leader) = self.leader(group) else { return false };
        let Some(node) = self.engine(leader).and_then(|engine| engine.node(group)) else { return false };
        let (term, last) = (node.term(), node.last_position());
        let members = node.configuration();
        if members.is_joint() {
            return false;
        }
        core.iter().filter(|id| members.is_member(**id)).all(|id| {
            self.engine(*id).and_then(|engine| engine.node(group)).is_some_and(|node| {
                node.term() == term
                    && node.leader() == Some(leader)
                    && node.last_position() == last
                    && node.applied() == last.index
            })
        })
    }

    /// Lets time pass until these members agree and the clients have no open work. False if this took longer than
    /// `timeout`.
    ///
    /// # Errors
    /// The first violated property.
    pub fn converge(&mut self, core: &[NodeId], timeout: Duration) -> Result<bool, Violation> {
        let until = self.now + timeout;
        while !(self.converged(core) && self.subject.is_idle()) {
            if self.now >= until {
                return Ok(false);
            }
            self.run_for(Duration::from_millis(50))?;
        }
        Ok(true)
    }

    /// The final checks of the subject and of all checkers. Members that have been removed from the group are ignored,
    /// because a change may have ended only now.
    ///
    /// # Errors
    /// The first violated property.
    pub fn check(&mut self, core: &[NodeId]) -> Result<(), Violation> {
        let memberships: Vec<_> =
            self.subject.groups().into_iter().map(|group| self.newest_configuration(group)).collect();
        let is_member = |id| memberships.iter().all(|membership| membership.is_member(id));
        let running = self.members.iter_mut().filter(|member| core.contains(&member.id) && is_member(member.id));
        let mut engines: Vec<_> =
            running.filter_map(|member| Some((member.id, &mut member.process.as_mut()?.engine))).collect();
        self.subject.check(self.now, &mut engines)?;
        let at = self.now;
        self.checkers.iter_mut().try_for_each(|checker| checker.finish(at, core))
    }

    /// The state of each member in words, for error messages.
    #[must_use]
    pub fn describe(&self) -> Vec<String> {
        let groups = self.subject.groups();
        let lines = self.members.iter().flat_map(|member| groups.iter().map(move |group| (member, group)));
        lines
            .map(|(member, group)| match &member.process {
                None => format!("{}: down after life {}", member.id, member.life),
                Some(process) if process.engine.is_mending(*group) => format!("{}: repairs {group}", member.id),
                Some(process) => {
                    format!("{} {group}: {:?}", member.id, process.engine.node(*group).map(kontiki_raft::Node::status))
                }
            })
            .collect()
    }
}

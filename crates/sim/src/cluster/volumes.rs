//! What an operator can do to the volumes of members, whatever that means for their groups.

use std::sync::Arc;

use kontiki_raft::NodeId;
use kontiki_world::{FaultyDisk, SimDisk};

use super::Cluster;
use super::counts::Kind;
use crate::observation::{End, Violation};
use crate::subject::Subject;

impl<S: Subject> Cluster<S> {
    /// Ends the process of a member, and gives it this volume or an empty one. It may then refuse to start.
    pub(crate) fn mount(&mut self, id: NodeId, volume: Option<SimDisk>, kind: Kind) -> Result<(), Violation> {
        let Some(place) = self.place_of(id) else { return Ok(()) };
        self.counts.add(kind, 1);
        self.trace.say(self.now, Some(id.0), "operator", kind);
        self.end(place, End::Wiped)?;
        if let Some(volume) = volume {
            let member = &mut self.members[place];
            member.faulty = FaultyDisk::new(Arc::new(volume.clone()), member.random.next_u64());
            (member.disk, member.damaged) = (volume, true);
        }
        Ok(())
    }

    /// Starts a spare member without telling it to join, so that it founds its groups alone.
    pub(crate) fn start_alone(&mut self, id: NodeId) -> Result<(), Violation> {
        let Some(place) = self.place_of(id) else { return Ok(()) };
        self.counts.add("forgotten-join", 1);
        self.members[place].founds_alone = true;
        self.start(place)
    }

    /// The number of processes that a member has had.
    #[cfg(feature = "etcd")]
    pub(crate) fn lives(&self, id: NodeId) -> u64 {
        self.place_of(id).map_or(0, |place| self.members[place].life)
    }

    /// True if a member runs, and has synced all entries that it has applied.
    #[cfg(feature = "etcd")]
    pub(crate) fn has_synced(&self, id: NodeId) -> bool {
        let process = self.place_of(id).and_then(|place| self.members[place].process.as_ref());
        process.is_some_and(|process| !process.paused && process.log_jobs.jobs.is_empty())
    }

    /// True if the last start of a member was refused.
    pub(crate) fn refuses_to_start(&self, id: NodeId) -> bool {
        self.place_of(id).is_some_and(|place| self.members[place].refusals > 0)
    }

    /// Asks a member to add a learner that is running already, with whatever data.
    pub(crate) fn ask_to_add(&mut self, leader: NodeId, learner: NodeId) {
        let Some(process) = self.place_of(leader).and_then(|place| self.members[place].process.as_ref()) else {
            return;
        };
        for group in self.subject.groups() {
            let changes = vec![kontiki_raft::MemberChange::AddLearner { id: learner, promote: true }];
            process.inbox.post(kontiki_engine::Event::ChangeMembership { group, id: 0, changes });
        }
    }
}

//! The simulated program: an engine with a few groups of registers, on each member.

use std::sync::Arc;
use std::time::Duration;

use kontiki_engine::{Engine, Inbox};
use kontiki_raft::{GroupId, NodeId};
use kontiki_sim::{Birth, End, Process, Spawner, StartFailure, Subject, Violation};

use crate::clients::{self, SharedClients, of};
use crate::recipe::{Recipe, Rule};
use crate::registers::{Registers, open_member};
use crate::story::SharedStory;

/// The registers and their clients.
pub struct Program {
    seed: u64,
    groups: u64,
    compacts: bool,
    clients: SharedClients,
    story: SharedStory,
    spawner: Option<Spawner>,
}

impl Program {
    pub(crate) fn new(recipe: &Recipe, clients: SharedClients, story: SharedStory) -> Program {
        let Recipe { seed, groups, rule, .. } = *recipe;
        let compacts = rule != Rule::Compaction;
        Program { seed, groups, compacts, clients, story, spawner: None }
    }

    fn now(&self) -> Duration {
        self.spawner.as_ref().map_or(Duration::ZERO, Spawner::now)
    }
}

impl Subject for Program {
    type Machine = Registers;

    fn groups(&self) -> Vec<GroupId> {
        (1..=self.groups).map(GroupId).collect()
    }

    fn start(&mut self, birth: Birth) -> Result<Process<Registers>, StartFailure> {
        let member = birth.member;
        let (engine, desks) =
            open_member(&birth, self.seed, self.groups(), self.compacts, None, |registers| registers)?;
        let inbox = Arc::new(Inbox::default());
        of(&self.clients).open(member, inbox.clone(), desks);
        Ok(Process { engine, inbox, tasks: Vec::new(), waits_for_space: None, log_written: None })
    }

    fn ended(&mut self, member: NodeId, _end: &End) {
        of(&self.clients).close(self.now(), member);
    }

    fn begin(&mut self, spawner: &Spawner) {
        self.spawner = Some(spawner.clone());
        clients::work(&self.clients, spawner, self.seed, self.groups);
    }

    fn turned(&mut self, now: Duration, member: NodeId, _engine: &mut Engine<Registers>) -> Result<(), Violation> {
        let mut clients = of(&self.clients);
        clients.collect(now, member);
        clients.report(&self.story);
        Ok(())
    }
}

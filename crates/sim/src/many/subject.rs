//! Members with many groups, which may sleep.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kontiki_engine::{Engine, Inbox};
use kontiki_raft::{GroupId, NodeId};

use super::clients::{self, KEY, SharedClients, of};
use super::sleepers::SharedSleepers;
use crate::executor::Spawner;
use crate::observation::{End, Violation};
use crate::registers::steps::Steps;
use crate::registers::{Registers, open_member};
use crate::subject::{Birth, Process, StartFailure, Subject};

/// Many groups with their clients.
pub struct Groups {
    pub seed: u64,
    pub count: u64,
    /// How long nothing must have happened in a group before it sleeps.
    pub quiet: Duration,
    /// The longest pause between two requests. `None` if clients send none by themselves.
    pub pause_max: Option<Duration>,
    pub clients: SharedClients,
    pub sleepers: SharedSleepers,
    pub steps: BTreeMap<NodeId, Steps>,
}

impl Subject for Groups {
    type Machine = Registers;

    fn workers(&self) -> usize {
        4
    }

    fn groups(&self) -> Vec<GroupId> {
        (1..=self.count).map(GroupId).collect()
    }

    fn start(&mut self, birth: Birth) -> Result<Process<Registers>, StartFailure> {
        let (member, steps) = (birth.member, Steps::default());
        let counted = |registers: Registers| registers.count_steps(steps.clone());
        let (engine, desks) = open_member(&birth, self.seed, self.groups(), true, Some(self.quiet), counted)?;
        let inbox = Arc::new(Inbox::default());
        of(&self.clients).open(member, inbox.clone(), desks);
        self.steps.insert(member, steps);
        Ok(Process { engine, inbox, tasks: Vec::new(), waits_for_space: None, log_written: None })
    }

    fn ended(&mut self, member: NodeId, _end: &End) {
        of(&self.clients).close(member);
    }

    fn begin(&mut self, spawner: &Spawner) {
        if let Some(pause_max) = self.pause_max {
            clients::work(&self.clients, spawner, self.seed, self.count, pause_max);
        }
    }

    fn finish_work(&mut self) {
        of(&self.clients).rests = true;
    }

    fn changed(&mut self, at: Duration, member: NodeId) -> Option<BTreeSet<GroupId>> {
        let taken = self.steps.get(&member).map(Steps::take).unwrap_or_default();
        self.sleepers.lock().note(at, member, &taken);
        of(&self.clients).collect(at, member, &taken.turned);
        Some(taken.turned)
    }

    fn needs_periods(&self) -> bool {
        false
    }

    fn check(&mut self, at: Duration, engines: &mut [(NodeId, &mut Engine<Registers>)]) -> Result<(), Violation> {
        for group in self.groups() {
            let states = engines.iter().filter_map(|(id, engine)| Some((*id, &engine.machine(group)?.state)));
            let states: Vec<_> = states.map(|(id, state)| (id, state.meta.position, state.values.get(KEY))).collect();
            let Some((first, others)) = states.split_first() else { continue };
            if let Some(other) = others.iter().find(|other| (other.1, other.2) != (first.1, first.2)) {
                let what = format!("{group}: {first:?}, but {other:?}");
                return Err(Violation { property: "equal states", at, what });
            }
        }
        Ok(())
    }
}

//! The members of one of the two clusters.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use kontiki_engine::Engine;
use kontiki_raft::{GroupId, NodeId};
use kontiki_store::{GROUP, StoreMachine, WatchBounds};

use super::truth::{Observed, Truth};
use crate::etcd::directory::Directory;
use crate::etcd::subject::{open, options, process};
use crate::executor::Spawner;
use crate::observation::{End, Violation};
use crate::subject::{Birth, Process, StartFailure, Subject};

pub struct Members {
    side: usize,
    pub directory: Directory,
    truth: Rc<RefCell<Truth>>,
    /// How far the truth has followed each process.
    observed: BTreeMap<NodeId, Observed>,
}

impl Members {
    pub fn new(side: usize, truth: Rc<RefCell<Truth>>) -> Members {
        Members { side, directory: Directory::default(), truth, observed: BTreeMap::new() }
    }
}

impl Subject for Members {
    type Machine = StoreMachine;

    fn groups(&self) -> Vec<GroupId> {
        vec![GROUP]
    }

    fn start(&mut self, birth: Birth) -> Result<Process<StoreMachine>, StartFailure> {
        let mut flags = options(&birth, WatchBounds::default());
        // The ID of a cluster follows from this list, which is much longer than the list of its real members.
        flags.initial_cluster.truncate(flags.initial_cluster.len() - self.side);
        let opened = open(&birth, flags)?;
        Ok(process(&self.directory, birth.member, (birth.life, birth.scope), opened))
    }

    fn gives_up(&self, member: NodeId) -> Option<String> {
        self.directory.stop_reason(member)
    }

    fn ended(&mut self, member: NodeId, _end: &End) {
        self.directory.ended(member);
        self.observed.remove(&member);
    }

    fn begin(&mut self, _spawner: &Spawner) {}

    fn turned(&mut self, at: Duration, member: NodeId, _: &mut Engine<StoreMachine>) -> Result<(), Violation> {
        let Some(connection) = self.directory.connect(member) else {
            return Ok(());
        };
        let observed = self.observed.entry(member).or_default();
        self.truth.borrow_mut().observe(at, (self.side, member), &connection.store.reader(), observed)
    }

    fn needs_periods(&self) -> bool {
        false
    }
}

//! What the clients, the commands and the operator share. They all run outside the two clusters.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use kontiki_world::Random;

use super::scenario::Scenario;
use super::site::Site;
use super::truth::Truth;
use crate::executor::Spawner;
use crate::marks::SharedMarks;
use crate::swarm::Dice;
use crate::trace::Trace;

pub struct Environment {
    pub scenario: Scenario,
    pub sites: [Site; 2],
    pub truth: Rc<RefCell<Truth>>,
    pub marks: SharedMarks,
    /// The virtual time outside the clusters.
    pub timers: Spawner,
    pub trace: RefCell<Trace>,
    pub random: RefCell<Random>,
    /// While this is set, the commands' requests have faults, and clients compact and change users.
    pub has_faults: Cell<bool>,
    pub clients_rest: Cell<bool>,
    /// `--switch` has disconnected the clients from an etcd that is the source.
    pub is_etcd_disconnected: Cell<bool>,
    /// No client can reach an etcd that is the standby.
    pub is_etcd_isolated: Cell<bool>,
}

impl Environment {
    pub fn now(&self) -> Duration {
        self.timers.now()
    }

    pub fn say(&self, kind: &'static str, what: &str) {
        self.trace.borrow_mut().say(self.now(), None, kind, what);
    }

    pub fn reach(&self, mark: &'static str) {
        self.marks.lock().reach(mark);
    }

    pub fn below(&self, bound: u64) -> u64 {
        self.random.borrow_mut().below(bound)
    }

    pub fn one_in(&self, count: u64) -> bool {
        self.random.borrow_mut().one_in(count)
    }

    pub fn millis(&self, least: u64, most: u64) -> Duration {
        Dice(&mut self.random.borrow_mut()).millis(least, most)
    }

    /// The time that a message takes to or from a cluster.
    pub fn latency(&self) -> Duration {
        Duration::from_micros(100 + self.below(3_000))
    }

    /// True if the next request of a command has a fault.
    pub fn draws_fault(&self) -> bool {
        self.has_faults.get() && self.one_in(self.scenario.request_faults_one_in)
    }

    /// True if clients can send requests to a cluster.
    pub fn admits_clients(&self, side: usize) -> bool {
        if self.scenario.is_etcd(side) {
            return !self.is_etcd_disconnected.get() && !self.is_etcd_isolated.get();
        }
        // Until the second cluster has become a standby, it is an ordinary store that must stay empty.
        side == 0 || self.truth.borrow().sides[side].record.is_some()
    }
}

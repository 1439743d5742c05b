//! What the adapters of all groups of a node share.

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use kontiki_engine::{ChangeOutcome, Configurations};
use kontiki_raft::{Configuration, GroupId, Incarnation, NodeId};
use kontiki_world::Entropy;

use crate::error::Error;
use crate::replicas::Replicas;
use crate::states::States;
use crate::waiting::{Waiting, lock};

/// Makes a new state machine for a group.
pub type Make<M> = Box<dyn Fn(GroupId) -> M + Send + Sync>;

/// What the adapters of all groups of a node share.
pub struct Common<M> {
    /// This member.
    pub member: NodeId,
    pub incarnation: Incarnation,
    pub entropy: Arc<dyn Entropy>,
    pub replicas: Replicas<M>,
    pub states: States,
    configurations: Mutex<Configurations>,
    /// Set when the members of a group may have changed.
    pub has_other_members: AtomicBool,
    pub make: Make<M>,
    /// Callers that wait for the result of a command, or until a group is created or removed.
    pub proposals: Waiting<Result<Bytes, Error>>,
    /// Callers that wait for the end of a change of membership.
    pub changes: Waiting<ChangeOutcome>,
}

impl<M> Common<M> {
    pub fn new(
        member: NodeId,
        incarnation: Incarnation,
        states: States,
        entropy: Arc<dyn Entropy>,
        make: Make<M>,
    ) -> Common<M> {
        Common {
            member,
            incarnation,
            replicas: Replicas::default(),
            states,
            configurations: Mutex::default(),
            has_other_members: AtomicBool::new(true),
            make,
            proposals: Waiting::new(entropy.draw()),
            changes: Waiting::new(entropy.draw()),
            entropy,
        }
    }

    /// Returns an equal configuration that other groups may use as well.
    pub fn share(&self, configuration: impl Into<Arc<Configuration>>) -> Arc<Configuration> {
        lock(&self.configurations).share(&configuration.into())
    }
}

//! Creates and removes the groups of a running node.
//!
//! An operation that has begun runs to its end, even if its caller times out or is cancelled. The node remembers such
//! operations, so that a retry succeeds instead of reporting that the group exists already, or no longer exists.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kontiki_engine::{Event, NewGroup};
use kontiki_raft::{Configuration, GroupId, Incarnation, NodeId};
use kontiki_sync::Mutex;

use crate::adapter::Adapter;
use crate::adapter::common::Common;
use crate::adapter::family::Reservation;
use crate::batch::{BatchMachine, Failure};
use crate::call_error::{CallError, Cause};
use crate::context::NodeContext;

#[derive(Clone, PartialEq, Eq)]
pub enum Operation {
    Create(BTreeSet<NodeId>),
    Join,
    Rejoin,
    Remove,
}

/// The last operation on each group, if its caller has not learned the outcome.
#[derive(Default)]
pub struct Unanswered(Mutex<BTreeMap<GroupId, Operation>>);

/// Records an operation as unanswered if it is dropped before the outcome is known.
struct InFlight<'a> {
    unanswered: &'a Unanswered,
    group: GroupId,
    operation: Option<Operation>,
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        if let Some(operation) = self.operation.take() {
            self.unanswered.0.lock().insert(self.group, operation);
        }
    }
}

pub async fn run<M: BatchMachine>(
    context: &Arc<NodeContext<M>>,
    unanswered: &Unanswered,
    group: GroupId,
    operation: Operation,
) -> Result<(), CallError> {
    let Common { member, replicas, .. } = &*context.common;
    if let Operation::Create(members) = &operation
        && (!members.contains(member) || members.contains(&NodeId(0)))
    {
        let reason = format!("the members of a new group must include {member}, and cannot include NodeId(0)");
        return Err(CallError::InvalidArgument { reason });
    }
    if unanswered.0.lock().contains_key(&group) {
        until_settled(context, group).await?;
        let has_taken_effect = match operation {
            Operation::Remove => replicas.was_removed(group),
            Operation::Create(_) | Operation::Join | Operation::Rejoin => replicas.get(group).is_some(),
        };
        if unanswered.0.lock().remove(&group).as_ref() == Some(&operation) && has_taken_effect {
            return Ok(());
        }
    }
    let mut in_flight = InFlight { unanswered, group, operation: Some(operation.clone()) };
    let result = match operation {
        Operation::Remove => remove(context, group).await,
        operation => add(context, group, operation).await,
    };
    if result != Err(CallError::Unresolved) {
        in_flight.operation = None;
    }
    result
}

async fn until_settled<M: BatchMachine>(context: &NodeContext<M>, group: GroupId) -> Result<(), CallError> {
    if context.has_stopped() {
        return Err(CallError::Stopped);
    }
    let settled = context.common.replicas.until_settled(group);
    context.until(context.deadline(), settled).await.ok_or(CallError::Unresolved)
}

async fn remove<M: BatchMachine>(context: &NodeContext<M>, group: GroupId) -> Result<(), CallError> {
    let replicas = &context.common.replicas;
    if context.has_stopped() {
        return Err(CallError::Stopped);
    }
    if !replicas.close(group) {
        return Err(CallError::UnknownGroup { group });
    }
    context.orders.remove(group);
    context.post(Event::Received(Vec::new()))?;
    let settled = until_settled(context, group).await;
    // If the node has stopped meanwhile, only its next start shows whether the removal became durable.
    if context.has_stopped() && !replicas.was_removed(group) { Err(CallError::Unresolved) } else { settled }
}

async fn add<M: BatchMachine>(
    context: &Arc<NodeContext<M>>,
    group: GroupId,
    operation: Operation,
) -> Result<(), CallError> {
    let reservation = Reservation::new(&context.common, group)?;
    let returns = reservation.was_removed;
    if returns && operation != Operation::Rejoin {
        return Err(CallError::GroupRemoved { group });
    }
    let mut expected = context.common.proposals.expect(0)?;
    let token = expected.token();
    let node = Arc::clone(context);
    let open_and_order = move || {
        let opened = open(&node.common, reservation, operation);
        let mut new = opened.map_err(|error| CallError::Open { group, source: Cause::new(error) })?;
        new.machine.set_creator(Some(token));
        if returns {
            node.orders.create_again(new);
        } else {
            node.orders.create(new);
        }
        node.post(Event::Received(Vec::new()))
    };
    context.on_worker(open_and_order).await??;
    let created = context.until(context.deadline(), expected.result()).await.flatten();
    created.unwrap_or(Err(CallError::Unresolved)).map(drop)
}

/// Opens the state machine of a new replica. This runs the application's code.
fn open<M: BatchMachine>(
    common: &Common<M>,
    reservation: Reservation<M>,
    operation: Operation,
) -> Result<NewGroup<Adapter<M>>, Failure> {
    let group = reservation.group;
    if reservation.was_removed {
        common.incarnations.set(&*common.states.disk, group, Incarnation(common.entropy.draw().max(1)))?;
    }
    let first = match operation {
        Operation::Create(members) => Some((common.share(Configuration::of(members)), common.new_state(group)?)),
        _ => None,
    };
    let new = Adapter::new_group(reservation, first)?;
    common.replicas.prepare(new.machine.replica());
    Ok(new)
}

//! New groups: those that a caller creates, and those that a command splits off.
//!
//! A node that has a group also has all groups that were split off from it. Where it has not executed the command, or was
//! not a member then, the new replica is empty, and waits for a snapshot.

use std::sync::Arc;

use bytes::Bytes;
use kontiki_engine::{FIRST_STATE, NewGroup, NotCreated};
use kontiki_raft::{Configuration, GroupId, Index, SnapshotMeta};
use kontiki_sync::Mutex;

use crate::adapter::Adapter;
use crate::adapter::checkpoints::Capture;
use crate::adapter::common::{Common, Signal};
use crate::batch::{BatchMachine, Failure};
use crate::call_error::CallError;
use crate::entry::Proposer;
use crate::panics::catch;
use crate::replica::Replica;
use crate::state::State;
use crate::task_queue::TaskQueue;

/// The groups that tasks have made, and the engine has not taken yet. Each task that may add one has a clone.
pub type Born<M> = Arc<Mutex<Vec<NewGroup<Adapter<M>>>>>;

/// The sole right to create a group. It ends when this is dropped.
pub struct Reservation<M> {
    common: Arc<Common<M>>,
    pub group: GroupId,
    pub was_removed: bool,
}

impl<M> Reservation<M> {
    pub fn new(common: &Arc<Common<M>>, group: GroupId) -> Result<Reservation<M>, CallError> {
        Ok(Reservation { was_removed: common.replicas.reserve(group)?, common: Arc::clone(common), group })
    }

    /// `None` if the node has the group, or has had it.
    pub fn if_unknown(common: &Arc<Common<M>>, group: GroupId) -> Option<Reservation<M>> {
        (!common.replicas.was_removed(group)).then(|| Reservation::new(common, group).ok())?
    }
}

impl<M> Drop for Reservation<M> {
    fn drop(&mut self) {
        self.common.replicas.release(self.group);
    }
}

impl<M: BatchMachine> Adapter<M> {
    /// A new replica with its first members and its first state. Without them, it joins a group that exists. This runs the program's
    /// code.
    pub fn new_group(
        reservation: Reservation<M>,
        first: Option<(Arc<Configuration>, State<M>)>,
    ) -> Result<NewGroup<Adapter<M>>, Failure> {
        Adapter::make_group(&Arc::clone(&reservation.common), reservation.group, Some(reservation), first)
    }

    fn make_group(
        common: &Arc<Common<M>>,
        group: GroupId,
        reservation: Option<Reservation<M>>,
        first: Option<(Arc<Configuration>, State<M>)>,
    ) -> Result<NewGroup<Adapter<M>>, Failure> {
        assert!(
            reservation.is_some() || !common.is_durable(),
            "only the holder of a reservation touches the files of a group"
        );
        let (configuration, state, capture) = match first {
            Some((configuration, mut state)) => {
                let meta = SnapshotMeta { position: FIRST_STATE, configuration: Arc::clone(&configuration) };
                // The engine cannot halt a replica that it is still creating, so an error in the real write would stop
                // the whole node. Here it fails only the creation, or the group that is being split.
                if common.machines.kind.is_typed && !common.is_durable() && reservation.is_some() {
                    catch(|| state.machine.save_snapshot()?.write(&mut std::io::sink()))?;
                }
                let capture = Capture::finished(FIRST_STATE, catch(|| state.checkpoint(meta))?);
                (configuration, state, Some(capture))
            }
            None => (common.share(Configuration::default()), common.new_state(group)?, None),
        };
        let applied = if capture.is_some() { FIRST_STATE.index } else { Index(0) };
        let replica = Arc::new(Replica::new(group, Arc::clone(&configuration), TaskQueue::Idle(state), applied));
        let mut machine = Adapter::new(Arc::clone(common), replica);
        (machine.work().capture, machine.work().reservation) = (capture, reservation);
        let incarnation = Some(common.incarnations.of(group));
        Ok(NewGroup { group, configuration, incarnation, seed: common.entropy.draw(), machine })
    }

    /// The caller with this token waits until the group is created.
    pub fn set_creator(&mut self, token: Option<u64>) {
        self.work().creator = token;
    }

    /// Lets the state machine execute a split. If it succeeds, the new group answers the caller.
    pub(super) fn split(&mut self, index: Index, proposer: Proposer, child: GroupId, argument: Bytes) {
        // These are the members at this entry of the log, so all replicas found the new group with the same ones.
        let (members, born) = (self.replica.configuration(), self.born());
        let creator = (proposer.member == self.common.member).then_some(proposer.token);
        self.change(move |common, replica, mut state| {
            let part = state.split(index, child, &argument);
            replica.note_applied(index, 1, Vec::new());
            let refuse = |error| common.proposals.answer(creator.map(|token| (token, Err(error))));
            match part {
                Err(reason) => refuse(CallError::SplitRefused { reason }),
                Ok(part) => {
                    let is_member = common.is_member(replica.id, &members);
                    let mut new = child_of(common, replica.id, child, is_member.then_some((members, part)))?;
                    new.machine.set_creator(creator);
                    born.lock().push(new);
                }
            }
            drop(born);
            common.signal(replica.id, Signal::Wake);
            Ok(state)
        });
        self.refresh_deadline();
    }

    pub(super) fn born(&mut self) -> Born<M> {
        Arc::clone(self.work().born.get_or_insert_default())
    }

    pub(super) fn take_new_groups(&mut self) -> Vec<NewGroup<Adapter<M>>> {
        let Some(work) = self.work.as_mut().filter(|work| work.born.is_some()) else { return Vec::new() };
        // The count comes first: after the last task has ended, nothing can be added.
        let is_last = work.born.as_ref().is_some_and(|born| Arc::strong_count(born) == 1);
        let new = work.born.as_ref().map(|born| std::mem::take(&mut *born.lock())).unwrap_or_default();
        work.born.take_if(|_| is_last);
        // No checkpoint begins until a quorum has these groups, and entries must not wait for that.
        if !new.is_empty() && work.capture.take().is_some() {
            self.common.signal(self.replica.id, Signal::Wake);
        }
        new
    }

    /// The engine has created this replica, or refused to.
    pub(super) fn announce(&mut self, result: Result<(), NotCreated>) {
        // The group is in the table before its creator hears of it, so the creator's next call finds it.
        if result.is_ok() {
            self.common.replicas.insert(Arc::clone(&self.replica));
        }
        self.work().reservation = None;
        if let Some(token) = self.work().creator.take() {
            let refused = |why| not_created(self.group(), why);
            self.common.proposals.answer([(token, result.map(|()| Bytes::new()).map_err(refused))]);
        }
    }
}

pub fn not_created(group: GroupId, why: NotCreated) -> CallError {
    match why {
        NotCreated::Exists => CallError::GroupExists { group },
        NotCreated::Removed => CallError::GroupRemoved { group },
        _ => CallError::InvalidArgument { reason: format!("cannot create group {}: {why}", group.0) },
    }
}

/// The replica of a group that a split has made. After a restart the node has it already. The engine then refuses it, but must see it,
/// because the parent makes no checkpoint until the child is safe.
fn child_of<M: BatchMachine>(
    common: &Arc<Common<M>>,
    parent: GroupId,
    child: GroupId,
    first: Option<(Arc<Configuration>, State<M>)>,
) -> Result<NewGroup<Adapter<M>>, Failure> {
    let reservation = Reservation::if_unknown(common, child);
    if reservation.is_some() {
        inherit(common, parent, child)?;
    }
    Adapter::make_group(common, child, reservation, first)
}

/// A child begins with the members of its parent, and so with their incarnations.
fn inherit<M>(common: &Common<M>, parent: GroupId, child: GroupId) -> Result<(), Failure> {
    Ok(common.incarnations.set(&*common.states.disk, child, common.incarnations.of(parent))?)
}

/// Empty replicas of those children of a state that this node has never had.
pub fn missing_children<M: BatchMachine>(
    common: &Arc<Common<M>>,
    parent: GroupId,
    children: &[GroupId],
) -> Result<Vec<NewGroup<Adapter<M>>>, Failure> {
    let missing = children.iter().filter_map(|child| Reservation::if_unknown(common, *child));
    let join = |reservation: Reservation<M>| {
        inherit(common, parent, reservation.group)?;
        Adapter::new_group(reservation, None)
    };
    missing.map(join).collect()
}

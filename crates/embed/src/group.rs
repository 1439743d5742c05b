//! The handle of a group, with its commands and reads. Other files add sessions, changes of members, watches and exports to it.

use std::fmt;
use std::sync::{Arc, OnceLock};

use bytes::{Buf, Bytes};
use kontiki_engine::Event;
use kontiki_raft::{Exclusion, GroupId, Index};

use crate::adapter::running::submit_at_once;
use crate::batch::BatchMachine;
use crate::conflict::Conflict;
use crate::context::NodeContext;
use crate::entry::{self, COMMAND_BYTES_MAX, Proposer, Request};
use crate::error::Error;
use crate::reads;
use crate::replica::{Members, Replica, Status};
use crate::task_queue::Task;
use crate::waiting::lock;

/// A handle to one replicated state machine. It is cheap to clone, and can be used by any number of tasks.
///
/// # Timeouts and cancellation
///
/// Every call returns within [`Settings::request_timeout`](crate::Settings::request_timeout), unless documented
/// otherwise. You can cancel a call by dropping its future, which leaks no memory, but a command that is already in
/// flight may still take effect. If this node is still creating the group, a call first waits for that to finish, for
/// up to the same timeout.
pub struct Group<M: BatchMachine> {
    pub(crate) context: Arc<NodeContext<M>>,
    id: GroupId,
    /// True if changes of the members are passed on to the leader.
    pub(crate) asks_leader: bool,
    /// Looked up at the first call for which the node has the group.
    replica: OnceLock<Arc<Replica<M>>>,
}

impl<M: BatchMachine> Clone for Group<M> {
    fn clone(&self) -> Group<M> {
        Group { context: Arc::clone(&self.context), replica: self.replica.clone(), ..*self }
    }
}

impl<M: BatchMachine> fmt::Debug for Group<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Group").field("id", &self.id).finish_non_exhaustive()
    }
}

impl<M: BatchMachine> Group<M> {
    pub(crate) fn new(context: Arc<NodeContext<M>>, id: GroupId) -> Group<M> {
        Group { context, id, asks_leader: false, replica: OnceLock::new() }
    }

    /// The group's ID.
    #[must_use]
    pub fn id(&self) -> GroupId {
        self.id
    }

    /// Executes a command on all members, and returns the result of [`StateMachine::apply`](crate::StateMachine::apply) on this one.
    ///
    /// You can call this on any member. A follower forwards the command to the leader. If there is no leader, the
    /// command waits until one is elected.
    ///
    /// # Errors
    /// After [`Error::Unknown`], the command may still take effect. After any other error, it has no effect. A
    /// [`Session`](crate::Session) resolves unknown outcomes automatically.
    pub async fn propose(&self, command: impl AsRef<[u8]>) -> Result<Bytes, Error> {
        self.execute(Request::Apply(command.as_ref())).await
    }

    /// Moves part of the state into a new group with the same members, and returns the new group.
    ///
    /// Every member calls [`StateMachine::split`](crate::StateMachine::split) with this argument, at the same position
    /// in the log. No data is sent over the network, and this group keeps serving requests. The new group gets a random
    /// ID of at least 2^63, so members do not need to coordinate IDs.
    ///
    /// # Errors
    /// [`Error::Rejected`] if the state machine rejects the split. After [`Error::Unknown`], the split may still take
    /// effect; read the state to find out whether it did.
    pub async fn split(&self, argument: impl AsRef<[u8]>) -> Result<Group<M>, Error> {
        let new = GroupId((self.context.common.entropy.draw() | 1 << 63).min(u64::MAX - 1));
        self.execute(Request::Split(new, argument.as_ref())).await?;
        Ok(self.sibling(new))
    }

    /// Returns a handle to another group on the same node, like [`Node::group`](crate::Node::group).
    #[must_use]
    pub fn sibling(&self, id: GroupId) -> Group<M> {
        Group::new(Arc::clone(&self.context), id)
    }

    async fn execute(&self, request: Request<'_>) -> Result<Bytes, Error> {
        self.until_created().await;
        self.admit(request)?;
        let propose = |token| self.post(token, request);
        self.context.call(request.bytes().len(), propose).await
    }

    /// Checks that this member can take a request now.
    pub(crate) fn admit(&self, request: Request<'_>) -> Result<(), Error> {
        let (context, replica, bytes) = (&*self.context, self.member_replica()?, request.bytes().len());
        if bytes > COMMAND_BYTES_MAX {
            let reason = format!("the command is too large: {bytes} bytes, and the limit is {COMMAND_BYTES_MAX}");
            return Err(Error::Rejected { reason });
        }
        // Such a caller would give up before its result, and send the next command. So the log would grow without end.
        let Status { applied, committed, .. } = replica.status();
        let is_late = || {
            lock(&replica.task_queue).delay(applied, committed, context.clock.now()) > context.settings.request_timeout
        };
        if committed > applied && is_late() { Err(Error::Overloaded) } else { Ok(()) }
    }

    pub(crate) fn post(&self, token: u64, request: Request<'_>) -> Result<(), Error> {
        let payload = entry::encode(Proposer { member: self.context.common.member, token }, request);
        self.context.post(Event::Propose { group: self.id, payload })
    }

    /// Performs a linearizable read of the state machine, and returns the result of `read`. The state contains
    /// everything that any member acknowledged before this call.
    ///
    /// You can call this on any member. `read` runs against the local replica, on one of the node's threads. It blocks
    /// the group's commands and other reads, so use [`Group::read_apart`] for long-running reads.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if no quorum confirms in time that the state is current, or if this member is too far
    /// behind to apply the confirmed commands in time. [`Error::Rejected`] if `read` panics.
    pub async fn read<T: Send + 'static>(&self, read: impl FnOnce(&M) -> T + Send + 'static) -> Result<T, Error> {
        self.until_created().await;
        let (context, replica) = (&*self.context, self.readable_replica()?);
        let deadline = context.deadline();
        let mut asked = replica.reads.add(read)?;
        context.post(Event::Read(self.id))?;
        self.read_result(context.until(deadline, asked.result()).await)
    }

    /// Performs a long-running read that blocks neither commands nor other reads. `view` runs like the function passed
    /// to [`Group::read`], and returns a view that later commands do not change: an `Arc`, a persistent collection, or
    /// a database read transaction. `read` then receives that view on a separate thread, without a timeout.
    ///
    /// # Errors
    /// Same as [`Group::read`].
    pub async fn read_apart<V: Send + 'static, T: Send + 'static>(
        &self,
        view: impl FnOnce(&M) -> V + Send + 'static,
        read: impl FnOnce(V) -> T + Send + 'static,
    ) -> Result<T, Error> {
        let view = self.read(view).await?;
        self.context.on_worker(move || reads::guarded(|| read(view))).await?
    }

    /// Reads the local replica without contacting other members. This works without a quorum, but the data **may be
    /// stale**: arbitrarily so if this member is partitioned. After a restart or a repair, the data may even be older
    /// than what an earlier read returned.
    ///
    /// # Errors
    /// [`Error::Unavailable`] while the replica is being repaired.
    pub async fn read_local<T: Send + 'static>(&self, read: impl FnOnce(&M) -> T + Send + 'static) -> Result<T, Error> {
        self.until_created().await;
        let (context, replica) = (&*self.context, self.readable_replica()?);
        if context.has_stopped() {
            return Err(Error::Stopped);
        }
        if replica.status().repairing {
            return Err(Error::Unavailable);
        }
        let (reads, result) = reads::alone(read);
        submit_at_once(&context.common, replica, Task::Read(reads));
        self.read_result(context.until(context.deadline(), result).await.map(Result::ok))
    }

    fn readable_replica(&self) -> Result<&Arc<Replica<M>>, Error> {
        let replica = self.member_replica()?;
        if lock(&replica.task_queue).has_too_many_reads() { Err(Error::Overloaded) } else { Ok(replica) }
    }

    /// The outer `None` means that time is up, and the inner one that the read was dropped.
    fn read_result<T>(&self, result: Option<Option<Result<T, Error>>>) -> Result<T, Error> {
        match result {
            Some(Some(result)) => result,
            Some(None) => self.member_replica().and(Err(Error::Stopped)),
            None => self.member_replica().and(Err(Error::Unavailable)),
        }
    }

    /// Returns this member's view of the group. No other member is contacted, so the result may be stale.
    ///
    /// # Errors
    /// If this node does not have the group.
    pub fn status(&self) -> Result<Status, Error> {
        self.replica().map(|replica| replica.status())
    }

    /// Returns the members that have diverged from this member (split brain), if there are any.
    ///
    /// # Errors
    /// If this node does not have the group.
    pub fn conflict(&self) -> Result<Option<Conflict>, Error> {
        self.replica().map(|replica| replica.conflict())
    }

    /// Returns the group's membership as known to this member. No other member is contacted, so the result may be
    /// stale.
    ///
    /// # Errors
    /// If this node does not have the group.
    pub fn members(&self) -> Result<Members, Error> {
        self.replica().map(|replica| replica.members())
    }

    /// Writes a checkpoint on this member now, so that its next startup is faster. Returns the index of the last entry
    /// in the checkpoint. A durable state machine only makes its own state durable.
    ///
    /// # Errors
    /// [`Error::Rejected`] if the disk is full. After [`Error::Unknown`] the checkpoint is still being written.
    pub async fn checkpoint(&self) -> Result<Index, Error> {
        self.until_created().await;
        let (context, replica) = (&*self.context, self.member_replica()?);
        let ask = |token| {
            replica.ask_for_checkpoint(token);
            context.post(Event::Read(self.id))
        };
        context.call(0, ask).await.map(|mut index| Index(index.get_u64_le()))
    }

    /// Waits while this node creates the group. The state of a parent shows a split before the new group is on the disk.
    pub(crate) async fn until_created(&self) {
        if self.replica().is_err() && !self.context.has_stopped() {
            // In a box, because every call would otherwise carry this rare future.
            let released = self.context.common.replicas.until_released(self.id);
            Box::pin(self.context.until(self.context.deadline(), released)).await;
        }
    }

    pub(crate) fn replica(&self) -> Result<&Arc<Replica<M>>, Error> {
        let look_up = || self.context.common.replicas.get(self.id).map(|replica| self.replica.get_or_init(|| replica));
        let replica = self.replica.get().or_else(look_up).filter(|replica| !replica.is_closed());
        replica.ok_or(Error::UnknownGroup { group: self.id })
    }

    /// The group, if this node is a member of it that works.
    pub(crate) fn member_replica(&self) -> Result<&Arc<Replica<M>>, Error> {
        let replica = self.replica()?;
        let status = replica.status();
        if let Some(conflict) = status.in_conflict.then(|| replica.conflict()).flatten().filter(|found| found.isolated)
        {
            return Err(Error::OtherHistory(Box::new(conflict)));
        }
        if status.excluded {
            let mut reason = format!("{} is no longer a member of this group", self.context.common.member);
            if let Some(Exclusion::Stranger { .. }) = replica.exclusion() {
                reason += ": the group has recorded a different data directory (incarnation) for this member. Check \
                           Builder::data_dir; if the original data is lost, replace the member";
            }
            return Err(Error::Rejected { reason });
        }
        match status.failed.then(|| replica.failure()).flatten() {
            Some(_) if self.context.has_stopped() => Err(Error::Stopped),
            Some(reason) => Err(Error::Failed { reason }),
            None => Ok(replica),
        }
    }
}

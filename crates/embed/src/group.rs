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

/// A handle of one replicated state machine. It is cheap to clone, and can be used by any number of tasks.
///
/// # Calls and their end
///
/// Every call ends within [`Settings::request_timeout`](crate::Settings::request_timeout), unless it says otherwise. It can be cancelled by
/// dropping its future, which leaves nothing behind in memory; but a command that is already on its way may still take
/// effect. If this node is still creating the group, a call first waits for that, for at most the same time.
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

    /// The number of the group.
    #[must_use]
    pub fn id(&self) -> GroupId {
        self.id
    }

    /// Executes a command on all members, and returns the result of [`StateMachine::apply`](crate::StateMachine::apply) on this one.
    ///
    /// Every member can be asked. If it does not lead, it sends the command to the leader. If there is no leader, the
    /// command waits for the next one.
    ///
    /// # Errors
    /// After [`Error::Unknown`], the command may still take effect. After all others it does not. A
    /// [`Session`](crate::Session) finds out by itself.
    pub async fn propose(&self, command: impl AsRef<[u8]>) -> Result<Bytes, Error> {
        self.execute(Request::Apply(command.as_ref())).await
    }

    /// Moves a part of the state into a new group with the same members, and returns that group.
    ///
    /// Every member calls [`StateMachine::split`](crate::StateMachine::split) with this argument, at the same place among the commands. No data goes
    /// over the network, and this group continues to serve. The number of the new group is drawn at random from 2^63
    /// upwards, so that members need not agree on who may use which.
    ///
    /// # Errors
    /// [`Error::Rejected`] if the state machine refuses. After [`Error::Unknown`], the split may still take effect; only
    /// the state shows whether it has.
    pub async fn split(&self, argument: impl AsRef<[u8]>) -> Result<Group<M>, Error> {
        let new = GroupId((self.context.common.entropy.draw() | 1 << 63).min(u64::MAX - 1));
        self.execute(Request::Split(new, argument.as_ref())).await?;
        Ok(self.sibling(new))
    }

    /// A handle of another group of the same node, as from [`Node::group`](crate::Node::group).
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

    /// Reads the state machine, and returns what `read` returns. The state contains everything that any member had
    /// acknowledged before this call (the read is linearizable).
    ///
    /// Every member can be asked. `read` runs on this one, with its copy of the state, on a thread of the node. Commands and other
    /// reads of the group wait meanwhile; for a long read there is [`Group::read_apart`].
    ///
    /// # Errors
    /// [`Error::Unavailable`] if no majority confirms in time that the state is current, or if this member is so far behind
    /// that it cannot apply the confirmed commands in time. [`Error::Rejected`] if `read` panics.
    pub async fn read<T: Send + 'static>(&self, read: impl FnOnce(&M) -> T + Send + 'static) -> Result<T, Error> {
        self.until_created().await;
        let (context, replica) = (&*self.context, self.readable_replica()?);
        let deadline = context.deadline();
        let mut asked = replica.reads.add(read)?;
        context.post(Event::Read(self.id))?;
        self.read_result(context.until(deadline, asked.result()).await)
    }

    /// A long read, for which neither commands nor other reads wait. `view` runs like the function of [`Group::read`], and takes
    /// something that later commands do not change: an `Arc`, a persistent collection, or a read transaction of a database. `read`
    /// then gets that on a thread of its own, without a time limit.
    ///
    /// # Errors
    /// As [`Group::read`].
    pub async fn read_apart<V: Send + 'static, T: Send + 'static>(
        &self,
        view: impl FnOnce(&M) -> V + Send + 'static,
        read: impl FnOnce(V) -> T + Send + 'static,
    ) -> Result<T, Error> {
        let view = self.read(view).await?;
        self.context.on_worker(move || reads::guarded(|| read(view))).await?
    }

    /// Reads this member's copy as it is, and asks nobody. So it also works without a majority, but **may be old**: by any time if
    /// this member is cut off, and after a restart or a repair even older than what an earlier read has seen.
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

    /// What this member knows about the group. This asks nobody, so it may be old.
    ///
    /// # Errors
    /// If this node does not have the group.
    pub fn status(&self) -> Result<Status, Error> {
        self.replica().map(|replica| replica.status())
    }

    /// The members that belong to another history than this one, if there are any.
    ///
    /// # Errors
    /// If this node does not have the group.
    pub fn conflict(&self) -> Result<Option<Conflict>, Error> {
        self.replica().map(|replica| replica.conflict())
    }

    /// The members of the group, as far as this member knows. This asks nobody, so it may be old.
    ///
    /// # Errors
    /// If this node does not have the group.
    pub fn members(&self) -> Result<Members, Error> {
        self.replica().map(|replica| replica.members())
    }

    /// Makes a checkpoint on this member now, so that its next start has less to do. Returns the last entry that it contains. A
    /// durable state machine only makes itself durable.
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

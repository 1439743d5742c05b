//! The calls to a group, which the typed API and the byte-level API share. Their handles document each call.

mod export;
mod membership;
pub mod report;
mod sessions;

use std::fmt;
use std::sync::{Arc, OnceLock};

use bytes::{Buf, Bytes};
use kontiki_engine::Event;
use kontiki_raft::{Exclusion, GroupId, Index};

use crate::adapter::running::submit_at_once;
use crate::batch::BatchMachine;
use crate::call_error::CallError;
use crate::conflict::Conflict;
use crate::context::NodeContext;
use crate::entry::{self, COMMAND_BYTES_MAX, Proposer, Request};
use crate::reads;
use crate::replica::{Members, Replica, Status};
use crate::task_queue::Task;
use crate::waiting::lock;

/// Makes calls to one group of a node.
pub struct Caller<M: BatchMachine> {
    pub context: Arc<NodeContext<M>>,
    id: GroupId,
    /// True if changes of the members are passed on to the leader.
    pub asks_leader: bool,
    /// Looked up at the first call for which the node has the group.
    replica: OnceLock<Arc<Replica<M>>>,
}

impl<M: BatchMachine> Clone for Caller<M> {
    fn clone(&self) -> Caller<M> {
        Caller { context: Arc::clone(&self.context), replica: self.replica.clone(), ..*self }
    }
}

impl<M: BatchMachine> fmt::Debug for Caller<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Group").field("id", &self.id).finish_non_exhaustive()
    }
}

impl<M: BatchMachine> Caller<M> {
    pub fn new(context: Arc<NodeContext<M>>, id: GroupId) -> Caller<M> {
        Caller { context, id, asks_leader: false, replica: OnceLock::new() }
    }

    pub fn id(&self) -> GroupId {
        self.id
    }

    pub async fn propose(&self, command: impl AsRef<[u8]>) -> Result<Bytes, CallError> {
        self.execute(Request::Apply(command.as_ref())).await
    }

    pub async fn split(&self, argument: impl AsRef<[u8]>) -> Result<Caller<M>, CallError> {
        let new = GroupId((self.context.common.entropy.draw() | 1 << 63).min(u64::MAX - 1));
        self.execute(Request::Split(new, argument.as_ref())).await?;
        Ok(self.sibling(new))
    }

    pub fn sibling(&self, id: GroupId) -> Caller<M> {
        Caller::new(Arc::clone(&self.context), id)
    }

    async fn execute(&self, request: Request<'_>) -> Result<Bytes, CallError> {
        self.until_created().await;
        self.admit(request)?;
        let propose = |token| self.post(token, request);
        self.context.call(request.bytes().len(), propose).await
    }

    /// Checks that this member can take a request now.
    pub fn admit(&self, request: Request<'_>) -> Result<(), CallError> {
        let (context, replica, bytes) = (&*self.context, self.member_replica()?, request.bytes().len());
        if bytes > COMMAND_BYTES_MAX {
            return Err(CallError::TooLarge { bytes, limit: COMMAND_BYTES_MAX });
        }
        // Such a caller would give up before its result, and send the next command. So the log would grow without end.
        let Status { applied, committed, .. } = replica.status();
        let is_late = || {
            lock(&replica.task_queue).delay(applied, committed, context.clock.now()) > context.settings.request_timeout
        };
        if committed > applied && is_late() { Err(CallError::Overloaded) } else { Ok(()) }
    }

    pub fn post(&self, token: u64, request: Request<'_>) -> Result<(), CallError> {
        let payload = entry::encode(Proposer { member: self.context.common.member, token }, request);
        self.context.post(Event::Propose { group: self.id, payload })
    }

    pub async fn read<T: Send + 'static>(&self, read: impl FnOnce(&M) -> T + Send + 'static) -> Result<T, CallError> {
        self.until_created().await;
        let (context, replica) = (&*self.context, self.readable_replica()?);
        let deadline = context.deadline();
        let mut asked = replica.reads.add(read)?;
        context.post(Event::Read(self.id))?;
        self.read_result(context.until(deadline, asked.result()).await)
    }

    pub async fn read_apart<V: Send + 'static, T: Send + 'static>(
        &self,
        view: impl FnOnce(&M) -> V + Send + 'static,
        read: impl FnOnce(V) -> T + Send + 'static,
    ) -> Result<T, CallError> {
        let view = self.read(view).await?;
        self.context.on_worker(move || reads::guarded(|| read(view))).await?
    }

    pub async fn read_local<T: Send + 'static>(
        &self,
        read: impl FnOnce(&M) -> T + Send + 'static,
    ) -> Result<T, CallError> {
        self.until_created().await;
        let (context, replica) = (&*self.context, self.readable_replica()?);
        if context.has_stopped() {
            return Err(CallError::Stopped);
        }
        if replica.status().repairing {
            return Err(CallError::Unavailable);
        }
        let (reads, result) = reads::alone(read);
        submit_at_once(&context.common, replica, Task::Read(reads));
        self.read_result(context.until(context.deadline(), result).await.map(Result::ok))
    }

    fn readable_replica(&self) -> Result<&Arc<Replica<M>>, CallError> {
        let replica = self.member_replica()?;
        if lock(&replica.task_queue).has_too_many_reads() { Err(CallError::Overloaded) } else { Ok(replica) }
    }

    /// The outer `None` means that time is up, and the inner one that the read was dropped.
    fn read_result<T>(&self, result: Option<Option<Result<T, CallError>>>) -> Result<T, CallError> {
        match result {
            Some(Some(result)) => result,
            Some(None) => self.member_replica().and(Err(CallError::Stopped)),
            None => self.member_replica().and(Err(CallError::Unavailable)),
        }
    }

    pub fn status(&self) -> Result<Status, CallError> {
        self.replica().map(|replica| replica.status())
    }

    pub fn conflict(&self) -> Result<Option<Conflict>, CallError> {
        self.replica().map(|replica| replica.conflict())
    }

    pub fn members(&self) -> Result<Members, CallError> {
        self.replica().map(|replica| replica.members())
    }

    pub async fn checkpoint(&self) -> Result<Index, CallError> {
        self.until_created().await;
        let (context, replica) = (&*self.context, self.member_replica()?);
        let ask = |token| {
            replica.ask_for_checkpoint(token);
            context.post(Event::Read(self.id))
        };
        context.call(0, ask).await.map(|mut index| Index(index.get_u64_le()))
    }

    /// Waits while this node creates the group. The state of a parent shows a split before the new group is on the disk.
    pub async fn until_created(&self) {
        if self.replica().is_err() && !self.context.has_stopped() {
            // In a box, because every call would otherwise carry this rare future.
            let released = self.context.common.replicas.until_released(self.id);
            Box::pin(self.context.until(self.context.deadline(), released)).await;
        }
    }

    pub fn replica(&self) -> Result<&Arc<Replica<M>>, CallError> {
        let look_up = || self.context.common.replicas.get(self.id).map(|replica| self.replica.get_or_init(|| replica));
        let replica = self.replica.get().or_else(look_up).filter(|replica| !replica.is_closed());
        replica.ok_or(CallError::UnknownGroup { group: self.id })
    }

    /// The group, if this node is a member of it that works.
    pub fn member_replica(&self) -> Result<&Arc<Replica<M>>, CallError> {
        let replica = self.replica()?;
        let status = replica.status();
        if let Some(conflict) = status.in_conflict.then(|| replica.conflict()).flatten().filter(|found| found.isolated)
        {
            return Err(CallError::SplitBrain(Box::new(conflict)));
        }
        if status.excluded {
            let member = self.context.common.member;
            return Err(match replica.exclusion() {
                Some(Exclusion::Stranger { .. }) => CallError::WrongIncarnation { member },
                _ => CallError::NotMember { member },
            });
        }
        match status.failed.then(|| replica.failure().zip(replica.cause())).flatten() {
            Some(_) if self.context.has_stopped() => Err(CallError::Stopped),
            Some((reason, source)) => Err(CallError::Failed { reason, source }),
            None => Ok(replica),
        }
    }
}

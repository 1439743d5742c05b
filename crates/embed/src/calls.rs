//! The calls to a group, which the typed API and the byte-level API share. Their handles document each call.

mod export;
mod membership;
#[cfg(feature = "serde")]
mod progress;
mod reading;
pub mod report;
pub mod sessions;

use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::{Buf, Bytes};
use kontiki_engine::Event;
use kontiki_raft::{Exclusion, GroupId, Index};

use crate::adapter::running::is_running;
use crate::batch::BatchMachine;
use crate::call_error::CallError;
use crate::conflict::Conflict;
use crate::context::NodeContext;
use crate::entry::{self, COMMAND_BYTES_MAX, Proposer, Request};
use crate::replica::{Members, Replica, Status};

/// Longer timeouts would overflow the clocks.
pub const TIMEOUT_MAX: Duration = Duration::from_secs(365 * 24 * 3_600);

/// Makes calls to one group of a node.
pub struct Caller<M: BatchMachine> {
    pub context: Arc<NodeContext<M>>,
    id: GroupId,
    /// True if changes of the members are passed on to the leader.
    pub asks_leader: bool,
    timeout: Duration,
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
        Caller { timeout: context.settings.request_timeout, context, id, asks_leader: false, replica: OnceLock::new() }
    }

    pub fn with_timeout(&self, timeout: Duration) -> Caller<M> {
        Caller { timeout: timeout.min(TIMEOUT_MAX), ..self.clone() }
    }

    /// When a call that begins now must end.
    pub fn deadline(&self) -> Duration {
        self.context.clock.now() + self.timeout
    }

    pub fn id(&self) -> GroupId {
        self.id
    }

    pub async fn propose(&self, command: impl AsRef<[u8]>) -> Result<Bytes, CallError> {
        self.execute(self.deadline(), Request::Apply(command.as_ref())).await
    }

    pub async fn split(&self, argument: impl AsRef<[u8]>) -> Result<Caller<M>, CallError> {
        let new = GroupId((self.context.common.entropy.draw() | 1 << 63).min(u64::MAX - 1));
        self.execute(self.deadline(), Request::Split(new, argument.as_ref())).await?;
        Ok(self.sibling(new))
    }

    pub fn sibling(&self, id: GroupId) -> Caller<M> {
        Caller { timeout: self.timeout, ..Caller::new(Arc::clone(&self.context), id) }
    }

    pub async fn execute(&self, deadline: Duration, request: Request<'_>) -> Result<Bytes, CallError> {
        self.until_created().await;
        self.admit(request)?;
        let propose = |token| self.post(token, request);
        self.context.call(deadline, request.bytes().len(), propose).await
    }

    /// Checks that this member can take a request now.
    pub fn admit(&self, request: Request<'_>) -> Result<(), CallError> {
        let (context, replica, bytes) = (&*self.context, self.awaitable_replica()?, request.bytes().len());
        if bytes > COMMAND_BYTES_MAX {
            return Err(CallError::TooLarge { bytes, limit: COMMAND_BYTES_MAX });
        }
        // Such a caller would give up before its result, and send the next command. So the log would grow without end.
        let Status { applied, committed, .. } = replica.status();
        let is_late = || {
            replica.task_queue.lock().delay(applied, committed, context.clock.now()) > context.settings.request_timeout
        };
        if committed > applied && is_late() { Err(CallError::Overloaded) } else { Ok(()) }
    }

    pub fn post(&self, token: u64, request: Request<'_>) -> Result<(), CallError> {
        let payload = entry::encode(Proposer { member: self.context.common.member, token }, request);
        self.context.post(Event::Propose { group: self.id, payload })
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
        let (context, replica) = (&*self.context, self.awaitable_replica()?);
        let ask = |token| {
            replica.ask_for_checkpoint(token);
            context.post(Event::Read(self.id))
        };
        let mut index = context.call(self.deadline(), 0, ask).await.map_err(CallError::idempotent)?;
        Ok(Index(index.get_u64_le()))
    }

    pub async fn dismiss_divergence(&self) -> Result<(), CallError> {
        let replica = Arc::clone(self.replica()?);
        let common = Arc::clone(&self.context.common);
        let dismiss = move || {
            common.divergences.remove(replica.id);
            common.publish_divergence(&replica);
        };
        self.context.until(self.deadline(), self.context.on_worker(dismiss)).await.unwrap_or(Err(CallError::Unresolved))
    }

    /// Waits while this node creates the group. The state of a parent shows a split before the new group is on the disk.
    pub async fn until_created(&self) {
        if self.replica().is_err() && !self.context.has_stopped() {
            // In a box, because every call would otherwise carry this rare future.
            let released = self.context.common.replicas.until_released(self.id);
            Box::pin(self.context.until(self.deadline(), released)).await;
        }
    }

    pub fn replica(&self) -> Result<&Arc<Replica<M>>, CallError> {
        let look_up = || self.context.common.replicas.get(self.id).map(|replica| self.replica.get_or_init(|| replica));
        let replica = self.replica.get().or_else(look_up).filter(|replica| !replica.is_closed());
        replica.ok_or(CallError::UnknownGroup { group: self.id })
    }

    /// The group, for a call that waits for its state machine.
    pub fn awaitable_replica(&self) -> Result<&Arc<Replica<M>>, CallError> {
        let replica = self.member_replica()?;
        if is_running(replica) { Err(CallError::Reentrant) } else { Ok(replica) }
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

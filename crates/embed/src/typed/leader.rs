//! Work that only the leader does, fenced by its term.

use std::fmt;
use std::time::Duration;

use bytes::Buf;
use kontiki_raft::{Index, Term};

use crate::call_error::CallError;
use crate::calls::TIMEOUT_MAX;
use crate::entry::{Condition, Request};
use crate::replica::Status;
use crate::time::Timestamp;
use crate::typed::group::{Group, timed};
use crate::typed::machine::StateMachine;
use crate::typed::reply::{ProposeResult, decode_result, encode_command};
use crate::typed::subscription::Subscription;

/// This member's leadership of a group in one term. [`Group::run_as_leader`] passes it to your task.
///
/// A member can be deposed without knowing it yet, so for a moment two tasks may run. Commands proposed through this
/// handle are safe nevertheless. To protect other systems, send them the [fencing token](Leader::fencing_token).
pub struct Leader<M> {
    group: Group<M>,
    term: Term,
    token: u64,
}

impl<M> Clone for Leader<M> {
    fn clone(&self) -> Leader<M> {
        Leader { group: self.group.clone(), ..*self }
    }
}

impl<M> fmt::Debug for Leader<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Leader").field("group", &self.group).field("term", &self.term).finish_non_exhaustive()
    }
}

impl<M: StateMachine> Leader<M> {
    /// The term of this leadership.
    #[must_use]
    pub fn term(&self) -> Term {
        self.term
    }

    /// A [fencing token](super::Context::fencing_token) that is greater than that of every earlier leader. Unlike the
    /// term, it keeps growing after an import.
    #[must_use]
    pub fn fencing_token(&self) -> u64 {
        self.token
    }

    /// Like [`Group::propose`], but valid only in this term: the command is executed before all commands of later
    /// leaders, or not at all.
    ///
    /// # Errors
    /// Same as `Group::propose`, plus [`CallError::Deposed`] if the leadership has ended.
    pub async fn propose(&self, command: M::Command) -> ProposeResult<M> {
        let caller = &self.group.caller;
        // This only saves an entry. The replicas decide when they apply the command.
        if !self.is_current(&caller.status()?) {
            return Err(CallError::Deposed { term: self.term }.into());
        }
        let deadline = caller.deadline();
        let encoded = encode_command::<M>(&command)?;
        self.group.check_support(&command, deadline).await?;
        decode_result::<M>(&caller.execute(deadline, timed(Condition::InTerm(self.term), &encoded)).await?)
    }

    /// Same as [`Group::read`].
    ///
    /// # Errors
    /// Same as `Group::read`.
    pub async fn read<T: Send + 'static>(&self, read: impl FnOnce(&M) -> T + Send + 'static) -> Result<T, CallError> {
        self.group.read(read).await
    }

    /// Same as [`Group::wait_for`].
    ///
    /// # Errors
    /// Same as `Group::wait_for`.
    pub async fn wait_for<T: Send + 'static>(
        &self,
        check: impl Fn(&M) -> Option<T> + Send + Sync + 'static,
    ) -> Result<T, CallError> {
        self.group.wait_for(check).await
    }

    /// Same as [`Group::subscribe`].
    #[must_use]
    pub fn subscribe(&self, after: Index) -> Subscription<M> {
        self.group.subscribe(after)
    }

    /// Waits on the node's clock, so that a periodic task also works in the simulator.
    pub async fn sleep(&self, time: Duration) {
        self.group.caller.context.pause(time.min(TIMEOUT_MAX)).await;
    }

    /// Waits until this member learns that the leadership has ended, or stops serving the group.
    pub async fn deposed(&self) {
        _ = self.group.caller.until_status(|status| !self.is_current(status)).await;
    }

    fn is_current(&self, status: &Status) -> bool {
        status.leads && status.term == self.term
    }
}

/// # Leadership
impl<M: StateMachine> Group<M> {
    /// Waits, without a timeout, until this member is the leader and has applied all commands of earlier leaders. Most
    /// applications use [`Group::run_as_leader`] instead.
    ///
    /// # Errors
    /// If the node stops, or this member can no longer serve the group.
    pub async fn leadership(&self) -> Result<Leader<M>, CallError> {
        let caller = &self.caller;
        loop {
            let term = caller.until_status(|status| status.leads).await?.term;
            // An entry of this term is a barrier behind all earlier ones, and has a new fencing token.
            let barrier = tokio::select! {
                biased;
                _ = caller.until_status(|status| status.term != term) => continue,
                answer = caller.execute(caller.context.deadline(), Request::Tick(Timestamp::default())) => answer,
            };
            match barrier {
                Ok(mut answer) => {
                    let appended_in = Term(answer.get_u64_le());
                    if appended_in == term {
                        return Ok(Leader { group: self.clone(), term, token: answer.get_u64_le() });
                    }
                }
                Err(error) => caller.pause_if_retryable(error.idempotent()).await?,
            }
        }
    }
}

//! The typed handle of a group, with its commands and reads. Other files add sessions, leader tasks, subscriptions and
//! operations to it.

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use kontiki_raft::{GroupId, Index};

use crate::call_error::CallError;
use crate::calls::Caller;
use crate::entry::{Condition, Request};
use crate::state::State;
use crate::time::Timestamp;
use crate::typed::erased::Erased;
use crate::typed::machine::StateMachine;
use crate::typed::reply::{ProposeResult, Reply, decode_result, encode_command};

/// A handle to one replicated state machine. It is cheap to clone, and every call works on any member.
///
/// # Timeouts and cancellation
///
/// A call fails after the handle's [timeout](Group::with_timeout), unless it is documented to have none. You can also
/// cancel any call by dropping its future. A command that was already sent may then still take effect, so use a
/// [`Session`](super::Session) if you intend to retry it.
pub struct Group<M> {
    pub(super) caller: Caller<Erased>,
    machine: PhantomData<fn() -> M>,
}

impl<M> Clone for Group<M> {
    fn clone(&self) -> Group<M> {
        Group { caller: self.caller.clone(), machine: PhantomData }
    }
}

impl<M> fmt::Debug for Group<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.caller.fmt(f)
    }
}

impl<M: StateMachine> Group<M> {
    pub(super) fn new(mut caller: Caller<Erased>) -> Group<M> {
        caller.asks_leader = true;
        Group { caller, machine: PhantomData }
    }

    /// The group's ID.
    #[must_use]
    pub fn id(&self) -> GroupId {
        self.caller.id()
    }

    /// Returns a handle to another group on the same node.
    #[must_use]
    pub fn sibling(&self, id: GroupId) -> Group<M> {
        Group::new(self.caller.sibling(id))
    }

    /// Returns a handle whose calls and sessions use this timeout instead of
    /// [`Settings::request_timeout`](crate::Settings::request_timeout).
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Group<M> {
        Group::new(self.caller.with_timeout(timeout))
    }

    /// Executes a command on all members. Returns once a majority has persisted it and this member has applied it.
    ///
    /// Only the state machine's own commands are accepted:
    ///
    /// ```compile_fail,E0308
    /// # use kontiki_embed::typed::{Group, StateMachine};
    /// # #[derive(serde::Serialize, serde::Deserialize)] enum Order { Deposit(u64) }
    /// # #[derive(serde::Serialize, serde::Deserialize)] enum Door { Unlock(u32) }
    /// async fn mistake(bank: Group<impl StateMachine<Command = Order>>) {
    ///     let _ = bank.propose(Door::Unlock(500)).await;
    /// }
    /// ```
    ///
    /// # Errors
    /// The state machine's rejection, or a [`CallError`]. After [`CallError::Unknown`], the command may still take
    /// effect, so that error is not retryable. A [`Session`](super::Session) makes timeouts retryable.
    pub async fn propose(&self, command: M::Command) -> ProposeResult<M> {
        let deadline = self.caller.deadline();
        let encoded = encode_command::<M>(&command)?;
        self.check_support(&command, deadline).await?;
        // While there is no leader, wait with a read. If that times out, the command has certainly had no effect.
        if self.caller.status().is_ok_and(|status| status.leader.is_none()) {
            Box::pin(self.caller.read_state(deadline, |_| ())).await?;
        }
        decode_result::<M>(&self.caller.execute(deadline, timed(Condition::Always, &encoded)).await?)
    }

    /// Performs a linearizable read: the state contains every command that any member acknowledged before this call.
    ///
    /// `read` runs on one of the node's threads, and blocks the group on this member until it returns.
    ///
    /// # Errors
    /// [`CallError::Unavailable`] if no quorum confirms in time that the state is current.
    pub async fn read<T: Send + 'static>(&self, read: impl FnOnce(&M) -> T + Send + 'static) -> Result<T, CallError> {
        self.caller.read_state(self.caller.deadline(), |state| read(state.machine.get())).await
    }

    /// Like [`Group::read`], but also returns the index of the state, from which you can [subscribe](Group::subscribe)
    /// without missing or repeating a command.
    ///
    /// # Errors
    /// Same as `read`.
    pub async fn read_indexed<T: Send + 'static>(
        &self,
        read: impl FnOnce(&M) -> T + Send + 'static,
    ) -> Result<Reply<T>, CallError> {
        let deadline = self.caller.deadline();
        self.caller.until_created().await;
        let replica = Arc::clone(self.caller.replica()?);
        let read =
            move |state: &State<Erased>| Reply { output: read(state.machine.get()), index: replica.status().applied };
        self.caller.read_state(deadline, read).await
    }

    /// Performs a long linearizable read that does not block commands. `view` runs like the function of
    /// [`Group::read`], and returns something that later commands do not change, such as an `Arc` or a database's read
    /// transaction. `read` then gets that view on another thread, without a timeout.
    ///
    /// A durable state machine keeps its files until `read` returns. If this member needs a snapshot meanwhile, it waits.
    ///
    /// # Errors
    /// Same as [`Group::read`].
    pub async fn read_apart<V: Send + 'static, T: Send + 'static>(
        &self,
        view: impl FnOnce(&M) -> V + Send + 'static,
        read: impl FnOnce(V) -> T + Send + 'static,
    ) -> Result<T, CallError> {
        self.caller.read_state_apart(|state| view(state.machine.get()), read).await
    }

    /// Reads the local replica without contacting other members. The data **may be arbitrarily stale**.
    ///
    /// # Errors
    /// [`CallError::Unavailable`] while the replica is being repaired.
    pub async fn read_local<T: Send + 'static>(
        &self,
        read: impl FnOnce(&M) -> T + Send + 'static,
    ) -> Result<T, CallError> {
        self.caller.read_local_state(self.caller.deadline(), |state| read(state.machine.get())).await
    }

    /// Reads the local replica once it has applied the entry at `index`. With the [index](Reply::index) of its last
    /// command, a client reads its own writes on any member, without a message to the leader.
    ///
    /// # Errors
    /// [`CallError::Unavailable`] if this member does not reach the index in time.
    pub async fn read_after<T: Send + 'static>(
        &self,
        index: Index,
        read: impl FnOnce(&M) -> T + Send + 'static,
    ) -> Result<T, CallError> {
        self.caller.read_state_after(index, |state, _| read(state.machine.get())).await
    }

    /// Waits, without a timeout, until `check` returns `Some`. It runs first as a linearizable read, and then whenever
    /// this member has applied more entries. It can miss states that last only briefly; a
    /// [subscription](Group::subscribe) misses nothing.
    ///
    /// # Errors
    /// If the node stops, or this member can no longer serve the group.
    pub async fn wait_for<T: Send + 'static>(
        &self,
        check: impl Fn(&M) -> Option<T> + Send + Sync + 'static,
    ) -> Result<T, CallError> {
        let check = Arc::new(check);
        let mut seen: Option<Index> = None;
        loop {
            let check = Arc::clone(&check);
            let checked = match seen {
                None => self.read_indexed(move |machine| check(machine)).await,
                Some(seen) => {
                    self.caller.until_applied(seen.next()).await?;
                    let read = move |state: &State<Erased>, index| Reply { output: check(state.machine.get()), index };
                    self.caller.read_state_after(seen.next(), read).await
                }
            };
            match checked {
                Ok(Reply { output: Some(found), .. }) => return Ok(found),
                Ok(Reply { output: None, index }) => seen = Some(index),
                Err(error) => self.caller.pause_if_retryable(error).await?,
            }
        }
    }
}

/// The request for an encoded command. The leader fills in the time.
pub fn timed(condition: Condition, command: &[u8]) -> Request<'_> {
    Request::Timed { time: Timestamp::default(), condition, command }
}

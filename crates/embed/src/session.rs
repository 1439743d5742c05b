//! Commands that are executed exactly once, as a caller uses them. [`crate::sessions`] has the replicated side.

use std::fmt;

use bytes::Bytes;

use crate::batch::BatchMachine;
use crate::call_error::CallError;
use crate::calls::Caller;
use crate::error::Error;
use crate::sessions::SessionId;

/// Byte-level API; new code uses [`typed::Session`](crate::typed::Session).
///
/// Executes commands one at a time, each exactly once. Created by [`Group::open_session`](crate::Group::open_session).
///
/// A group keeps up to 16,384 sessions; opening another evicts the least recently used session. To run commands
/// concurrently, open a session for each task.
pub struct Session<M: BatchMachine> {
    caller: Caller<M>,
    id: SessionId,
    serial: u64,
    /// The last command, if its call was cancelled.
    unanswered: Option<Vec<u8>>,
}

impl<M: BatchMachine> fmt::Debug for Session<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Session").field("id", &self.id).field("serial", &self.serial).finish_non_exhaustive()
    }
}

impl<M: BatchMachine> Session<M> {
    pub(crate) fn new(caller: Caller<M>, id: SessionId) -> Session<M> {
        Session { caller, id, serial: 0, unanswered: None }
    }

    /// Returns the session's ID, for a client in another process that assigns its own serial numbers: see
    /// [`Group::propose_once`](crate::Group::propose_once).
    #[must_use]
    pub fn id(&self) -> SessionId {
        self.id
    }

    /// Like [`Group::propose`](crate::Group::propose), but retries the command until its result is known, across leader changes and without a
    /// timeout. If you drop the future, the command may still take effect, but not after the session's next command.
    /// If that next command has the same bytes, it counts as a retry, and the two are executed only once.
    ///
    /// # Errors
    /// [`Error::Unknown`] only if this node or its replica stops during the call.
    pub async fn propose(&mut self, command: impl AsRef<[u8]>) -> Result<Bytes, Error> {
        let is_retry = self.unanswered.as_deref() == Some(command.as_ref());
        if !is_retry {
            self.serial += 1;
            self.unanswered = Some(command.as_ref().to_vec());
        }
        let context = &*self.caller.context;
        let mut may_take_effect = is_retry;
        let result = loop {
            match self.caller.propose_once(self.id, self.serial, command.as_ref()).await {
                Err(CallError::Unresolved) => may_take_effect = true,
                Err(error) if may_take_effect && error.is_retryable() => {}
                Err(error) if may_take_effect && !error.may_have_taken_effect() => return Err(Error::Unknown),
                result => break result,
            }
            context.pause(context.settings.heartbeat_interval).await;
        };
        self.unanswered = None;
        Ok(result?)
    }

    /// Closes the session, so that it no longer counts toward the session limit.
    ///
    /// # Errors
    /// Same as [`Group::propose`](crate::Group::propose).
    pub async fn close(self) -> Result<(), Error> {
        Ok(self.caller.close_session(self.id).await?)
    }
}

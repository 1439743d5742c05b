//! Commands that are executed exactly once, as a caller uses them. [`crate::sessions`] has the replicated side.

use std::fmt;

use bytes::Bytes;

use crate::batch::BatchMachine;
use crate::calls::Caller;
use crate::error::Error;
use crate::sessions::SessionId;

/// Executes commands one at a time, each exactly once. Created by [`Group::open_session`](crate::Group::open_session).
///
/// A group keeps up to 16,384 sessions; opening another evicts the least recently used session. To run commands
/// concurrently, open a session for each task.
pub struct Session<M: BatchMachine> {
    caller: Caller<M>,
    id: SessionId,
    serial: u64,
}

impl<M: BatchMachine> fmt::Debug for Session<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Session").field("id", &self.id).field("serial", &self.serial).finish_non_exhaustive()
    }
}

impl<M: BatchMachine> Session<M> {
    pub(crate) fn new(caller: Caller<M>, id: SessionId) -> Session<M> {
        Session { caller, id, serial: 0 }
    }

    /// Returns the session's ID, for a client in another process that assigns its own serial numbers: see
    /// [`Group::propose_once`](crate::Group::propose_once).
    #[must_use]
    pub fn id(&self) -> SessionId {
        self.id
    }

    /// Like [`Group::propose`](crate::Group::propose), but retries the command until its result is known, across leader changes and without a
    /// timeout. If you drop the future, the command may still take effect, but not after the session's next command.
    ///
    /// # Errors
    /// [`Error::Unknown`] only if this node or its replica stops during the call.
    pub async fn propose(&mut self, command: impl AsRef<[u8]>) -> Result<Bytes, Error> {
        self.serial += 1;
        let (context, mut may_take_effect) = (&*self.caller.context, false);
        loop {
            match self.caller.propose_once(self.id, self.serial, command.as_ref()).await.map_err(Error::from) {
                Err(Error::Unknown) => may_take_effect = true,
                Err(Error::Overloaded | Error::Rejected { .. })
                    if may_take_effect && self.caller.member_replica().is_ok() => {}
                Err(error @ (Error::SessionExpired | Error::ResultLost)) => return Err(error),
                Err(_) if may_take_effect => return Err(Error::Unknown),
                result => return result,
            }
            context.pause(context.settings.heartbeat_interval).await;
        }
    }

    /// Closes the session, so that it no longer counts toward the session limit.
    ///
    /// # Errors
    /// Same as [`Group::propose`](crate::Group::propose).
    pub async fn close(self) -> Result<(), Error> {
        Ok(self.caller.close_session(self.id).await?)
    }
}

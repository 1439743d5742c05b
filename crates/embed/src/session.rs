//! Commands that are executed exactly once, as a caller uses them. [`crate::sessions`] has the replicated side.

use std::fmt;

use bytes::{Buf, Bytes};

use crate::batch::BatchMachine;
use crate::entry::Request;
use crate::error::Error;
use crate::group::Group;
use crate::sessions::TOKEN_DISTANCE;

/// Identifies a session on all members of its group. The ID is less than 2^53, so it can be represented as a JSON
/// number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SessionId(pub u64);

/// Executes commands one at a time, each exactly once. Created by [`Group::open_session`].
///
/// A group keeps up to 16,384 sessions; opening another evicts the least recently used session. To run commands
/// concurrently, open a session for each task.
pub struct Session<M: BatchMachine> {
    group: Group<M>,
    id: SessionId,
    serial: u64,
}

impl<M: BatchMachine> fmt::Debug for Session<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Session").field("id", &self.id).field("serial", &self.serial).finish_non_exhaustive()
    }
}

impl<M: BatchMachine> Session<M> {
    /// Returns the session's ID, for a client in another process that assigns its own serial numbers: see
    /// [`Group::propose_once`].
    #[must_use]
    pub fn id(&self) -> SessionId {
        self.id
    }

    /// Like [`Group::propose`], but retries the command until its result is known, across leader changes and without a
    /// timeout. If you drop the future, the command may still take effect, but not after the session's next command.
    ///
    /// # Errors
    /// [`Error::Unknown`] only if this node or its replica stops during the call.
    pub async fn propose(&mut self, command: impl AsRef<[u8]>) -> Result<Bytes, Error> {
        self.serial += 1;
        let (context, mut may_take_effect) = (&*self.group.context, false);
        loop {
            match self.group.propose_once(self.id, self.serial, command.as_ref()).await {
                Err(Error::Unknown) => may_take_effect = true,
                Err(Error::Overloaded | Error::Rejected { .. })
                    if may_take_effect && self.group.member_replica().is_ok() => {}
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
    /// Same as [`Group::propose`].
    pub async fn close(self) -> Result<(), Error> {
        self.group.close_session(self.id).await
    }
}

impl<M: BatchMachine> Group<M> {
    /// Opens a session, whose commands are executed exactly once (Raft dissertation §6.3). All members must run a
    /// version of this crate that supports sessions; an older version stops when it encounters a session entry.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if there is no result in time. It is safe to retry.
    pub async fn open_session(&self) -> Result<Session<M>, Error> {
        match self.repeat(Request::OpenSession).await {
            Ok(mut id) => Ok(Session { group: self.clone(), id: SessionId(id.get_u64_le()), serial: 0 }),
            Err(Error::Unknown) => Err(Error::Unavailable), // a session that nobody knows does no harm
            Err(error) => Err(error),
        }
    }

    /// Executes a command unless the session has already used this serial number, and returns the result of the first
    /// execution. Number a session's commands in increasing order from 1, and send each command only when you are done
    /// with the previous one.
    ///
    /// This method is for clients that must survive a member failure: after an error or a timeout, they resend the same
    /// request to any member.
    ///
    /// # Errors
    /// After [`Error::Unknown`], call this again with the same arguments. [`Error::SessionExpired`] and
    /// [`Error::ResultLost`] are final. Any other error means that this call had no effect, but says nothing about
    /// earlier attempts.
    pub async fn propose_once(
        &self,
        session: SessionId,
        serial: u64,
        command: impl AsRef<[u8]>,
    ) -> Result<Bytes, Error> {
        if serial == 0 {
            return Err(Error::Rejected { reason: "session serial numbers start at 1".to_owned() });
        }
        self.repeat(Request::ApplyOnce { session: session.0, serial, command: command.as_ref() }).await
    }

    /// Closes a session, if it exists.
    ///
    /// # Errors
    /// Same as [`Group::propose`].
    pub async fn close_session(&self, session: SessionId) -> Result<(), Error> {
        self.repeat(Request::CloseSession(session.0)).await.map(drop)
    }

    /// Proposes a request again and again, until there is a result or time is up. All copies have one token, so whichever is
    /// executed first answers the caller.
    async fn repeat(&self, request: Request<'_>) -> Result<Bytes, Error> {
        self.until_created().await;
        self.admit(request)?;
        let (context, mut is_repeated) = (&*self.context, false);
        let deadline = context.deadline();
        let gap = if request == Request::OpenSession { TOKEN_DISTANCE } else { 0 };
        let mut expected = context.common.proposals.expect_after_gap(gap, request.bytes().len())?;
        self.post(expected.token(), request)?;
        loop {
            let until = deadline.min(context.clock.now() + 2 * context.settings.election_timeout);
            match context.until(until, expected.result()).await {
                // The refusal of one copy says nothing about the others.
                Some(Some(Err(Error::Overloaded | Error::Rejected { .. }))) if is_repeated => {
                    return Err(Error::Unknown);
                }
                Some(result) => return result.unwrap_or(Err(Error::Unknown)),
                None if until == deadline => return Err(Error::Unknown),
                None => is_repeated = true,
            }
            self.member_replica().and_then(|_| self.post(expected.token(), request)).map_err(|_| Error::Unknown)?;
        }
    }
}

//! Commands that are executed exactly once, as a caller uses them. [`crate::sessions`] has the replicated side.

use std::fmt;

use bytes::{Buf, Bytes};

use crate::batch::BatchMachine;
use crate::entry::Request;
use crate::error::Error;
use crate::group::Group;
use crate::sessions::TOKEN_DISTANCE;

/// Identifies a session on all members of its group. It is below 2^53, so it can be a number in JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SessionId(pub u64);

/// Executes one command after the other, each exactly once. Made by [`Group::open_session`].
///
/// A group keeps 16,384 sessions, and ends the one that was not used for the longest time when another one is opened. For commands
/// at the same time, open a session for each task.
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
    /// For a client outside this process, which numbers its commands itself: see [`Group::propose_once`].
    #[must_use]
    pub fn id(&self) -> SessionId {
        self.id
    }

    /// Like [`Group::propose`], but repeats the command until its result is known, through changes of the leader and without a time
    /// limit. If you drop the future, the command may still take effect, but not after the next one of this session.
    ///
    /// # Errors
    /// [`Error::Unknown`] only if this node or its replica stops meanwhile.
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

    /// Ends the session, so that it takes no other's place.
    ///
    /// # Errors
    /// As [`Group::propose`].
    pub async fn close(self) -> Result<(), Error> {
        self.group.close_session(self.id).await
    }
}

impl<M: BatchMachine> Group<M> {
    /// Opens a session, whose commands are executed exactly once (dissertation §6.3). All members must run a version of this crate
    /// that has sessions; an older one stops when it meets one.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if there is no result in time. Try again then.
    pub async fn open_session(&self) -> Result<Session<M>, Error> {
        match self.repeat(Request::OpenSession).await {
            Ok(mut id) => Ok(Session { group: self.clone(), id: SessionId(id.get_u64_le()), serial: 0 }),
            Err(Error::Unknown) => Err(Error::Unavailable), // a session that nobody knows does no harm
            Err(error) => Err(error),
        }
    }

    /// Executes a command unless the session has had this serial number before, and returns its first result. Number the commands of
    /// a session upwards from 1, and send the next one only when you are done with the one before.
    ///
    /// This is for clients that must outlive a member: after any error, or after no answer, they send the same again to any member.
    ///
    /// # Errors
    /// After [`Error::Unknown`], call this again with the same arguments. [`Error::SessionExpired`] and [`Error::ResultLost`] are
    /// final. All others mean that this call has had no effect, but say nothing about earlier ones.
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

    /// Ends a session, if it exists.
    ///
    /// # Errors
    /// As [`Group::propose`].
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

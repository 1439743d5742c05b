//! The calls that open, use and close sessions. [`crate::sessions`] has the replicated side.

use bytes::{Buf, Bytes};

use crate::batch::BatchMachine;
use crate::call_error::CallError;
use crate::calls::Caller;
use crate::entry::Request;
use crate::sessions::{SESSIONS_MAX, SessionId, TOKEN_DISTANCE};

pub fn check_serial(serial: u64) -> Result<(), CallError> {
    if serial == 0 {
        return Err(CallError::InvalidArgument { reason: "session serial numbers start at 1".to_owned() });
    }
    Ok(())
}

impl<M: BatchMachine> Caller<M> {
    pub async fn open_session(&self) -> Result<SessionId, CallError> {
        // The limit travels in the entry, so that all replicas evict the same sessions.
        let request = match self.context.common.machines.limits.sessions {
            SESSIONS_MAX => Request::OpenSession,
            limit => Request::OpenSessionWithin(limit as u64),
        };
        match self.repeat(request).await {
            Ok(mut id) => Ok(SessionId(id.get_u64_le())),
            Err(CallError::Unresolved) => Err(CallError::Unavailable), // a session that nobody knows does no harm
            Err(error) => Err(error),
        }
    }

    pub async fn propose_once(
        &self,
        session: SessionId,
        serial: u64,
        command: impl AsRef<[u8]>,
    ) -> Result<Bytes, CallError> {
        check_serial(serial)?;
        self.repeat(Request::ApplyOnce { session: session.0, serial, command: command.as_ref() }).await
    }

    pub async fn close_session(&self, session: SessionId) -> Result<(), CallError> {
        self.repeat(Request::CloseSession(session.0)).await.map(drop)
    }

    /// Proposes a request again and again, until there is a result or time is up. All copies have one token, so whichever is
    /// executed first answers the caller.
    pub async fn repeat(&self, request: Request<'_>) -> Result<Bytes, CallError> {
        self.until_created().await;
        self.admit(request)?;
        let (context, mut is_repeated) = (&*self.context, false);
        let deadline = self.deadline();
        let gap =
            if matches!(request, Request::OpenSession | Request::OpenSessionWithin(_)) { TOKEN_DISTANCE } else { 0 };
        let mut expected = context.common.proposals.expect_after_gap(gap, request.bytes().len())?;
        self.post(expected.token(), request)?;
        loop {
            let until = deadline.min(context.clock.now() + 2 * context.settings.election_timeout);
            match context.until(until, expected.result()).await {
                // The refusal of one copy says nothing about the others.
                Some(Some(Err(CallError::Overloaded | CallError::LeaderDiskFull))) if is_repeated => {
                    return Err(CallError::Unresolved);
                }
                Some(result) => return result.unwrap_or(Err(CallError::Unresolved)),
                None if until == deadline => return Err(CallError::Unresolved),
                None => is_repeated = true,
            }
            self.member_replica()
                .and_then(|_| self.post(expected.token(), request))
                .map_err(|_| CallError::Unresolved)?;
        }
    }
}

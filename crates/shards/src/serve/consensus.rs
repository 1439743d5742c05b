//! The three things that a request can ask of a Raft group: an entry, the permission to read, and an answer of the leader.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures_util::future::BoxFuture;
use kontiki_engine::Event;
use kontiki_raft::GroupId;
use kontiki_world::before;
use tokio::sync::oneshot;

use crate::api::{Error, REQUEST_BYTES_MAX, Response, StoreId};
use crate::bug::{self, planted};
use crate::codec::encode;
use crate::command::{Command, Head, Update};
use crate::question::{Answer, Question};
use crate::replica::latches::Ticket;
use crate::replica::{Proposal, Replica};
use crate::serve::core::Core;
use crate::serve::routing::RequestContext;

/// Limit for the bytes of all proposals that are under way.
const PROPOSED_BYTES_MAX: u64 = 256 << 20;
/// Limit for an entry. It is higher than that for requests, because rows are longer than keys and values.
const ENTRY_BYTES_MAX: usize = 2 * REQUEST_BYTES_MAX + (4 << 20);

/// The latches of a write. They are released when this is dropped, unless a proposal has taken them over. Dropping it locks
/// the replica, so it must not be dropped under that lock.
pub struct Latched<'r> {
    pub replica: &'r Replica,
    pub ticket: Option<Ticket>,
}

impl Drop for Latched<'_> {
    fn drop(&mut self) {
        if let Some(ticket) = self.ticket {
            self.replica.state().latches.release(ticket);
            self.replica.changed.notify_waiters();
        }
    }
}

/// Forgets a proposal or a question when its caller stops waiting. A proposal with latches stays until its fate is known.
struct Waiting<'r>(&'r Replica, Option<u64>);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        let Some(token) = self.1 else { return };
        let mut state = self.0.state();
        state.questions.remove(&token);
        if state.proposals.get(&token).is_some_and(|proposal| proposal.ticket.is_none()) {
            state.proposals.remove(&token);
        }
    }
}

/// Refuses a request that writes too much.
pub fn check_size(bytes: usize) -> Result<(), Error> {
    let too_large = Error::TooLarge { bytes: bytes as u64, limit: REQUEST_BYTES_MAX as u64 };
    if bytes > REQUEST_BYTES_MAX { Err(too_large) } else { Ok(()) }
}

#[cold]
fn unfinished_recovery(replica: &Replica) -> Error {
    Error::Unavailable(format!(
        "the recovery of range {} has not finished: run `kontiki ranges recover` again",
        replica.id
    ))
}

/// What an update does while this store completes the forced recovery of placement.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Takeover {
    Awaited,
    Ignored,
}

impl Core {
    /// Refuses to add data to a range that is in a full keyspace, or has a replica on a full store.
    pub fn check_quota(&self, context: &RequestContext) -> Result<(), Error> {
        self.check_keyspace(&context.span).and_then(|()| self.check_stores(context))
    }

    /// Refuses to add data to a range that has a replica on a full store.
    pub fn check_stores(&self, context: &RequestContext) -> Result<(), Error> {
        let members = std::sync::Arc::clone(&context.check(&context.replica.state())?.configuration);
        self.check_room(members.voters.iter().map(|id| StoreId(id.0)))
    }

    /// Replicates and applies a command.
    pub async fn propose(
        &self,
        context: &RequestContext,
        command: &Command,
        mut latched: Option<Latched<'_>>,
    ) -> Result<Response, Error> {
        let (replica, token) = (&*context.replica, self.token());
        let payload = command.encode(Head { store: self.id(), token, term: context.term, version: context.version });
        if payload.len() > ENTRY_BYTES_MAX {
            return Err(Error::TooLarge { bytes: payload.len() as u64, limit: ENTRY_BYTES_MAX as u64 });
        }
        let _counted = self.proposed_bytes.enter(payload.len() as u64, PROPOSED_BYTES_MAX)?;
        if !matches!(command, Command::Placement(_)) {
            let pressure = self.pressure(context);
            if pressure > 0 && command.takes_space() {
                Box::pin(self.slow_down(context, pressure, payload.len())).await?;
            }
            self.wait_for_backup().await;
        }
        let (sender, receiver) = oneshot::channel();
        {
            let mut state = replica.state();
            context.check(&state)?;
            if state.awaits_fit(self.id()) && !matches!(command, Command::Fit { .. }) {
                return Err(unfinished_recovery(replica));
            }
            // The entry may be applied after its caller has given up. If the latches ended with the caller, the next write of
            // these keys could be worked out from rows that lack it.
            let ticket = latched.as_mut().and_then(|latched| latched.ticket.take());
            let former = state.proposals.insert(token, Proposal { term: context.term, sender, ticket });
            debug_assert!(former.is_none(), "a token is used once");
        }
        let mut waiting = Waiting(replica, Some(token));
        self.post(Event::Propose { group: GroupId(replica.id.0), payload });
        let Some(Ok(result)) = before(&*self.clock, context.deadline, receiver).await else {
            return Err(Error::Unknown(format!("timed out waiting for a quorum of range {}", replica.id)));
        };
        waiting.1 = None;
        result
    }

    async fn wait_for_backup(&self) {
        loop {
            let until = Duration::from_micros(self.held_until.load(Relaxed));
            if until.is_zero() || until <= self.now() {
                return;
            }
            self.wait_for(&self.released, until, || (self.held_until.load(Relaxed) == 0).then_some(())).await;
        }
    }

    /// Waits until this replica has applied everything that was committed before this call.
    pub async fn barrier(&self, context: &RequestContext) -> Result<(), Error> {
        if planted(bug::READ_WITHOUT_QUORUM) && context.replica.id != self.placement.id {
            return Ok(());
        }
        let (replica, (sender, receiver)) = (&*context.replica, oneshot::channel());
        let is_first = {
            let mut state = replica.state();
            context.check(&state)?;
            state.reads.push(sender);
            state.reads.len() == 1
        };
        if is_first {
            self.post(Event::Read(GroupId(replica.id.0)));
        }
        match before(&*self.clock, context.deadline, receiver).await {
            // What was applied meanwhile may have been a split, after which another range has newer rows of these keys.
            Some(Ok(())) => {
                let state = replica.state();
                context.check(&state)?;
                if state.awaits_fit(self.id()) { Err(unfinished_recovery(replica)) } else { Ok(()) }
            }
            Some(Err(_)) => Err(Error::NotLeader { range: replica.id, leader: None }),
            None => Err(Error::Unavailable(format!("timed out waiting for a quorum of range {}", replica.id))),
        }
    }

    /// Asks the leader of a group. `None` if there is no answer within an election timeout.
    pub async fn ask(&self, replica: &Replica, question: &Question, deadline: Duration) -> Option<Answer> {
        let (id, (sender, receiver)) = (self.token(), oneshot::channel());
        replica.state().questions.insert(id, sender);
        let _waiting = Waiting(replica, Some(id));
        self.post(Event::Call { group: GroupId(replica.id.0), id, body: encode(question) });
        let until = deadline.min(self.now() + self.settings.election_timeout());
        before(&*self.clock, until, receiver).await?.ok()?
    }

    /// The replica of placement, once it knows a leader. What is sent to that may get lost, so the context ends early enough
    /// for another attempt.
    pub async fn placement_context(&self, deadline: Duration) -> Result<RequestContext, Error> {
        let look = || {
            let (state, until) =
                (self.placement.state(), deadline.min(self.now() + 2 * self.settings.election_timeout()));
            if state.is_gone {
                Some(None)
            } else {
                RequestContext::of(&self.placement, &state, self.id(), until).map(Some)
            }
        };
        let context = self.wait_for(&self.placement.changed, deadline, look).await.flatten();
        context.filter(|_| self.now() < deadline).ok_or_else(|| {
            Error::Unavailable(format!(
                "store {} cannot reach a quorum of the placement service: start the stores that are down. If their \
                 disks are lost, run `kontiki ranges recover`",
                self.id()
            ))
        })
    }

    /// Changes what placement knows. An update whose fate is unknown is repeated, unless that could undo a client's write.
    pub fn update(&self, update: Update, deadline: Duration) -> BoxFuture<'_, Result<Response, Error>> {
        Box::pin(async move { self.propose_update(update, Takeover::Awaited, deadline).await })
    }

    /// Waits while this store completes the forced recovery of placement.
    pub async fn await_takeover(&self, deadline: Duration) -> Result<(), Error> {
        let is_complete = || (!self.is_taking_over.load(Relaxed)).then_some(());
        let late = || {
            Error::Unavailable(
                "the recovery of the placement service has not finished. If `kontiki ranges recover` was \
                 interrupted, run it again"
                    .to_owned(),
            )
        };
        self.wait_for(&self.table_changed, deadline, is_complete).await.ok_or_else(late)
    }

    /// Like [`Core::refresh_table`], but if placement was forced here, the table also has the updates of the takeover.
    pub async fn refresh_table_after_takeover(&self, deadline: Duration) -> Result<(), Error> {
        // In this order, because the refresh may be waiting for a leader at the moment when placement is forced.
        self.refresh_table(deadline).await?;
        self.await_takeover(deadline).await
    }

    /// Like [`Core::update`], but also during a takeover.
    pub async fn update_at_once(&self, update: Update, deadline: Duration) -> Result<Response, Error> {
        self.propose_update(update, Takeover::Ignored, deadline).await
    }

    async fn propose_update(&self, update: Update, takeover: Takeover, deadline: Duration) -> Result<Response, Error> {
        let is_held_back = || takeover == Takeover::Awaited && self.is_taking_over.load(Relaxed);
        let allocates = matches!(update, Update::Allocate(_));
        let may_repeat = !matches!(update, Update::PutSetting(..) | Update::DeleteSettings(_));
        let (command, mut doubt) = (Command::Placement(update), None);
        loop {
            let mut context = self.placement_context(deadline).await.map_err(|error| doubt.clone().unwrap_or(error))?;
            // The leader for which this has waited may be a forced one, which has not yet skipped what the lost ones gave out.
            if is_held_back() {
                self.await_takeover(deadline).await.map_err(|error| doubt.clone().unwrap_or(error))?;
                continue;
            }
            // A proposal can get lost only on its way to another store. On slow disks, no short attempt would ever succeed.
            if context.leads || !may_repeat {
                context.deadline = deadline;
            } else if doubt.is_some() {
                context.deadline = deadline.min(context.deadline + 2 * self.settings.election_timeout());
            }
            match self.propose(&context, &command, None).await {
                Err(error @ Error::Unknown(_)) if may_repeat => doubt = Some(error),
                Err(Error::NotLeader { .. } | Error::Busy) => self.pause(self.settings.engine.tick).await,
                // Only the forced replica has committed this entry, so the lost ones may have given out the same IDs.
                Ok(_) if allocates && is_held_back() => {}
                result => return result,
            }
        }
    }

    /// Waits until the table here has everything that was committed before this call.
    pub fn refresh_table(&self, deadline: Duration) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            let began = self.now();
            while self.barrier(&self.placement_context(deadline).await?).await.is_err() {}
            self.note_refresh(began);
            Ok(())
        })
    }
}

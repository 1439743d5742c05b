//! Streams of applied commands. A subscription pulls entries from the local log, and their effects from the
//! [timeline](crate::timeline), so the group keeps nothing for a slow subscriber and never waits for one.

use std::collections::VecDeque;
use std::fmt;

use bytes::Bytes;
use kontiki_engine::{FIRST_STATE, Payload, decode_payload};
use kontiki_log::{Entry, LogError};
use kontiki_raft::{GroupId, Index};
use tokio::sync::oneshot;

use crate::call_error::{CallError, Cause};
use crate::calls::Caller;
use crate::entry::{self, Request};
use crate::state::State;
use crate::timeline::Effect;
use crate::typed::erased::Erased;
use crate::typed::group::Group;
use crate::typed::machine::StateMachine;
use crate::typed::reply::decode_command;

/// How much a subscription reads at a time. All groups of the node wait while it reads the log.
const FETCH_ENTRIES: usize = 1_024;
const FETCH_BYTES: u64 = 256 << 10;

/// A log entry that has changed the state. `C` is the state machine's command type.
#[derive(Clone, Debug, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
#[non_exhaustive]
pub struct Event<C> {
    /// The entry's index. To resume after this event, [subscribe](Group::subscribe) from it on any member.
    pub index: Index,
    /// True if [`StateMachine::on_deadline`] ran at this entry, before its command.
    pub deadline_passed: bool,
    /// The command, if the entry has one that the state machine has accepted.
    pub command: Option<C>,
    /// The new group, if the entry has split this one.
    pub split: Option<GroupId>,
}

/// The events of a group, in order and each once. Created by [`Group::subscribe`].
///
/// A subscription holds at most 256 KiB of commands, or one larger command.
pub struct Subscription<M> {
    group: Group<M>,
    /// The last entry that has been fetched or skipped.
    position: Index,
    fetched: VecDeque<Fetched>,
}

struct Fetched {
    index: Index,
    effect: Effect,
    entry: Bytes,
}

/// What the state knows about the entries after a position.
struct Outlook {
    applied: Index,
    /// The effects of the next entries. Empty if none of the applied ones is an event.
    effects: Vec<Effect>,
}

impl<M> fmt::Debug for Subscription<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Subscription").field("group", &self.group).finish_non_exhaustive()
    }
}

/// # Subscriptions
impl<M: StateMachine> Group<M> {
    /// Subscribes to the commands after the index `after`, as this member applies them. Rejected commands and the
    /// duplicates from retries are left out.
    ///
    /// Start from the index of a [read](Group::read_indexed), a proposal or an earlier event, or from `Index(0)`. The
    /// commands come from the [retained log](crate::Limits::retained_entries), so a subscriber can resume after a restart.
    #[must_use]
    pub fn subscribe(&self, after: Index) -> Subscription<M> {
        // The first entry is never a command, and the log of a created group begins after it.
        let position = after.clamp(FIRST_STATE.index, Index(u64::MAX).previous());
        Subscription { group: self.clone(), position, fetched: VecDeque::new() }
    }
}

impl<M: StateMachine> Subscription<M> {
    /// Waits for the next event, without a timeout. Cancelling this call loses no event.
    ///
    /// # Errors
    /// [`CallError::Compacted`] if this member no longer has the next commands, because the subscriber has fallen behind
    /// or the member has received a snapshot, and if commands may have been lost since its position, in an import or a
    /// [forced recovery](super::Builder::force_new_cluster). Also fails if the node stops, or can no longer serve the group.
    pub async fn next(&mut self) -> Result<Event<M::Command>, CallError> {
        loop {
            if let Some(first) = self.fetched.front() {
                let event = decode::<M>(first)?;
                self.fetched.pop_front();
                return Ok(event);
            }
            if let Err(error) = self.fetch().await {
                self.group.caller.pause_if_retryable(error).await?;
            }
        }
    }

    /// Changes the subscription only after its last wait, so that it can be cancelled.
    async fn fetch(&mut self) -> Result<(), CallError> {
        let caller = &self.group.caller;
        let first = self.position.next();
        caller.until_applied(first).await?;
        let Outlook { applied, effects } =
            caller.read_state_after(first, move |state, applied| outlook(state, first, applied)).await??;
        if effects.is_empty() {
            self.position = applied;
            return Ok(());
        }
        let entries = read_log(caller, first, Index(self.position.0 + effects.len() as u64)).await?;
        for (Entry { index, payload, .. }, effect) in entries.into_iter().zip(effects) {
            assert_eq!(index, self.position.next(), "the log returns consecutive entries");
            self.position = index;
            if effect != Effect::SKIPPED
                && let Ok(Payload::Command(entry)) = decode_payload(&payload)
            {
                self.fetched.push_back(Fetched { index, effect, entry });
            }
        }
        Ok(())
    }
}

fn outlook(state: &State<Erased>, first: Index, applied: Index) -> Result<Outlook, CallError> {
    let timeline = state.timeline().expect("a typed state machine has a timeline");
    // Compaction does not matter to a subscriber that has seen every event.
    if first <= timeline.horizon.min(timeline.last_event) {
        return Err(CallError::Compacted { through: timeline.horizon });
    }
    let indexes = (first.0..=timeline.last_event.min(applied).0).take(FETCH_ENTRIES);
    Ok(Outlook { applied, effects: indexes.map(|index| timeline.effect(Index(index))).collect() })
}

/// Reads at least the first of these entries. They are applied, so the log cannot have replaced them.
async fn read_log(caller: &Caller<Erased>, first: Index, last: Index) -> Result<Vec<Entry>, CallError> {
    let context = &caller.context;
    let group = caller.id();
    let (sender, answer) = oneshot::channel();
    context.orders.read_log(move |log| _ = sender.send(log.entries(group, first, last, FETCH_BYTES)));
    // The engine's own thread takes the order, because it may have to read the disk.
    if !context.inbox.post(kontiki_engine::Event::Received(Vec::new())) {
        return Err(CallError::Stopped);
    }
    let deadline = context.clock.now() + context.settings.election_timeout;
    match context.until(deadline, answer).await.and_then(Result::ok) {
        Some(Ok(entries)) if !entries.is_empty() => Ok(entries),
        Some(Err(LogError::Compacted { compacted: through, .. } | LogError::Lost { last: through, .. })) => {
            Err(CallError::Compacted { through })
        }
        // The node is stopping or removing the group, which the next attempt reports.
        Some(Ok(_) | Err(_)) | None => Err(CallError::Unavailable),
    }
}

/// The command of an applied entry. `None` if the log no longer has it.
pub(super) async fn logged_command(caller: &Caller<Erased>, index: Index) -> Result<Option<Vec<u8>>, CallError> {
    let entries = match read_log(caller, index, index).await {
        Err(CallError::Compacted { .. }) => return Ok(None),
        entries => entries?,
    };
    let Ok(Payload::Command(entry)) = decode_payload(&entries[0].payload) else { return Ok(None) };
    Ok(entry::decode(&entry).map(|(_, request)| request.bytes().to_vec()))
}

fn decode<M: StateMachine>(fetched: &Fetched) -> Result<Event<M::Command>, CallError> {
    let Fetched { index, effect, entry } = fetched;
    let mut event = Event { index: *index, deadline_passed: effect.deadline_passed, command: None, split: None };
    match entry::decode(entry).filter(|_| !effect.is_skipped) {
        Some((_, Request::Split(group, _))) => event.split = Some(group),
        Some((_, request)) => {
            let command = decode_command::<M>(request.bytes());
            event.command = Some(command.map_err(|error| CallError::Encoding { source: Cause::new(error) })?);
        }
        None => {}
    }
    Ok(event)
}

//! Applies committed entries to a state. It first decides from the log alone which commands are executed, then hands
//! those to the state machine as one batch, and finally distributes the results.

use std::sync::Arc;

use bytes::Bytes;
use kontiki_engine::Committed;
use kontiki_raft::{Index, LogPosition, NodeId};

use crate::ancestry;
use crate::batch::{Batch, BatchMachine, Command, Failure, Outcome, Purpose};
use crate::call_error::CallError;
use crate::entry::{self, Condition, Request};
use crate::mark::Mark;
use crate::sessions::{Admission, CANCELLED_RESULT, SESSIONS_MAX, Sessions};
use crate::state::{Books, NEEDS_TYPED_API, Results, State};
use crate::timeline::{Effect, Moment};

struct Step {
    index: Index,
    /// The token of the caller, if it waits at this member.
    caller: Option<u64>,
    source: Source,
}

/// Where an entry gets its result.
enum Source {
    /// From the state machine. The session keeps it.
    Execute {
        session: Option<u64>,
    },
    /// The state machine checks its deadline, and the caller gets the term and the fencing token.
    Tick(Bytes),
    /// From this session.
    Repeat(u64),
    /// This session notes that its command was cancelled.
    Cancel(u64),
    Known(Result<Bytes, CallError>),
}

impl<M: BatchMachine> State<M> {
    /// Executes entries, of which none is a split.
    pub fn apply(&mut self, own: NodeId, entries: &[Committed]) -> Result<Results, Failure> {
        let mut commands = Vec::with_capacity(entries.len());
        let mut steps = Vec::with_capacity(entries.len());
        for &Committed { index, term, ref command, ref configuration } in entries {
            let position = LogPosition { term, index };
            if let Some(Mark { meta, .. }) = self.books.as_mut().and_then(|books| books.mark.as_mut()) {
                assert!(index > meta.position.index, "a durable state machine gets no entry twice");
                meta.position = position;
                meta.configuration = Arc::clone(configuration.as_ref().unwrap_or(&meta.configuration));
            }
            let Some(command) = command else { continue };
            let unknown = || format!("entry {index} was written by a newer version of kontiki-embed: run that version");
            let (proposer, request) = entry::decode(command).ok_or_else(unknown)?;
            self.record(index, ancestry::begun_by(request));
            let caller = (proposer.member == own).then_some(proposer.token);
            let moment = self.advance_time(index, request)?;
            let source = self.admit(position, proposer.token, moment, request);
            let purpose = match source {
                Source::Execute { session: None } if caller.is_none() => Some(Purpose::Replicate),
                Source::Execute { .. } => Some(Purpose::Answer),
                Source::Tick(_) => Some(Purpose::Tick),
                Source::Repeat(_) | Source::Cancel(_) | Source::Known(_) => None,
            };
            if let Some(purpose) = purpose {
                commands.push(Command { index, bytes: request.bytes(), moment, purpose });
            }
            steps.push(Step { index, caller, source });
        }
        // What changes in the sessions is stored before anybody hears of it. Raft's own entries can wait for the next command.
        let has_work = if self.is_durable() { !steps.is_empty() } else { !commands.is_empty() };
        self.execute(&commands, steps, has_work)
    }

    /// Lets the state machine store its records and report its deadline.
    pub fn apply_empty_batch(&mut self) -> Result<(), Failure> {
        self.execute(&[], Vec::new(), true).map(drop)
    }

    fn advance_time(&mut self, index: Index, request: Request<'_>) -> Result<Moment, Failure> {
        match (self.timeline_mut(), request.time()) {
            (Some(timeline), Some(stamp)) => {
                timeline.now = timeline.now.next(stamp);
                Ok(timeline.now)
            }
            // Commands from the byte-level API have no stamp, and byte-level members do not count them.
            (Some(timeline), None) => Ok(Moment { token: timeline.now.token.max(index.0), ..timeline.now }),
            (None, Some(_)) => Err(NEEDS_TYPED_API.into()),
            (None, None) => Ok(Moment::default()),
        }
    }

    fn admit(&mut self, position: LogPosition, token: u64, moment: Moment, request: Request<'_>) -> Source {
        let LogPosition { term, index } = position;
        match request {
            Request::Split(..) => unreachable!("a split is a task of its own"),
            // A deposed leader's proposal is forwarded like any other. Its entry then has the successor's term.
            Request::Timed { condition: Condition::InTerm(wanted), .. } if wanted != term => {
                Source::Known(Err(CallError::Deposed { term: wanted }))
            }
            Request::Apply(_) | Request::Timed { condition: Condition::Always | Condition::InTerm(_), .. } => {
                Source::Execute { session: None }
            }
            Request::ApplyOnce { session, serial, command }
            | Request::Timed { condition: Condition::Once { session, serial }, command, .. } => {
                let normalized = self.machine.normalized_checksum(command);
                match self.sessions().admit(index, session, serial, command, normalized) {
                    Admission::New => Source::Execute { session: Some(session) },
                    Admission::Repeated => Source::Repeat(session),
                    Admission::Refused(error) => Source::Known(Err(error)),
                }
            }
            Request::Resolve { session, serial } => match self.sessions().cancel(index, session, serial) {
                Admission::New => Source::Cancel(session),
                Admission::Repeated => Source::Repeat(session),
                Admission::Refused(error) => Source::Known(Err(error)),
            },
            Request::OpenSession => self.open_session(index, token, SESSIONS_MAX),
            Request::OpenSessionWithin(limit) => {
                self.open_session(index, token, usize::try_from(limit).unwrap_or(usize::MAX))
            }
            Request::CloseSession(session) => {
                self.sessions().close(session);
                Source::Known(Ok(Bytes::new()))
            }
            Request::BeginTimeline(_) => Source::Known(Ok(Bytes::new())),
            Request::Tick(_) => Source::Tick([term.0, moment.token].map(u64::to_le_bytes).concat().into()),
        }
    }

    fn open_session(&mut self, index: Index, token: u64, limit: usize) -> Source {
        Source::Known(Ok(self.sessions().open(index, token, limit).to_le_bytes().to_vec().into()))
    }

    /// See [`Sessions::last`].
    #[cfg(feature = "serde")]
    pub fn last_in_session(&self, session: u64, serial: u64) -> Option<crate::sessions::Executed> {
        self.books.as_ref()?.sessions.last(session, serial)
    }

    fn sessions(&mut self) -> &mut Sessions {
        &mut self.books.get_or_insert_default().sessions
    }

    /// Gives a batch to the state machine, if it has work.
    fn execute(&mut self, commands: &[Command<'_>], mut steps: Vec<Step>, has_work: bool) -> Result<Results, Failure> {
        let State { machine, books } = &mut *self;
        let mut results = Results::default();
        let mut finish = |outcomes: Vec<Outcome>| {
            let mut outcomes = outcomes.into_iter();
            for step in steps.drain(..) {
                finish_step(step, &mut outcomes, books, &mut results);
            }
            match books.as_deref_mut() {
                Some(Books { mark: Some(mark), sessions, timeline, ancestry, .. }) => {
                    mark.records(sessions, timeline.as_mut(), ancestry)
                }
                Some(_) | None => Vec::new(),
            }
        };
        if !has_work {
            finish(Vec::new());
            return Ok(results);
        }
        let applied = machine.apply_batch(Batch { commands, finish: &mut finish })?;
        if let Some(books) = books {
            books.deadline = applied.deadline;
        }
        self.check_records()?;
        Ok(results)
    }
}

#[inline]
fn finish_step(
    step: Step,
    outcomes: &mut impl Iterator<Item = Outcome>,
    books: &mut Option<Box<Books>>,
    results: &mut Results,
) {
    let Step { index, caller, source } = step;
    let mut effect = Effect::SKIPPED;
    let mut next_result = || {
        let outcome = outcomes.next().expect("each command has an outcome");
        results.digests.extend(outcome.digest.map(|digest| (index, digest)));
        effect = outcome.effect;
        outcome.result
    };
    let result = match source {
        Source::Execute { session } => {
            let result = next_result();
            if let Some(session) = session {
                books.get_or_insert_default().sessions.keep(session, &result);
            }
            Ok(result)
        }
        Source::Tick(answer) => {
            next_result();
            Ok(answer)
        }
        Source::Repeat(session) => books.get_or_insert_default().sessions.result(session),
        Source::Cancel(session) => {
            books.get_or_insert_default().sessions.keep(session, CANCELLED_RESULT);
            Ok(Bytes::from_static(CANCELLED_RESULT))
        }
        Source::Known(result) => result,
    };
    if let Some(timeline) = books.as_mut().and_then(|books| books.timeline.as_mut()) {
        timeline.note(index, effect);
    }
    if let Some(token) = caller {
        results.answers.push((token, result));
    }
}

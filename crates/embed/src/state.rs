//! The replicated state of a group: the program's state machine, and what the node keeps beside it.

use std::io::Read;
use std::sync::Arc;

use bytes::Bytes;
use kontiki_engine::Committed;
use kontiki_raft::{GroupId, Index, LogPosition, NodeId, SnapshotMeta};

use crate::batch::{Batch, BatchMachine, Command, Failure, Outcome};
use crate::call_error::CallError;
use crate::entry::{self, Request};
use crate::machine::Snapshot;
use crate::mark::Mark;
use crate::sessions::{Admission, Sessions};
use crate::states::head::{Content, Head};

pub struct State<M> {
    pub machine: M,
    /// `None` in most of many groups.
    books: Option<Box<Books>>,
}

#[derive(Default)]
struct Books {
    sessions: Sessions,
    /// All groups that were split off from this one.
    children: Vec<GroupId>,
    /// Set if the state machine is durable.
    mark: Option<Mark>,
    /// True once it has shown that it stores its records.
    keeps_records: bool,
}

/// What comes of a batch.
#[derive(Default)]
pub struct Results {
    /// For the callers at this member, by their tokens.
    pub answers: Vec<(u64, Result<Bytes, CallError>)>,
    pub digests: Vec<(Index, u64)>,
}

/// How an entry gets its result.
enum Step {
    /// From the state machine. A session keeps it.
    Execute(Index, Option<u64>),
    /// From this session.
    Repeat(u64),
    Known(Result<Bytes, CallError>),
}

impl<M: BatchMachine> State<M> {
    pub fn new(machine: M) -> State<M> {
        State { machine, books: None }
    }

    /// A durable state machine, which has what the mark says.
    pub fn durable(machine: M, mark: Mark, sessions: Sessions) -> State<M> {
        State { machine, books: Some(Box::new(Books { sessions, mark: Some(mark), ..Books::default() })) }
    }

    fn is_durable(&self) -> bool {
        self.mark().is_some()
    }

    pub fn mark(&self) -> Option<&Mark> {
        self.books.as_ref()?.mark.as_ref()
    }

    /// What all members must agree on about the sessions.
    #[cfg(feature = "simulator")]
    pub fn replicated_sessions(&self) -> std::collections::BTreeSet<crate::sessions::Replicated> {
        self.books.iter().flat_map(|books| books.sessions.replicated()).collect()
    }

    pub fn children(&self) -> &[GroupId] {
        self.books.as_ref().map_or(&[], |books| &books.children)
    }

    pub fn add_children(&mut self, children: &[GroupId]) {
        if !children.is_empty() {
            self.books.get_or_insert_default().children.extend(children);
        }
    }

    /// Executes entries, of which none is a split.
    pub fn apply(&mut self, own: NodeId, entries: &[Committed]) -> Result<Results, Failure> {
        let (mut commands, mut steps) = (Vec::with_capacity(entries.len()), Vec::with_capacity(entries.len()));
        for Committed { index, term, command, configuration } in entries {
            if let Some(Mark { meta, .. }) = self.books.as_mut().and_then(|books| books.mark.as_mut()) {
                assert!(*index > meta.position.index, "a durable state machine gets no entry twice");
                meta.position = LogPosition { term: *term, index: *index };
                meta.configuration = Arc::clone(configuration.as_ref().unwrap_or(&meta.configuration));
            }
            let Some(command) = command else { continue };
            let unknown = || format!("entry {index} was written by a newer version of kontiki-embed: run that version");
            let (proposer, request) = entry::decode(command).ok_or_else(unknown)?;
            let step = self.admit(*index, proposer.token, request);
            if let Step::Execute(index, _) = step {
                commands.push(Command { index, bytes: request.bytes() });
            }
            steps.push(((proposer.member == own).then_some(proposer.token), step));
        }
        // What changes in the sessions is stored before anybody hears of it. Raft's own entries can wait for the next command.
        let has_work = if self.is_durable() { !steps.is_empty() } else { !commands.is_empty() };
        self.execute(&commands, steps, has_work)
    }

    fn admit(&mut self, index: Index, token: u64, request: Request<'_>) -> Step {
        match request {
            Request::Apply(_) => Step::Execute(index, None),
            Request::Split(..) => unreachable!("a split is a task of its own"),
            Request::OpenSession => Step::Known(Ok(self.sessions().open(index, token).to_le_bytes().to_vec().into())),
            Request::CloseSession(session) => {
                self.sessions().close(session);
                Step::Known(Ok(Bytes::new()))
            }
            Request::ApplyOnce { session, serial, command } => {
                match self.sessions().admit(index, session, serial, command) {
                    Admission::New => Step::Execute(index, Some(session)),
                    Admission::Repeated => Step::Repeat(session),
                    Admission::Refused(error) => Step::Known(Err(error)),
                }
            }
        }
    }

    fn sessions(&mut self) -> &mut Sessions {
        &mut self.books.get_or_insert_default().sessions
    }

    /// Gives a batch to the state machine, if it has work. Each step comes with the token of its caller at this member.
    fn execute(
        &mut self,
        commands: &[Command<'_>],
        mut steps: Vec<(Option<u64>, Step)>,
        has_work: bool,
    ) -> Result<Results, Failure> {
        let (State { machine, books }, mut results) = (&mut *self, Results::default());
        let mut finish = |outcomes: Vec<Outcome>| {
            let mut outcomes = outcomes.into_iter();
            for (token, step) in steps.drain(..) {
                let result = match step {
                    Step::Execute(index, session) => {
                        let Outcome { result, digest } = outcomes.next().expect("each command has an outcome");
                        results.digests.extend(digest.map(|digest| (index, digest)));
                        if let Some(session) = session {
                            books.get_or_insert_default().sessions.keep(session, &result);
                        }
                        Ok(result)
                    }
                    Step::Repeat(session) => books.get_or_insert_default().sessions.result(session),
                    Step::Known(result) => result,
                };
                results.answers.extend(token.map(|token| (token, result)));
            }
            match books.as_deref_mut() {
                Some(Books { mark: Some(mark), sessions, .. }) => mark.records(sessions),
                Some(_) | None => Vec::new(),
            }
        };
        if has_work {
            drop(machine.apply_batch(Batch { commands, finish: &mut finish })?);
            self.check_records()?;
        } else {
            finish(Vec::new());
        }
        Ok(results)
    }

    /// A state machine that forgets its records would execute all commands again after a restart. The first batch shows that.
    fn check_records(&mut self) -> Result<(), Failure> {
        if let Some(Books { mark: Some(mark), keeps_records, .. }) = self.books.as_deref_mut()
            && !std::mem::replace(keeps_records, true)
            && Mark::read(self.machine.stored_records()?)?
                .is_none_or(|(stored, _)| stored.meta.position != mark.meta.position)
        {
            return Err("`stored_records` did not return the records of the last batch: store Applied::records in \
                        `apply_batch`, overwriting any existing record with the same key"
                .into());
        }
        Ok(())
    }

    /// The head and the content of a checkpoint at `meta`, where the state must be. A durable state machine makes itself durable
    /// instead, and its checkpoint is only a note of that.
    pub fn checkpoint(&mut self, meta: SnapshotMeta) -> Result<(Head, Snapshot), Failure> {
        if !self.is_durable() {
            return self.snapshot(meta);
        }
        self.store_mark(&meta)?;
        self.machine.make_durable()?;
        Ok((Head { meta, children: self.children().to_vec(), content: Content::Nothing }, Bytes::new().into()))
    }

    fn store_mark(&mut self, meta: &SnapshotMeta) -> Result<(), Failure> {
        let mark = self.books.as_mut().and_then(|books| books.mark.as_mut()).expect("a durable state has a mark");
        assert!(mark.meta.position.index <= meta.position.index, "a mark never goes back");
        mark.meta = meta.clone();
        self.execute(&[], Vec::new(), true).map(drop)
    }

    /// The complete state, which must be at `meta`.
    pub fn snapshot(&self, meta: SnapshotMeta) -> Result<(Head, Snapshot), Failure> {
        let (head, snapshot) = (Head::of_state(meta, self.children().to_vec()), self.machine.save_snapshot()?);
        Ok(match self.books.as_ref().map(|books| &books.sessions).filter(|sessions| sessions.slots() > 0) {
            Some(sessions) => (Head { content: Content::SessionsAndState, ..head }, snapshot.after(sessions.encode())),
            None => (head, snapshot),
        })
    }

    /// The same without sessions and child groups, which do not exist in a restored cluster.
    pub fn export(&self, meta: SnapshotMeta) -> Result<(Head, Snapshot), Failure> {
        Ok((Head::of_state(meta, Vec::new()), self.machine.save_snapshot()?))
    }

    /// Reads what follows a head into a new state.
    pub fn load(&mut self, head: &Head, from: &mut dyn Read) -> Result<(), Failure> {
        self.add_children(&head.children);
        match head.content {
            Content::State => {}
            Content::SessionsAndState => *self.sessions() = Sessions::read(from)?,
            Content::Nothing => {
                return Err("the checkpoint contains no state, because it was written for a durable state machine \
                            (BatchMachine::DURABLE), which stores its state in its own files"
                    .into());
            }
        }
        self.machine.load_snapshot(from)?;
        // The records that may have come with the snapshot are those of its sender.
        if self.is_durable() { self.store_mark(&head.meta) } else { Ok(()) }
    }
}

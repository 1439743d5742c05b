//! The replicated state of a group: the program's state machine, and what the node keeps beside it.

mod applying;
pub mod preamble;

use std::io::Read;

use bytes::Bytes;
use kontiki_history::{History, Place};
use kontiki_raft::{GroupId, Index, SnapshotMeta};

use crate::ancestry::Ancestry;
use crate::batch::{BatchMachine, Failure};
use crate::call_error::CallError;
use crate::machine::Snapshot;
use crate::mark::{Mark, Recorded};
use crate::sessions::Sessions;
use crate::state::preamble::Preamble;
use crate::states::head::{Content, Head};
use crate::time::Timestamp;
use crate::timeline::{Effect, Moment, Timeline};

/// A byte-level state machine would misread typed commands and miss deadlines, and so diverge unnoticed.
const NEEDS_TYPED_API: &str = "the group uses the typed API, but this member runs a byte-level state machine: restart \
                               the member with the typed state machine";
/// As the horizon of a timeline, stands for the position of the checkpoint from which it is loaded.
const UNTIL_LOADED: Index = Index(u64::MAX);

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
    /// Set if the state machine is typed.
    timeline: Option<Timeline>,
    /// The deadline that the state machine reported after its last batch.
    deadline: Option<Timestamp>,
    ancestry: Ancestry,
}

/// The timeline of a state at `index`. A byte-level state machine can take over from a typed one only while the group
/// has no typed entries.
fn adopt_timeline(stored: Option<Timeline>, index: Index, is_typed: bool) -> Result<Option<Timeline>, Failure> {
    let now = stored.as_ref().map(|timeline| timeline.now).unwrap_or_default();
    if !is_typed {
        return if now == Moment::default() { Ok(None) } else { Err(NEEDS_TYPED_API.into()) };
    }
    let continued = stored.filter(|timeline| timeline.horizon != UNTIL_LOADED);
    Ok(Some(continued.unwrap_or_else(|| Timeline::after(index, now))))
}

/// What comes of a batch.
#[derive(Default)]
pub struct Results {
    /// For the callers at this member, by their tokens.
    pub answers: Vec<(u64, Result<Bytes, CallError>)>,
    pub digests: Vec<(Index, u64)>,
}

impl<M: BatchMachine> State<M> {
    pub fn new(machine: M) -> State<M> {
        State { machine, books: None }
    }

    /// A durable state machine, which has what the mark says.
    pub fn durable(
        machine: M,
        Recorded { mark, sessions, timeline, ancestry }: Recorded,
        is_typed: bool,
    ) -> Result<State<M>, Failure> {
        let timeline = adopt_timeline(timeline, mark.meta.position.index, is_typed)?;
        let books = Books { sessions, timeline, ancestry, mark: Some(mark), ..Books::default() };
        Ok(State { machine, books: Some(Box::new(books)) })
    }

    /// A new typed state machine in memory, whose time begins at `now`.
    pub fn typed(machine: M, now: Moment) -> State<M> {
        State {
            machine,
            books: Some(Box::new(Books { timeline: Some(Timeline::after(Index(0), now)), ..Books::default() })),
        }
    }

    pub fn timeline(&self) -> Option<&Timeline> {
        self.books.as_ref()?.timeline.as_ref()
    }

    fn timeline_mut(&mut self) -> Option<&mut Timeline> {
        self.books.as_mut()?.timeline.as_mut()
    }

    pub fn deadline(&self) -> Option<Timestamp> {
        self.books.as_ref()?.deadline
    }

    /// The place of its last command in the group's history.
    pub fn place(&self) -> Option<Place> {
        self.books.as_ref()?.ancestry.history.place()
    }

    fn history(&self) -> History {
        self.books.as_ref().map(|books| books.ancestry.history.clone()).unwrap_or_default()
    }

    /// Adds a command to the history.
    fn record(&mut self, index: Index, begins: Option<u64>) {
        if begins.is_some() || self.books.is_some() {
            self.books.get_or_insert_default().ancestry.record(index, begins);
        }
    }

    /// Forgets all but the newest `count` timelines of the history.
    pub fn prune_history(&mut self, count: usize) {
        if let Some(books) = &mut self.books {
            books.ancestry.history.prune(count);
        }
    }

    /// Executes the split at `index`, and returns the state of the new group, whose time continues from here.
    pub fn split(&mut self, index: Index, child: GroupId, argument: &[u8]) -> Result<State<M>, String> {
        self.record(index, None);
        let part = match self.is_durable() {
            true => Err("a durable state machine cannot be split".to_owned()),
            false => self.machine.split_state(child, argument),
        };
        if let Some(timeline) = self.timeline_mut() {
            timeline.note(index, if part.is_ok() { Effect::default() } else { Effect::SKIPPED });
        }
        let part = part?;
        self.add_children(&[child]);
        Ok(match self.timeline() {
            Some(timeline) => State::typed(part, timeline.now),
            None => State::new(part),
        })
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

    /// A state machine that forgets its records would execute all commands again after a restart. The first batch shows that.
    #[allow(deprecated, reason = "the typed API is built on the same methods")]
    fn check_records(&mut self) -> Result<(), Failure> {
        if let Some(Books { mark: Some(mark), keeps_records, .. }) = self.books.as_deref_mut()
            && !std::mem::replace(keeps_records, true)
            && Mark::read(self.machine.stored_records()?)?
                .is_none_or(|stored| stored.mark.meta.position != mark.meta.position)
        {
            return Err("the state machine did not return the records of its last batch: store the records in \
                        Durable::commit (or store Applied::records in `apply_batch`), overwriting any existing record \
                        with the same key"
                .into());
        }
        Ok(())
    }

    /// The head and the content of a checkpoint at `meta`, where the state must be. A durable state machine makes itself durable
    /// instead, and its checkpoint is only a note of that.
    #[allow(deprecated, reason = "the typed API is built on the same methods")]
    pub fn checkpoint(&mut self, meta: SnapshotMeta) -> Result<(Head, Snapshot), Failure> {
        if !self.is_durable() {
            return self.snapshot(meta);
        }
        self.store_mark(&meta)?;
        self.machine.make_durable()?;
        Ok((Head { content: Content::Nothing, ..Head::of_state(meta, self.children().to_vec()) }, Bytes::new().into()))
    }

    fn store_mark(&mut self, meta: &SnapshotMeta) -> Result<(), Failure> {
        let mark = self.books.as_mut().and_then(|books| books.mark.as_mut()).expect("a durable state has a mark");
        assert!(mark.meta.position.index <= meta.position.index, "a mark never goes back");
        mark.meta = meta.clone();
        self.apply_empty_batch()
    }

    /// Forgets the effects of the entries up to `index`, which the log no longer retains. Call this right after a
    /// checkpoint, when a durable state machine has stored all pages.
    pub fn prune_timeline(&mut self, index: Index) {
        if let Some(timeline) = self.timeline_mut() {
            timeline.prune(index);
        }
    }

    /// No subscription can continue from before `index`, because it may have seen commands that are lost.
    pub fn end_subscriptions(&mut self, index: Index) {
        if let Some(timeline) = self.timeline_mut() {
            (timeline.horizon, timeline.last_event) = (index, index);
        }
    }

    /// The complete state, which must be at `meta`.
    pub fn snapshot(&self, meta: SnapshotMeta) -> Result<(Head, Snapshot), Failure> {
        let books = self.books.as_ref().filter(|books| books.sessions.slots() > 0 || books.timeline.is_some());
        let preamble = books.map(|books| preamble::encode(books.timeline.as_ref(), &books.sessions));
        self.save(Head { history: self.history(), ..Head::of_state(meta, self.children().to_vec()) }, preamble)
    }

    /// The same without sessions, child groups and history, which do not exist in a restored cluster.
    pub fn export(&self, meta: SnapshotMeta) -> Result<(Head, Snapshot), Failure> {
        // The import chooses the next index. No subscription can continue from before it.
        let timeline = self.timeline().map(|timeline| Timeline::after(UNTIL_LOADED, timeline.now));
        let preamble = timeline.map(|timeline| preamble::encode(Some(&timeline), &Sessions::default()));
        self.save(Head::of_state(meta, Vec::new()), preamble)
    }

    fn save(&self, head: Head, preamble: Option<Vec<u8>>) -> Result<(Head, Snapshot), Failure> {
        let snapshot = self.machine.save_snapshot()?;
        Ok(match preamble {
            Some(preamble) => (Head { content: Content::SessionsAndState, ..head }, snapshot.after(preamble)),
            None => (head, snapshot),
        })
    }

    /// Reads what follows a head into a new state.
    pub fn load(&mut self, head: &Head, from: &mut dyn Read) -> Result<(), Failure> {
        self.add_children(&head.children);
        if head.history.place().is_some() {
            self.books.get_or_insert_default().ancestry = Ancestry { history: head.history.clone(), is_stored: false };
        }
        let mut stored = None;
        match head.content {
            Content::State => {}
            Content::SessionsAndState => {
                let Preamble { timeline, sessions } = preamble::read(from)?;
                self.books.get_or_insert_default().sessions = sessions;
                stored = timeline;
            }
            Content::Nothing => {
                return Err("the checkpoint contains no state, because it was written for a durable state machine, \
                            which stores its state in its own files"
                    .into());
            }
        }
        if let Some(timeline) = adopt_timeline(stored, head.meta.position.index, self.timeline().is_some())? {
            self.books.get_or_insert_default().timeline = Some(timeline);
        }
        self.machine.load_snapshot(from)?;
        // The records that may have come with the snapshot are those of its sender.
        if self.is_durable() { self.store_mark(&head.meta) } else { Ok(()) }
    }
}

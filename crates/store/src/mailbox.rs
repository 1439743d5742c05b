//! How the handle of a store reaches its Raft group, in whichever engine that runs.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use kontiki_engine::{Event, Inbox, StateMachine};
use kontiki_raft::{GroupId, MemberChange, NodeId};

/// An [`Event`] without its group.
pub(crate) enum Request {
    Propose(Bytes),
    Read,
    Call { id: u64, body: Bytes },
    Transfer(Option<NodeId>),
    ChangeMembership { id: u64, changes: Vec<MemberChange> },
    Damaged,
}

impl Request {
    pub fn event<S: StateMachine>(self, group: GroupId) -> Event<S> {
        match self {
            Request::Propose(payload) => Event::Propose { group, payload },
            Request::Read => Event::Read(group),
            Request::Call { id, body } => Event::Call { group, id, body },
            Request::Transfer(to) => Event::Transfer(group, to),
            Request::ChangeMembership { id, changes } => Event::ChangeMembership { group, id, changes },
            Request::Damaged => Event::Damaged(group),
        }
    }
}

/// The methods of [`Inbox`] for one group. By default all turns are left to the engine's own thread.
pub(crate) trait Mailbox: Send + Sync + fmt::Debug {
    fn post(&self, request: Request) -> bool;

    fn add(&self, request: Request) -> bool {
        self.post(request)
    }

    fn post_and_turn(&self, request: Request) -> bool {
        self.post(request)
    }

    fn turn(&self) {}
}

/// For a group that has its engine to itself, so that its clients may run the turns.
pub(crate) struct SoleGroup<S: StateMachine> {
    pub group: GroupId,
    pub inbox: Arc<Inbox<S>>,
}

impl<S: StateMachine> fmt::Debug for SoleGroup<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("SoleGroup").field(&self.group).finish()
    }
}

impl<S: StateMachine> Mailbox for SoleGroup<S> {
    fn post(&self, request: Request) -> bool {
        self.inbox.post(request.event(self.group))
    }

    fn add(&self, request: Request) -> bool {
        self.inbox.add(request.event(self.group))
    }

    fn post_and_turn(&self, request: Request) -> bool {
        self.inbox.post_and_turn(request.event(self.group))
    }

    fn turn(&self) {
        self.inbox.turn();
    }
}

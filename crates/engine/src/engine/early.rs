//! Messages for groups that another member has created sooner. If they were dropped, the first election would have to time
//! out, or the first leader would have to wait for a heartbeat before it sends its entries again.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use kontiki_raft::{Body, GroupId, Message, NodeId};

use crate::orders::FIRST_STATE;

/// Limit for the messages that are kept.
const MESSAGES_MAX: usize = 50_000;
/// Limit for the bytes of their payloads.
const BYTES_MAX: usize = 16 << 20;

/// A message for a group that is not here yet.
pub(super) struct EarlyMessage {
    pub from: NodeId,
    pub message: Message,
    pub payloads: Vec<Bytes>,
}

/// The last useful message of each group.
#[derive(Default)]
pub(super) struct Early {
    messages: BTreeMap<GroupId, EarlyMessage>,
    /// When each is forgotten, and the bytes that it counts until then.
    ends: VecDeque<(Duration, GroupId, usize)>,
    bytes: usize,
}

impl Early {
    /// Keeps a request for a vote, or the first entries of a group.
    pub fn keep(&mut self, group: GroupId, mut early: EarlyMessage, until: Duration) {
        let is_first_append =
            matches!(&early.message.body, Body::AppendEntries(append) if append.entries.prev == FIRST_STATE);
        let is_useful = matches!(early.message.body, Body::RequestVote(_))
            || is_first_append && early.message.term == FIRST_STATE.term && !early.payloads.is_empty();
        let bytes = early.payloads.iter().map(Bytes::len).sum::<usize>();
        if is_useful && self.ends.len() < MESSAGES_MAX && self.bytes + bytes <= BYTES_MAX {
            // A payload is a part of a connection's buffer, and would keep all of that in memory.
            early.payloads.iter_mut().for_each(|payload| *payload = Bytes::copy_from_slice(payload));
            self.messages.insert(group, early);
            self.ends.push_back((until, group, bytes));
            self.bytes += bytes;
        }
    }

    pub fn take(&mut self, group: GroupId) -> Option<EarlyMessage> {
        self.messages.remove(&group)
    }

    /// Forgets the messages whose time is over.
    pub fn expire(&mut self, now: Duration) {
        while let Some(&(_, group, bytes)) = self.ends.front().filter(|(until, ..)| *until <= now) {
            self.ends.pop_front();
            self.messages.remove(&group);
            self.bytes -= bytes;
        }
    }
}

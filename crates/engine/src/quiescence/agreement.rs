//! The agreement between a group's replicas that lets them quiesce.

use std::time::Duration;

use kontiki_raft::{GroupId, Index, Node, NodeId, RoleKind, Term};

/// The leadership of a group in a term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Reign {
    pub group: GroupId,
    pub term: Term,
}

/// A leader's question whether a follower relies on its process. The answer repeats it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Offer {
    pub reign: Reign,
    /// Distinguishes answers to this question from late answers to an earlier question.
    pub number: u64,
}

/// What two processes have agreed on for one replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Reliance {
    /// No agreement: the replica needs ticks.
    #[default]
    None,
    /// This replica leads, and others may rely on it.
    Given {
        /// The term in which it leads.
        term: Term,
        /// The configuration whose members may rely on it.
        members: Index,
    },
    /// This replica follows, and relies on the leader of this term.
    Taken { term: Term, leader: NodeId },
    /// This replica has stopped relying on the leader of this term, and that leader may not know.
    Doubted(Term),
}

impl Reliance {
    /// The agreement that fits the present role and term of a replica.
    pub fn of(node: &Node) -> Reliance {
        match node.leader() {
            _ if node.role() == RoleKind::Leader => {
                Reliance::Given { term: node.term(), members: node.configuration_index() }
            }
            Some(leader) if !node.suspects_leader() => Reliance::Taken { term: node.term(), leader },
            Some(_) | None => Reliance::None,
        }
    }
}

/// Whether the followers of a leader rely on it.
#[derive(Debug, Default)]
pub(crate) enum Agreement {
    /// The followers must be asked.
    #[default]
    Open,
    Asked(Box<Question>),
    /// Every follower whose process is reachable relies on the leader. This holds for the whole term, regardless of
    /// writes.
    Reached,
}

/// An [`Offer`] that not all followers have accepted.
#[derive(Debug)]
pub(crate) struct Question {
    pub number: u64,
    /// When it was last sent.
    pub sent: Duration,
    pub agreed: Vec<NodeId>,
}

impl Agreement {
    /// Records that a follower has accepted the offer with this number. Returns false if that changes nothing.
    pub fn note(&mut self, from: NodeId, number: u64) -> bool {
        let Agreement::Asked(question) = self else { return false };
        let is_news = question.number == number && !question.agreed.contains(&from);
        if is_news {
            question.agreed.push(from);
        }
        is_news
    }
}

//! The roles of Figure 3.3, and what a follower and a candidate know. `leader.rs` has the data of a leader.

use crate::interface::RoleKind;
use crate::leader::Leader;
use crate::pack::{Pack, Packer, Unpacker, pack_fields};
use crate::types::{Index, LogPosition, NodeId};

/// A role, with the data that only this role has.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Role {
    Follower(Follower),
    PreCandidate(Votes),
    Candidate(Votes),
    Leader(Box<Leader>),
}

/// What a follower knows about the log of the leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Follower {
    /// Up to here, messages of the current term have shown that both logs are equal. The follower commits nothing
    /// beyond it (bugs C02, C04).
    pub(crate) verified: Index,
    /// What this follower has last acknowledged to the leader.
    pub(crate) acknowledged: Index,
    /// The highest commit index that the leader has sent in a heartbeat. The leader believes that everything up to here
    /// is on this replica's disk.
    pub(crate) heartbeat_commit: Index,
    /// The membership session that the leader has last named. Every reply repeats it (bug M30).
    pub(crate) session: Index,
    /// A request is still to be answered, even if nothing more becomes durable.
    pub(crate) reply_due: bool,
}

/// The replies to a candidate, including its own vote. Each voter counts at most once (bug V16).
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Votes(Vec<Vote>);

/// The reply of one voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Vote {
    pub(crate) voter: NodeId,
    pub(crate) granted: bool,
    /// The last entry in the voter's log.
    pub(crate) last: LogPosition,
}

impl Votes {
    /// Records the reply of a voter, unless there is an earlier one.
    pub(crate) fn record(&mut self, vote: Vote) {
        if self.of(vote.voter).is_none() {
            self.0.push(vote);
        }
    }

    /// Whether a voter has granted its vote; none if it has not replied.
    pub(crate) fn of(&self, voter: NodeId) -> Option<bool> {
        self.0.iter().find(|vote| vote.voter == voter).map(|vote| vote.granted)
    }

    /// Who has replied, and whether it granted its vote.
    pub(crate) fn all(&self) -> impl Iterator<Item = (NodeId, bool)> + '_ {
        self.0.iter().map(|vote| (vote.voter, vote.granted))
    }

    /// The voter with the most complete log.
    pub(crate) fn best(&self) -> Option<Vote> {
        self.0.iter().max_by_key(|vote| (vote.last, vote.voter)).copied()
    }
}

impl Role {
    pub(crate) fn kind(&self) -> RoleKind {
        match self {
            Role::Follower(_) => RoleKind::Follower,
            Role::PreCandidate(_) => RoleKind::PreCandidate,
            Role::Candidate(_) => RoleKind::Candidate,
            Role::Leader(_) => RoleKind::Leader,
        }
    }
}

pack_fields!(Follower { verified, acknowledged, heartbeat_commit, session, reply_due });
pack_fields!(Votes { 0 });
pack_fields!(Vote { voter, granted, last });

impl Pack for Role {
    fn pack(&self, out: &mut Packer) {
        match self {
            Role::Follower(follower) => {
                0_u32.pack(out);
                follower.pack(out);
            }
            Role::PreCandidate(votes) => {
                1_u32.pack(out);
                votes.pack(out);
            }
            Role::Candidate(votes) => {
                2_u32.pack(out);
                votes.pack(out);
            }
            Role::Leader(leader) => {
                3_u32.pack(out);
                leader.pack(out);
            }
        }
    }

    fn unpack(from: &mut Unpacker<'_>) -> Role {
        match u32::unpack(from) {
            0 => Role::Follower(Pack::unpack(from)),
            1 => Role::PreCandidate(Pack::unpack(from)),
            2 => Role::Candidate(Pack::unpack(from)),
            _ => Role::Leader(Box::new(Pack::unpack(from))),
        }
    }
}

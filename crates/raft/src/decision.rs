//! What a replica decides, and why. Tests, traces and metrics all use these values.
//!
//! Every decision is passed as a closure, so that nothing is built if nobody listens.

use std::fmt;

use crate::configuration::Exclusion;
use crate::types::{Index, LogPosition, NodeId, Term};

/// A decision of a replica, with its reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Decision {
    /// No leader was heard for an election timeout.
    ElectionTimedOut {
        /// The number of ticks that the replica has waited.
        after: u32,
    },
    /// The election timeout has passed, but this replica does not start an election.
    StaysQuiet(Quiet),
    /// A message came from a newer term, and this replica has adopted it.
    TermAdopted {
        /// The newer term.
        term: Term,
        /// The sender of the message.
        from: NodeId,
    },
    /// A vote or a pre-vote was granted.
    VoteGranted {
        /// The candidate.
        to: NodeId,
        /// The term of the vote.
        term: Term,
        /// It was a pre-vote (§9.6).
        pre_vote: bool,
    },
    /// A vote or a pre-vote was refused.
    VoteRefused {
        /// The candidate.
        to: NodeId,
        /// The term of the vote.
        term: Term,
        /// It was a pre-vote (§9.6).
        pre_vote: bool,
        /// The reason.
        why: VoteRefusal,
    },
    /// An election or a pre-vote has a result.
    ElectionDecided {
        /// The term of the election.
        term: Term,
        /// It was a pre-vote (§9.6).
        pre_vote: bool,
        /// Whether this replica has won.
        won: bool,
    },
    /// Entries were refused, because the one before them is not in the log.
    AppendRefused {
        /// The entry before them.
        prev: LogPosition,
        /// The last entry that may be in both logs.
        hint: LogPosition,
    },
    /// Entries that the leader does not have were removed.
    Truncated {
        /// The first of them.
        first: Index,
        /// The last index of the log until then.
        last: Index,
    },
    /// A quorum has entries of an earlier term. That alone commits nothing (§3.6.2).
    NotCommittedYet {
        /// The last entry that a quorum has.
        held: LogPosition,
    },
    /// Entries were committed, because a quorum has them on disk.
    Committed {
        /// The last committed index.
        up_to: Index,
    },
    /// The leader looks for an earlier entry that both logs have.
    Probes {
        /// The follower.
        peer: NodeId,
        /// The next request has the entries after this one.
        behind: Index,
    },
    /// A follower's disk has lost entries that it had acknowledged. The leader looks for the last entry that both logs
    /// have.
    Forgotten {
        /// The follower.
        peer: NodeId,
        /// The last index that it had acknowledged.
        held: Index,
    },
    /// A follower needs entries that are compacted.
    SendsSnapshot {
        /// The follower.
        peer: NodeId,
        /// The next index that it needs.
        next: Index,
    },
    /// The leader has stepped down.
    StepsDown(StepDown),
    /// The leader is probably dead, because the connection to it broke, or it has stepped down.
    Suspects(NodeId),
    /// The leader transfers its leadership.
    HandsOver {
        /// The target.
        to: NodeId,
        /// The target has the whole log and was told to start an election.
        told: bool,
    },
    /// A transfer was given up.
    HandoverFailed {
        /// The target.
        to: NodeId,
    },
    /// A message was ignored.
    Ignores {
        /// The sender.
        from: NodeId,
        /// The reason.
        why: Ignored,
    },
    /// Another configuration is in force.
    MembershipChanged {
        /// The index of the configuration.
        at: Index,
        /// Whether it is joint.
        joint: bool,
    },
    /// This replica is not a member.
    Excluded(Exclusion),
    /// There is no leader, and this replica's log is not complete enough to win an election. It asks a voter with a
    /// newer log for the missing entries.
    Pulls {
        /// The voter.
        from: NodeId,
        /// The last entry in the voter's log.
        last: LogPosition,
    },
    /// The leader has answered a read by its lease, without asking its followers.
    ReadByLease,
    /// By order of the operator, this replica continues as the only member.
    GoesOnAlone,
}

/// Why a vote was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum VoteRefusal {
    /// The voter's own log is newer (§3.6.1).
    LogIsNewer {
        /// The last entry in the voter's log.
        own: LogPosition,
        /// The last entry in the candidate's log.
        theirs: LogPosition,
    },
    /// Another candidate has the vote of this term.
    Voted(NodeId),
    /// The voter hears from a leader, or leads itself (§4.2.3).
    LeaderIsHeard(Option<NodeId>),
    /// The voter has promised a leader to vote for nobody else (§6.4.1).
    Promised {
        /// The number of ticks for which the promise still holds.
        ticks_left: u32,
    },
    /// The proposed term is not newer than the voter's own term.
    TermHasBegun(Term),
    /// The voter waits to be added to an existing group. A candidate with an empty log cannot lead that group.
    #[doc(alias = "bootstrap")]
    FoundsAnother,
}

/// Why a replica does not start an election after its election timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Quiet {
    /// It is not a voter in the configuration in force.
    NoVoter,
    /// It was told that it is not a member.
    Excluded,
    /// Its priority is zero, so it leads only after an explicit transfer.
    PriorityZero,
    /// It has promised a leader not to elect another one.
    Promised,
    /// The disk has not yet written its last candidacy.
    DiskIsSlow,
}

/// Why a leader has stepped down.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum StepDown {
    /// No quorum was heard for an election timeout (§6.2).
    NoQuorum,
    /// There is a newer term.
    NewerTerm(Term),
    /// It is no longer a voter, and that is committed (§4.2.2).
    NoVoter,
    /// The process was paused, or time has passed that was not counted.
    Paused,
}

/// Why a message was ignored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Ignored {
    /// Parts of the message contradict each other.
    Malformed,
    /// The sender has another disk than the member (bugs M28, M29).
    #[doc(alias("foreign member", "unknown incarnation"))]
    Stranger,
    /// The reply belongs to another membership session of the sender (bug M30).
    OtherSession,
    /// A committed configuration does not contain the sender.
    NoMember,
}

impl fmt::Display for Decision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let asked = |pre_vote: bool| if pre_vote { "pre-vote" } else { "vote" };
        match self {
            Decision::ElectionTimedOut { after } => write!(f, "no message from a leader for {after} ticks"),
            Decision::StaysQuiet(why) => write!(f, "does not campaign: {why}"),
            Decision::TermAdopted { term, from } => write!(f, "term {term} adopted from {from}"),
            Decision::VoteGranted { to, term, pre_vote } => {
                write!(f, "{} granted to {to} for term {term}", asked(*pre_vote))
            }
            Decision::VoteRefused { to, pre_vote, why, .. } => {
                write!(f, "{} refused to {to}: {why}", asked(*pre_vote))
            }
            Decision::ElectionDecided { term, pre_vote, won } => {
                let what = if *pre_vote { "pre-vote" } else { "election" };
                write!(f, "{what} for term {term}: {}", if *won { "won" } else { "lost" })
            }
            Decision::AppendRefused { prev, hint } => {
                write!(f, "entries rejected: {prev} is not in the log, but {hint} may match")
            }
            Decision::Truncated { first, last } => write!(f, "entries {first}..{last} truncated"),
            Decision::NotCommittedYet { held } => {
                write!(f, "not committed: a quorum has {held}, but that entry is from an earlier term")
            }
            Decision::Committed { up_to } => write!(f, "committed up to {up_to}: replicated on a quorum"),
            Decision::Probes { peer, behind } => write!(f, "probes the log of {peer} after index {behind}"),
            Decision::Forgotten { peer, held } => {
                write!(f, "{peer} has lost entries that it had acknowledged, up to index {held}")
            }
            Decision::SendsSnapshot { peer, next } => write!(f, "{peer} needs {next}, which is compacted"),
            Decision::StepsDown(why) => write!(f, "steps down: {why}"),
            Decision::Suspects(leader) => write!(f, "suspects that {leader} is no longer the leader"),
            Decision::HandsOver { to, told: false } => write!(f, "will transfer leadership to {to}"),
            Decision::HandsOver { to, told: true } => {
                write!(f, "transfers leadership to {to}, whose log is up to date")
            }
            Decision::HandoverFailed { to } => write!(f, "remains the leader: {to} did not take over"),
            Decision::Ignores { from, why } => write!(f, "ignores {from}: {why}"),
            Decision::MembershipChanged { at, joint: false } => write!(f, "configuration {at} is in force"),
            Decision::MembershipChanged { at, joint: true } => write!(f, "joint configuration {at} is in force"),
            Decision::Excluded(exclusion) => write!(f, "is excluded: {exclusion}"),
            Decision::Pulls { from, last } => write!(f, "fetches entries from {from}, whose log ends at {last}"),
            Decision::ReadByLease => write!(f, "read served by lease"),
            Decision::GoesOnAlone => write!(f, "continues as the only member (forced recovery)"),
        }
    }
}

impl fmt::Display for VoteRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            VoteRefusal::LogIsNewer { own, theirs } => write!(f, "log {own} is newer than {theirs}"),
            VoteRefusal::Voted(candidate) => write!(f, "already voted for {candidate}"),
            VoteRefusal::LeaderIsHeard(Some(leader)) => write!(f, "the leader {leader} is still active"),
            VoteRefusal::LeaderIsHeard(None) => write!(f, "this replica is the leader"),
            VoteRefusal::Promised { ticks_left } => write!(f, "a leader's lease lasts for {ticks_left} more ticks"),
            VoteRefusal::TermHasBegun(term) => write!(f, "term {term} has begun"),
            VoteRefusal::FoundsAnother => write!(f, "waiting to be added to an existing group"),
        }
    }
}

impl fmt::Display for Quiet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Quiet::NoVoter => "is not a voter",
            Quiet::Excluded => "is not a member",
            Quiet::PriorityZero => "has priority 0",
            Quiet::Promised => "a leader's lease has not expired",
            Quiet::DiskIsSlow => "its previous vote for itself is not persisted yet",
        })
    }
}

impl fmt::Display for StepDown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StepDown::NoQuorum => f.write_str("lost contact with the quorum"),
            StepDown::NewerTerm(term) => write!(f, "term {term} has begun"),
            StepDown::NoVoter => f.write_str("is no longer a voter"),
            StepDown::Paused => f.write_str("the process was paused"),
        }
    }
}

impl fmt::Display for Ignored {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Ignored::Malformed => "the message contradicts itself",
            Ignored::Stranger => "the configuration records a different incarnation for the sender",
            Ignored::OtherSession => "the response belongs to a different membership session",
            Ignored::NoMember => "the sender is not a member",
        })
    }
}

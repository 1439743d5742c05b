//! What a driver gives to a replica ([`Input`]), and what it has to do for it ([`Effect`]).

use std::error::Error;
use std::fmt;
use std::sync::Arc;

use crate::configuration::{ChangeRefusal, Configuration, Exclusion, MemberChange};
use crate::message::{Message, SnapshotMeta};
use crate::types::{HardState, Incarnation, Index, LogPosition, NodeId, ReadId, Term, TermRuns, Ticket};

/// Something that has happened.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Input {
    /// One unit of time has passed.
    Tick,
    /// A message from another member has arrived. If it has entries, the driver keeps their bytes until it has carried
    /// out the effects of this step.
    Receive {
        /// The sender. The transport must have authenticated it.
        from: NodeId,
        /// The message.
        message: Message,
    },
    /// Appends commands to the log. The same step answers with an [`Effect::Persist`] that has [`Content::Proposals`],
    /// or with [`Effect::ProposalRefused`].
    Propose {
        /// The number of entries.
        count: u64,
        /// The size of all entries in bytes, for [`Settings::uncommitted_bytes_max`].
        bytes: u64,
    },
    /// Asks for the index that must be applied before a read that starts now is linearizable.
    Read(ReadId),
    /// All writes up to this ticket are durable.
    Persisted(Ticket),
    /// The state machine has applied all entries up to this index.
    Applied(Index),
    /// The driver has removed the entries up to this index from the log, because a checkpoint contains them.
    Compacted(Index),
    /// The transfer of a snapshot to `to` has ended.
    SnapshotSent {
        /// The receiver.
        to: NodeId,
        /// The position of the snapshot if it arrived completely and was installed, or none if it failed.
        installed: Option<LogPosition>,
    },
    /// A snapshot has arrived completely, and is on disk beside the current state. The answer is
    /// [`Effect::InstallSnapshot`] if the snapshot is still useful.
    SnapshotReceived(SnapshotMeta),
    /// The connection to a member was closed or refused, so its process is probably dead (decision 7).
    Suspect(NodeId),
    /// Transfers leadership to a member, or to the voter with the most complete log (§3.10).
    TransferLeadership(Option<NodeId>),
    /// Starts an election now, with a pre-vote first if the settings say so.
    Campaign,
    /// Changes the membership in one step. The same step answers with an [`Effect::Persist`] that has
    /// [`Content::Configuration`], or with [`Effect::ChangeRefused`]. The change is finished when a configuration that
    /// contains it and is not joint is committed.
    ChangeMembership(Vec<MemberChange>),
    /// The process was paused, or time has passed that no tick has counted. Nobody knows how long that was, and the
    /// others may have elected a new leader. So a leader gives up its lease and steps down (bug G11).
    Paused,
    /// A quorum of the group is lost for ever, and the operator has decided that this replica continues as the only
    /// member, with the entries that it has.
    ///
    /// This breaks the rules of Raft on purpose. Entries that were committed but are not in this log are lost. If
    /// another member is still running, there are two groups from now on. Use it only by order of an operator.
    ForceNewCluster,
}

/// Something that the driver must do. The driver can carry out every effect at once: if an effect depends on a write
/// that is not durable yet, the replica returns it only after [`Input::Persisted`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Effect {
    /// Write this to disk, in the order of the effects. Report the ticket with [`Input::Persisted`] when it is durable.
    Persist(Persist),
    /// Send a message. With `AppendEntries` and `Pulled`, also send the bytes of the entries `prev.index + 1 ..= last`.
    Send {
        /// The receiver.
        to: NodeId,
        /// The message.
        message: Message,
    },
    /// The entries up to this index are committed. Apply them in order.
    Committed(Index),
    /// Reads of this batch can be served when the state machine has applied `index`.
    ReadReady {
        /// The batch.
        id: ReadId,
        /// The index that must be applied first.
        index: Index,
    },
    /// Reads of this batch cannot be served now, because there is no leader or it has changed. Ask again, or tell the
    /// client.
    ReadRefused(ReadId),
    /// The proposal of this step was refused. Nothing was added to the log.
    ProposalRefused(Refusal),
    /// The change of the membership in this step was refused. Nothing was added to the log.
    ChangeRefused(ChangeRefusal),
    /// This replica was told that it is not a member. It starts no more elections. The driver should stop it and tell
    /// the operator.
    Excluded(Exclusion),
    /// Send the newest snapshot to a member that needs compacted entries, and report the end with
    /// [`Input::SnapshotSent`].
    SendSnapshot {
        /// The receiver.
        to: NodeId,
        /// The snapshot must contain this index, and its configuration must have voters. A replica that was added to
        /// its group learns the voters only when it applies the entry that added it. Until then, its snapshots have
        /// none.
        at_least: Index,
    },
    /// Replace the state machine and the log with the received snapshot. The log is then empty and begins after it.
    InstallSnapshot(SnapshotMeta),
    /// The role, the term or the known leader has changed.
    LeadershipChanged(Leadership),
}

/// A write to disk. First the hard state is written, then the entries from `append.first` on are replaced.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Persist {
    /// The ticket to report when the write is durable.
    pub ticket: Ticket,
    /// The new term and vote, if they have changed. They are written as one record.
    pub hard_state: Option<HardState>,
    /// The new entries, if there are any.
    pub append: Option<Append>,
}

/// Entries to write. The same record removes everything that the log has from `first` on.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Append {
    /// The index of the first entry.
    pub first: Index,
    /// The index of the last entry.
    pub last: Index,
    /// The terms of the entries `first ..= last`.
    pub runs: TermRuns,
    /// Where the bytes of the entries come from.
    pub content: Content,
}

/// Where the bytes of new entries come from.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Content {
    /// The commands of the [`Input::Propose`] in this step, in order.
    Proposals,
    /// The entries that came with the `AppendEntries` or `Pulled` message in this step, from the index `first` on.
    /// Earlier ones are already in the log.
    Received,
    /// An entry without a command. A new leader writes it to commit the entries of earlier leaders (§3.6.2).
    Blank,
    /// An entry with a configuration.
    Configuration(Arc<Configuration>),
}

/// Why a proposal was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Refusal {
    /// This replica is not the leader. Contains the leader, if it is known.
    NotLeader(Option<NodeId>),
    /// The leader is transferring its leadership.
    Transferring,
    /// Too many bytes are waiting to be committed.
    TooMuchUncommitted,
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Refusal::NotLeader(None) => write!(f, "this member is not the leader, and no leader is known; retry later"),
            Refusal::NotLeader(Some(leader)) => write!(f, "this member is not the leader; retry on {leader}"),
            Refusal::Transferring => write!(f, "a leadership transfer is in progress; retry on the new leader"),
            Refusal::TooMuchUncommitted => write!(f, "the leader has too much uncommitted data; retry later"),
        }
    }
}

impl Error for Refusal {}

/// What a replica knows about the leadership of its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Leadership {
    /// The current term of this replica.
    pub term: Term,
    /// The leader of that term, if it is known.
    pub leader: Option<NodeId>,
    /// The role of this replica.
    pub role: RoleKind,
}

/// The roles of Figure 3.3, and the pre-candidate of §9.6.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum RoleKind {
    /// Follows a leader, or waits for one.
    Follower,
    /// Asks the others whether they would vote for it. This disturbs nobody.
    PreCandidate,
    /// Has started an election.
    Candidate,
    /// Replicates its log to the others.
    Leader,
}

/// The sizes of entries, which only the driver's log knows.
pub trait EntrySizes {
    /// Finds out how many of the entries `first ..= last` fit into `bytes_max`; at least one always counts as fitting.
    /// Returns the last index that fits, and the size of the entries up to it.
    fn fit(&self, first: Index, last: Index, bytes_max: u64) -> (Index, u64);

    /// False if a follower's entries from `first` on should wait, for example because reading them would slow the disk down.
    /// Each further flush asks again. It is asked only about committed entries, and only while a quorum
    /// keeps up without that follower.
    fn may_send(&self, _first: Index) -> bool {
        true
    }
}

/// Everything that a replica needs to start.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Start {
    /// The identity of this replica.
    pub id: NodeId,
    /// The disk of this replica, or none if the driver does not distinguish disks.
    pub incarnation: Option<Incarnation>,
    /// The term and the vote that were recovered from disk.
    pub hard_state: HardState,
    /// The entry before the first one in the log, or [`LogPosition::START`] if nothing was ever compacted.
    pub compacted: LogPosition,
    /// The terms of the entries in the log, oldest first.
    pub runs: TermRuns,
    /// The last index in the log. If the log is empty, this is `compacted.index`.
    pub last: Index,
    /// The configuration in force at `applied`. It is empty if the replica waits to be added to a group.
    pub configuration: Arc<Configuration>,
    /// All configurations among the entries of the log, oldest first, including those before `applied`.
    pub configurations: Vec<(Index, Arc<Configuration>)>,
    /// The last index that the state machine has applied. It is known to be committed.
    pub applied: Index,
    /// The seed for random numbers. It should be different at each start.
    pub seed: u64,
    /// The settings. Groups with the same settings can share them.
    pub settings: Arc<Settings>,
}

/// The settings of a replica. Times are in ticks of the driver.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Settings {
    /// A replica starts an election after this many ticks without a leader and a random part. The random part is at
    /// most a quarter of this time; without pre-vote and after a split vote it is at most as long as this time (§3.4).
    pub election_timeout_ticks: u32,
    /// The time between two heartbeats of a leader. It should be at most a fifth of the election timeout.
    pub heartbeat_interval_ticks: u32,
    /// Ask for pre-votes before an election (§9.6).
    pub pre_vote: bool,
    /// A leader steps down if it has not heard from a quorum for an election timeout (§6.2).
    pub check_quorum: bool,
    /// Tell followers at once when the commit index moves, even if there is nothing else to send. Otherwise they learn
    /// it from the next entries or the next heartbeat. That saves two messages for each single commit, but followers
    /// apply it later, by up to the time between two heartbeats.
    pub tell_commit_at_once: bool,
    /// The largest size of the entries in one message. A single larger entry is sent alone.
    pub append_bytes_max: u64,
    /// How many messages with entries may be on their way to one follower.
    pub inflight_messages_max: usize,
    /// How many bytes of entries may be on their way to one follower.
    pub inflight_bytes_max: u64,
    /// How many bytes may wait at the leader until they are committed and on its own disk. Further proposals are
    /// refused.
    pub uncommitted_bytes_max: u64,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            election_timeout_ticks: 10,
            heartbeat_interval_ticks: 1,
            pre_vote: true,
            check_quorum: true,
            tell_commit_at_once: true,
            append_bytes_max: 1 << 20,
            inflight_messages_max: 64,
            inflight_bytes_max: 16 << 20,
            uncommitted_bytes_max: 256 << 20,
        }
    }
}

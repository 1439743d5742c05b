//! What a standby stores about its source, and the commands that change it. `docs/internals/standby.md` explains the
//! protocol.
//!
//! These types are encoded with postcard, so the order of their fields and variants is part of the format.

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::request::{Accounts, KeyValue};

/// The first byte of an encoded record, command, request or response.
const VERSION: u8 = 1;

/// The replication between this store and one other.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Record {
    /// Which of the two stores this is.
    pub role: Role,
    /// The other store.
    pub peer: Peer,
    /// Only keys with this prefix are replicated. Empty for all keys.
    pub prefix: Bytes,
    /// The state of the replication.
    pub phase: Phase,
    /// A random number that changes with every copy and every cutover. Commands from before a change are refused.
    pub epoch: u64,
    /// The epochs of the last cutovers, oldest first. A request to raise one of their fences may still be under way.
    /// The list includes the cutovers that replaced this store, and is carried over to the next record.
    pub cutovers: Vec<u64>,
    /// Identifies the version of the source's users and roles that was copied last.
    pub accounts_mark: Option<u64>,
    /// The revision at which the last copy ended, or zero.
    pub copied_revision: i64,
    /// The follower's last report.
    pub report: Report,
}

/// The part that a store has in a replication.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Role {
    /// This store is the standby.
    Standby,
    /// The standby is an etcd, which cannot store a record without changing its revision. Its source stores it instead.
    SourceOfEtcd,
}

/// The other store.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Peer {
    /// The ID in its responses.
    pub cluster_id: u64,
    /// Its addresses, as the follower was given them.
    pub endpoints: String,
    /// True if `kontiki import` has created the record. Only then may an import promote the standby without a fence.
    pub is_import: bool,
}

/// The state of a replication.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Phase {
    /// A snapshot is being copied. The keys do not form a state that the source ever had.
    Copying {
        /// The snapshot's compacted revision. Versions up to there may be missing.
        floor: i64,
    },
    /// The standby has exactly the keys that the source had at the standby's revision.
    Following,
    /// A cutover has begun, so the source may be fenced.
    Fencing,
    /// The source is fenced, and the standby has all of its data. Clients may be switched.
    Drained,
    /// A cutover was given up, and its fence must be lifted.
    Aborting,
    /// The standby has taken over.
    Promoted {
        /// The revision at which it began to accept writes.
        revision: i64,
        /// How it has done so.
        takeover: Takeover,
    },
}

/// How a standby takes over. The first two variants have the encodings of `false` and `true`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Takeover {
    /// The source was fenced and drained.
    Drained,
    /// By force. The source has been sealed since, or the operator looks after it.
    Forced,
    /// By force, and the source has yet to be sealed. This needs feature level 1.
    Contested,
    /// By force, beside a source that must never be sealed. This needs feature level 1.
    Independent,
}

/// A place in a store's history, as `kontiki-history` encodes it.
pub type EncodedPlace = [u8; 16];

/// What the follower has last observed. Times are milliseconds since 1970, by the clock of the store with the record.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Report {
    /// A random number that identifies the follower's process. A cutover uses its epoch.
    pub follower: u64,
    /// The time of the report.
    pub at_ms: u64,
    /// When the source last responded.
    pub source_seen_ms: u64,
    /// The source's revision at that time. In the report of a cutover, the revision that the source may reach.
    pub source_revision: i64,
    /// The standby's revision.
    pub standby_revision: i64,
    /// The standby has every write that the source acknowledged before this time. Zero until the first copy has ended.
    pub current_at_ms: u64,
    /// The last comparison that has finished.
    pub comparison: Option<Comparison>,
    /// What holds up the follower.
    pub trouble: Option<String>,
    /// Since when all reports have had a trouble.
    pub trouble_since_ms: u64,
}

/// The result of comparing both stores at one revision.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Comparison {
    /// That revision.
    pub revision: i64,
    /// When the comparison ended.
    pub at_ms: u64,
    /// The number of keys that were found equal.
    pub keys: u64,
    /// The first difference.
    pub difference: Option<String>,
}

impl Record {
    /// True if the fence belongs to one of the [`cutovers`](Record::cutovers).
    #[must_use]
    pub fn has_cutover_of(&self, fence: Fence) -> bool {
        self.cutovers.iter().any(|epoch| fence.is_of(*epoch))
    }

    /// True if this store rejects the writes of clients.
    #[must_use]
    pub fn is_standby(&self) -> bool {
        self.role == Role::Standby && !self.is_promoted()
    }

    /// The comparison that has found a difference. Until the record is created again, the standby accepts no further data,
    /// because it may hold the last copy of writes that its source has lost.
    #[must_use]
    pub fn difference(&self) -> Option<&Comparison> {
        self.report.comparison.as_ref().filter(|comparison| comparison.difference.is_some())
    }

    /// True if the standby has taken over from a source that may still accept writes.
    #[must_use]
    pub fn is_contested(&self) -> bool {
        matches!(self.phase, Phase::Promoted { takeover: Takeover::Contested, .. })
    }

    /// True if the standby has taken over.
    #[must_use]
    pub fn is_promoted(&self) -> bool {
        matches!(self.phase, Phase::Promoted { .. })
    }
}

/// One revision of the source.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revision {
    /// Its number.
    pub revision: i64,
    /// Its puts and deletions, in order. As in etcd's events, a deletion has version zero.
    pub changes: Vec<KeyValue>,
}

/// Consecutive revisions of the source.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replay {
    /// The standby must have reached this revision. It skips those of the batch that it already has.
    pub after: i64,
    /// Revisions that change no replicated key are left out.
    pub revisions: Vec<Revision>,
    /// The standby's revision afterwards.
    pub until: i64,
}

/// A change that the follower or a cutover makes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StandbyCommand {
    /// The epoch of the record that the sender has seen, or zero if there was no record.
    pub epoch: u64,
    /// What to do.
    pub action: Action,
}

/// The kinds of [`StandbyCommand`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the fields are explained with their variants, or in `Record`")]
pub enum Action {
    /// Creates the record. A store can become a standby only if it is empty, is a standby already, or has been fenced by
    /// a cutover, and only if it is still at `revision`.
    Begin { role: Role, peer: Peer, prefix: Bytes, revision: i64, next_epoch: u64 },
    /// Begins to copy a snapshot.
    BeginCopy { floor: i64, next_epoch: u64 },
    /// Ends the copy.
    FinishCopy,
    /// Applies revisions.
    Replay(Replay),
    /// Creates leases or sets their time to live, and removes leases that have no keys.
    Leases { granted: Vec<(i64, i64)>, ended: Vec<i64> },
    /// Replaces the users and roles. With an etcd as the standby, only the mark is stored.
    Accounts { accounts: Option<Accounts>, mark: u64 },
    /// Compacts the history.
    Compact { revision: i64 },
    /// Stores a report.
    Report(Report),
    /// Begins a cutover.
    BeginCutover { next_epoch: u64 },
    /// Records that the standby has all data of its fenced source.
    Drained,
    /// Gives up a cutover. From now on, it cannot lead to a promotion.
    Abort,
    /// Records that the fence of an aborted cutover has been lifted.
    Resume,
    /// Ends the replication, and raises the standby's revision by `bump`. A forced promotion with a bump also compacts
    /// the history, because clients may know other revisions with the same numbers.
    Promote { bump: u64, takeover: Takeover },
    /// Removes the record of a store that is not a standby.
    Forget,
    /// Stores a part of a command that is too large for one log entry. A part at offset zero discards the earlier ones.
    Stage { offset: u64, bytes: Bytes },
    /// Carries out the command whose parts were stored.
    ApplyStaged { checksum: u32 },
    /// Records that the source of a contested takeover has been sealed, or is gone. This needs feature level 1.
    Settle,
    /// Records a place that the source has reached. This needs feature level 1.
    SourcePlace(EncodedPlace),
}

/// Why a command had no effect. A replay may have applied the revisions before the one that it refuses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refusal {
    /// The epoch, the phase or the revision is not the one that the command expects.
    #[error("the standby's replication state has changed since the request was made")]
    Superseded,
    /// The store has data of its own.
    #[error("the target already contains data")]
    NotEmpty,
    /// A change does not continue the history of its key.
    #[error("revision {revision} is inconsistent with the standby's MVCC history of key \"{}\"", key.escape_ascii())]
    Diverged {
        /// The revision of the change.
        revision: i64,
        /// Its key.
        key: Bytes,
    },
    /// No follower sends such a command.
    #[error("the command is malformed")]
    Malformed,
    /// The sender does not have the role root, or its token is outdated.
    #[error("permission denied")]
    Denied,
    /// The CORRUPT alarm is raised.
    #[error("the standby has a CORRUPT alarm")]
    Corrupt,
}

impl StandbyCommand {
    /// The command as it is stored in the log.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        encode(self)
    }

    /// None if the bytes are not a command of this version.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<StandbyCommand> {
        decode(bytes)
    }

    /// The bytes that count against the quota. Commands that a cutover or a compaction needs count nothing.
    #[must_use]
    pub fn cost(&self) -> u64 {
        match &self.action {
            Action::Replay(replay) => {
                let changes = replay.revisions.iter().flat_map(|revision| &revision.changes);
                changes.filter(|change| change.version != 0).map(|put| put.held_bytes() as u64).sum()
            }
            Action::Stage { bytes, .. } => bytes.len() as u64,
            _ => 0,
        }
    }
}

impl Action {
    /// A name for logs and dumps.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match self {
            Action::Begin { .. } => "standby_begin",
            Action::BeginCopy { .. } => "standby_begin_copy",
            Action::FinishCopy => "standby_finish_copy",
            Action::Replay(_) => "standby_replay",
            Action::Leases { .. } => "standby_leases",
            Action::Accounts { .. } => "standby_accounts",
            Action::Compact { .. } => "standby_compact",
            Action::Report(_) => "standby_report",
            Action::BeginCutover { .. } => "standby_begin_cutover",
            Action::Drained => "standby_drained",
            Action::Abort => "standby_abort",
            Action::Resume => "standby_resume",
            Action::Promote { .. } => "standby_promote",
            Action::Forget => "standby_forget",
            Action::Stage { .. } => "standby_stage",
            Action::ApplyStaged { .. } => "standby_apply_staged",
            Action::Settle => "standby_settle",
            Action::SourcePlace(_) => "standby_source_place",
        }
    }

    /// True if members of release 0.1.3 cannot apply it.
    #[must_use]
    pub fn needs_level(&self) -> bool {
        matches!(
            self,
            Action::Promote { takeover: Takeover::Contested | Takeover::Independent, .. }
                | Action::Settle
                | Action::SourcePlace(_)
        )
    }
}

pub(crate) fn encode<T: Serialize>(value: &T) -> Bytes {
    let mut bytes = vec![VERSION];
    postcard::to_extend(value, &mut bytes).expect("plain data can always be encoded");
    bytes.into()
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    let (value, rest) = postcard::take_from_bytes(bytes.strip_prefix(&[VERSION])?).ok()?;
    rest.is_empty().then_some(value)
}

/// The CORRUPT alarm with which a cutover stops the writes to its source. An alarm has no other data than the ID of a
/// member, so the ID of a member that does not exist tells which cutover it belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fence {
    /// The low bits of the cutover's epoch.
    token: u64,
    /// True for a *seal*: a Kontiki source also stops serving reads, and refuses to disarm its fences.
    pub stops_reads: bool,
}

impl Fence {
    /// The high bits of the ID. In hexadecimal, it begins with `fe9ce`.
    const TAG: u64 = 0xfe9ce0 << 40;
    const STOPS_READS: u64 = 1 << 40;
    const TOKEN: u64 = Fence::STOPS_READS - 1;

    /// The fence that stops only the writes.
    #[must_use]
    pub fn of(epoch: u64) -> Fence {
        Fence { token: epoch & Fence::TOKEN, stops_reads: false }
    }

    /// The fence of the same cutover that stops the reads too.
    #[must_use]
    pub fn stopping_reads(self) -> Fence {
        Fence { stops_reads: true, ..self }
    }

    /// None if a CORRUPT alarm for this member is not a fence.
    #[must_use]
    pub fn read(member: u64) -> Option<Fence> {
        let is_fence = member & !(Fence::STOPS_READS | Fence::TOKEN) == Fence::TAG;
        is_fence.then_some(Fence { token: member & Fence::TOKEN, stops_reads: member & Fence::STOPS_READS != 0 })
    }

    /// An epoch that has this fence.
    pub(crate) fn epoch(self) -> u64 {
        self.token
    }

    /// The ID of the member in the alarm.
    #[must_use]
    pub fn member(self) -> u64 {
        Fence::TAG | self.token | if self.stops_reads { Fence::STOPS_READS } else { 0 }
    }

    /// True if `alarm disarm` must not lift this fence from a Kontiki store that has those fences.
    #[must_use]
    pub fn is_sealed_among(self, raised: &[Fence]) -> bool {
        self.stops_reads || raised.iter().any(|fence| fence.stops_reads)
    }

    /// True if the fence belongs to the cutover with this epoch.
    #[must_use]
    pub fn is_of(self, epoch: u64) -> bool {
        self.token == epoch & Fence::TOKEN
    }
}

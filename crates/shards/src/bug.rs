//! The planted bugs of this crate. `cargo xtask reference` copies their doc comments to
//! `crates/sim/tests/planted-bugs.md`.

pub(crate) use kontiki_raft::planted::planted;
use kontiki_txn::{Guard, Write};

/// A write that was proposed before a split is still applied to the old range after the split.
pub const WRITE_AFTER_SPLIT: u8 = 87;

/// A range accepts writes after it was frozen for a merge.
pub const FROZEN_RANGE_WRITES: u8 = 88;

/// A replica serves reads without confirming them with a quorum.
pub const READ_WITHOUT_QUORUM: u8 = 89;

/// A new leader of the placement service relies on its own clock alone, so timestamps can go backwards.
pub const TIMESTAMPS_GO_BACK: u8 = 90;

/// A leader does not track the timestamps of reads, so it can choose a commit timestamp below an earlier read.
pub const COMMIT_BELOW_READ: u8 = 91;

/// Only the leader stores a lock, so a leader change loses the lock.
pub const LOCK_ONLY_AT_LEADER: u8 = 92;

/// Garbage collection removes versions up to the newest read instead of the safe point.
pub const GARBAGE_COLLECTED_EARLY: u8 = 93;

/// A merge loses the first row of the range that it absorbs.
pub const MERGE_LOSES_ROWS: u8 = 94;

/// A prewrite that arrives after its commit locks the key again, and the lock cannot be resolved.
pub const LATE_PREWRITE_LOCKS: u8 = 110;

/// The safe point advances past service safe points that were registered during the garbage collection run.
pub const SAFE_POINT_PASSES_SERVICE: u8 = 111;

/// A range splits at a raw key of API version 1 although the cluster has transactional data.
pub const SPLIT_AT_PLAIN_KEY: u8 = 112;

/// A store trusts its own wall clock, regardless of the clocks of the other stores.
pub const OWN_CLOCK_TRUSTED: u8 = 120;

/// After its wall clock jumps, a store keeps using the clock until the next comparison with the other stores.
pub const JUMP_UNNOTICED: u8 = 121;

/// A store keeps its leaderships although its clock is wrong or it cannot reach the placement service.
pub const UNFIT_LEADER_STAYS: u8 = 122;

/// A store keeps serving clients although another cluster contacts it at the address of one of that cluster's stores.
pub const CLAIMED_STORE_SERVES: u8 = 123;

/// A single-store cluster keeps serving clients although its `--join` flag names another cluster.
pub const FORGOTTEN_JOIN_SERVES: u8 = 124;

/// The stores bootstrap a cluster although one of the stores in `--join` is unreachable.
pub const SILENCE_COUNTS_AS_EMPTY: u8 = 125;

/// A store runs on an outdated copy of its data directory.
pub const OLDER_COPY_RUNS: u8 = 126;

/// A resolved timestamp advances past a lock.
pub const RESOLVED_PAST_LOCK: u8 = 140;

/// After a split, the version index of the new range claims to cover the time before the split.
pub const FEED_MISSES_SPLIT: u8 = 141;

/// A follower considers a timestamp resolved before it has applied the entries up to that timestamp.
pub const RESOLVED_BEFORE_APPLIED: u8 = 142;

/// A restore keeps versions that are newer than the timestamp of the backup.
pub const BACKUP_KEEPS_LATER_VERSIONS: u8 = 143;

/// A layer of an incremental backup does not record deleted rows.
pub const LAYER_MISSES_REMOVAL: u8 = 144;

// Described in `kontiki-shards-recovery`.
pub const RECOVERY_NOT_RECORDED: u8 = 160;

/// `DeleteRange` always drops the rows and records no discontinuity.
pub const DESTRUCTION_NOT_RECORDED: u8 = 161;

/// Only the first page of old locks is examined, so harmless locks hide the lock that blocks a change feed.
pub const ONLY_FIRST_LOCKS_CLEARED: u8 = 162;

/// A forced recovery abandons keys that only an outdated replica has.
pub const OUTDATED_REPLICAS_IGNORED: u8 = 163;

/// In a forced recovery, a replica that is frozen for a merge keeps its bounds although a newer range overlaps them.
pub const FROZEN_REPLICA_KEEPS_BOUNDS: u8 = 164;

/// The writes that do not see the versions of their keys with [`LATE_PREWRITE_LOCKS`]: the prewrite that takes the lock,
/// and the request that could remove it.
pub fn overlooks_own_commit(write: &Write) -> bool {
    match write {
        Write::Prewrite(prewrite) => {
            let is_unchecked = prewrite.for_update.is_some() && !prewrite.is_retry;
            is_unchecked && prewrite.mutations.iter().all(|mutation| mutation.guard == Guard::None)
        }
        Write::Resolve { fates, .. } => fates.iter().all(|(_, commit)| commit.is_some()),
        _ => false,
    }
}

//! The planted bugs of this crate. The numbers are those of `docs/internals/planted-bugs.md`.

pub(crate) use kontiki_raft::planted::planted;
use kontiki_txn::{Guard, Write};

pub const WRITE_AFTER_SPLIT: u8 = 87;
pub const FROZEN_RANGE_WRITES: u8 = 88;
pub const READ_WITHOUT_QUORUM: u8 = 89;
pub const TIMESTAMPS_GO_BACK: u8 = 90;
pub const COMMIT_BELOW_READ: u8 = 91;
pub const LOCK_ONLY_AT_LEADER: u8 = 92;
pub const GARBAGE_COLLECTED_EARLY: u8 = 93;
pub const MERGE_LOSES_ROWS: u8 = 94;
pub const LATE_PREWRITE_LOCKS: u8 = 110;
pub const SAFE_POINT_PASSES_SERVICE: u8 = 111;
pub const SPLIT_AT_PLAIN_KEY: u8 = 112;
pub const OWN_CLOCK_TRUSTED: u8 = 120;
pub const JUMP_UNNOTICED: u8 = 121;
pub const UNFIT_LEADER_STAYS: u8 = 122;
pub const CLAIMED_STORE_SERVES: u8 = 123;
pub const FORGOTTEN_JOIN_SERVES: u8 = 124;
pub const SILENCE_COUNTS_AS_EMPTY: u8 = 125;
pub const OLDER_COPY_RUNS: u8 = 126;
pub const RESOLVED_PAST_LOCK: u8 = 140;
pub const FEED_MISSES_SPLIT: u8 = 141;
pub const RESOLVED_BEFORE_APPLIED: u8 = 142;
pub const BACKUP_KEEPS_LATER_VERSIONS: u8 = 143;
pub const LAYER_MISSES_REMOVAL: u8 = 144;
pub const RECOVERY_NOT_RECORDED: u8 = 160;
pub const DESTRUCTION_NOT_RECORDED: u8 = 161;
pub const ONLY_FIRST_LOCKS_CLEARED: u8 = 162;
pub const OUTDATED_REPLICAS_IGNORED: u8 = 163;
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

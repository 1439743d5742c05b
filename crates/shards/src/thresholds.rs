//! The sizes at which a store divides its work into pages, blocks and batches.

/// Internal size limits. No result may depend on them.
///
/// Every build uses [`Thresholds::SHIPPED`]. The simulator varies them per seed, because its data is too small to reach
/// the shipped values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Thresholds {
    /// A memtable leaf with more rows is split.
    pub leaf_rows: usize,
    /// Up to this many rows of a cleared span are deleted one by one. A larger span gets a new area.
    pub cleared_rows: usize,
    /// The rows of an incoming snapshot are written once they reach this size.
    pub snapshot_buffer_bytes: usize,
    /// The keys that one transaction deletes when a span is destroyed.
    pub destroyed_keys: u32,
    /// The locks in one page of the search for blocking transactions.
    pub scanned_locks: u32,
    /// Above this many discontinuities outside of keyspaces, the oldest ones are merged. Deleting a large span leaves one per range.
    pub discontinuities: usize,
    /// The limit for a range's index of recent commits.
    pub commit_index_bytes: usize,
    /// A change feed response ends with the change that makes it larger than this.
    pub feed_response_bytes: usize,
    /// A block of a backup layer is closed at this size.
    pub backup_block_bytes: usize,
    /// A layer's changed rows wait in memory for the end of its digests up to this size. Beyond it, the range is read twice.
    pub backup_buffer_bytes: usize,
    /// A change log segment that grows beyond this size is written at once, and the rest of it is streamed.
    pub change_log_buffer_bytes: usize,
    /// The bytes of long values that a restore keeps in memory.
    pub restore_value_bytes: usize,
}

impl Thresholds {
    /// The values for production.
    pub const SHIPPED: Thresholds = Thresholds {
        leaf_rows: 255,
        cleared_rows: 512,
        snapshot_buffer_bytes: 8 << 20,
        destroyed_keys: 2_048,
        scanned_locks: 1_024,
        discontinuities: 256,
        commit_index_bytes: 4 << 20,
        feed_response_bytes: 1 << 20,
        backup_block_bytes: 1 << 20,
        backup_buffer_bytes: 8 << 20,
        change_log_buffer_bytes: 8 << 20,
        restore_value_bytes: 96 << 20,
    };

    /// Values that a test reaches with a few keys.
    pub const SMALL: Thresholds = Thresholds {
        leaf_rows: 8,
        cleared_rows: 4,
        snapshot_buffer_bytes: 512,
        destroyed_keys: 4,
        scanned_locks: 8,
        discontinuities: 8,
        commit_index_bytes: 2 << 10,
        feed_response_bytes: 4 << 10,
        backup_block_bytes: 1 << 10,
        backup_buffer_bytes: 2 << 10,
        change_log_buffer_bytes: 4 << 10,
        restore_value_bytes: 1 << 10,
    };

    /// The values for a real process. Tests select the small ones with `KONTIKI_TEST_THRESHOLDS=small`.
    #[must_use]
    pub fn from_environment() -> Thresholds {
        let wants_small = std::env::var_os("KONTIKI_TEST_THRESHOLDS").is_some_and(|value| value == "small");
        if wants_small { Thresholds::SMALL } else { Thresholds::SHIPPED }
    }
}

impl Default for Thresholds {
    fn default() -> Thresholds {
        Thresholds::SHIPPED
    }
}

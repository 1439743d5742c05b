//! The engine's settings.

use std::time::Duration;

use kontiki_raft::Settings as RaftSettings;

/// Settings of an engine. They apply to all its groups.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// Length of a tick, the unit of all times in `raft`.
    pub tick: Duration,
    /// Settings of the Raft core.
    pub raft: RaftSettings,
    /// A checkpoint begins when this many bytes of the state are only in memory, or when this many bytes of log were
    /// applied since the last one. This limits memory, and the replay after a crash.
    pub checkpoint_bytes: u64,
    /// While a checkpoint is being written, nothing more is applied if this many other bytes of the state are only in
    /// memory.
    pub unsaved_bytes_max: u64,
    /// A checkpoint begins when nothing was applied for this long, so that a later restart has nothing to replay.
    pub checkpoint_quiet: Duration,
    /// A checkpoint begins when an applied entry has waited for one for this long.
    pub checkpoint_age: Duration,
    /// Number of entries that stay in the log after a checkpoint, so that a member that was away for a short time needs
    /// no snapshot.
    pub trailing_entries: u64,
    /// The same limit in bytes. The smaller one counts.
    pub trailing_bytes: u64,
    /// Entries that an active follower or a snapshot transfer still needs stay in the log up to this many bytes.
    pub follower_bytes_max: u64,
    /// Limit for the bytes of entries that a group applies in one turn, so that heartbeats are not late.
    pub apply_bytes_max: u64,
    /// Size of a snapshot's parts.
    pub snapshot_chunk_bytes: usize,
    /// Limit for the parts of a snapshot that are sent but not acknowledged. It limits the memory of sender and
    /// receiver.
    pub snapshot_window: u64,
    /// Limit for the bytes of snapshots that a group sends per second to all receivers together, so that network and
    /// disk remain usable. Zero means no limit. Entries that must be read from the disk for a follower have a quarter
    /// of the limit, unless the log grows quickly. Both rates fall while the log's writes are slow.
    pub snapshot_bytes_per_second: u64,
    /// A snapshot transfer without progress for this long is given up.
    pub snapshot_timeout: Duration,
    /// Limit for the bytes of proposals that wait for a leader, for each group. More are refused.
    pub parked_bytes_max: u64,
    /// Waiting proposals are dropped after this time. Their clients have already received a timeout.
    pub parked_patience: Duration,
    /// A batch of reads is repeated if it is not confirmed after this time.
    pub read_retry: Duration,
    /// Time after which a corrupt replica asks the other members again.
    pub repair_retry: Duration,
    /// Limit for the bytes of entries in a response to a corrupt replica.
    pub repair_bytes_max: u64,
    /// Approximate size of the parts in which durable data is read again to find corruption.
    pub scrub_bytes: u64,
    /// Limit for the CPU time of this search, in thousandths of a core. Zero turns it off.
    pub scrub_cpu_permille: u32,
    /// Approximate time in which all data is read once. It takes longer if the limit for CPU time requires that.
    pub scrub_round: Duration,
}

impl Default for Settings {
    /// The same times as in etcd: a heartbeat every 100 ms, and an election after 1 s.
    fn default() -> Settings {
        Settings {
            tick: Duration::from_millis(10),
            raft: RaftSettings { election_timeout_ticks: 100, heartbeat_interval_ticks: 10, ..RaftSettings::default() },
            checkpoint_bytes: 48 << 20,
            unsaved_bytes_max: 96 << 20,
            checkpoint_quiet: Duration::from_millis(500),
            checkpoint_age: Duration::from_secs(30),
            trailing_entries: 5_000,
            trailing_bytes: 16 << 20,
            follower_bytes_max: 128 << 20,
            apply_bytes_max: 4 << 20,
            snapshot_chunk_bytes: 256 << 10,
            snapshot_window: 8,
            snapshot_bytes_per_second: 128 << 20,
            snapshot_timeout: Duration::from_secs(10),
            parked_bytes_max: 16 << 20,
            parked_patience: Duration::from_secs(7),
            read_retry: Duration::from_millis(300),
            repair_retry: Duration::from_millis(200),
            repair_bytes_max: 1 << 20,
            scrub_bytes: 1 << 20,
            scrub_cpu_permille: 20,
            scrub_round: Duration::from_secs(6 * 3_600),
        }
    }
}

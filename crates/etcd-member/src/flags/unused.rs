//! Flags of etcd without effect, with the reason. They are accepted so that existing command lines and settings
//! continue to work. A few are refused, because without them the member would not do what its operator wants.

use super::Kind::{Anything, Bool, Duration, Text, Unsigned};
use super::{Effect, Flag, Kind};

/// A flag that is accepted and has no effect. `why` completes "has no effect: …".
const fn idle(name: &'static str, kind: Kind, default: &'static str, why: &'static str) -> Flag {
    Flag { name, kind, default, effect: Effect::Idle(why), help: why }
}

/// A flag that is refused.
const fn refused(name: &'static str, kind: Kind, default: &'static str, why: &'static str) -> Flag {
    Flag { name, kind, default, effect: Effect::Refused(why), help: why }
}

const OLD: &str = "the flag is obsolete, and etcd ignores it too";
const NO_PROXY: &str = "etcd's proxy mode was part of the v2 API, which has been removed";
const NO_BBOLT: &str = "it tunes etcd's bbolt backend, which Kontiki does not use";
const NO_SNAPSHOT_FILES: &str = "Kontiki writes checkpoints and truncates the log automatically, based on size and \
                                 time";
// These three contain etcd's log message for the flag, because scripts look for it.
const MAX_SNAPSHOTS: &str = "Kontiki writes checkpoints and truncates the log automatically, based on size and time; \
                             in etcd, --max-snapshots is deprecated in 3.6 and will be decommissioned in 3.8.";
const V2_DEPRECATION: &str = "the etcd v2 API has been removed; in etcd, --v2-deprecation is deprecated and scheduled \
                              for removal in v3.8. The default value is enforced, ignoring user input.";
const DEFRAGMENTATION: &str = "free space is reused automatically, so no defragmentation is needed at startup (etcd \
                               logs this as \"Skipping defragmentation\")";
const NO_DISCOVERY: &str = "URL-based discovery was part of the etcd v2 API, which has been removed; use \
                            --discovery-endpoints and --discovery-token";
const COMPACTED: &str = "compacted revisions are removed incrementally in the background";
/// Why checks of the data need no settings.
pub const COMPARED: &str = "corruption checks are always on: all data is checksummed, and members compare their data \
                            every five seconds";
/// Why checkpoints of leases need no settings.
pub const LEASES: &str = "lease checkpointing is always on: the first leader change after a renewal extends a lease \
                          by at most about half of its TTL (2 seconds to 5 minutes), and later leaders continue the \
                          countdown";
const HEARTBEATS: &str = "an unresponsive member is detected by its missed heartbeats";

/// The groups of `--help-all` after those of `--help`.
pub const GROUPS: &[(&str, &[Flag])] = &[
    ("etcd flags that are accepted but have no effect", IDLE),
    ("Flags from older etcd versions that are accepted but have no effect", LEGACY),
    ("etcd flags that are rejected", REFUSED),
];

const IDLE: &[Flag] = &[
    idle("snapshot-count", Unsigned, "10000", NO_SNAPSHOT_FILES),
    idle("max-snapshots", Unsigned, "5", MAX_SNAPSHOTS),
    idle("max-wals", Unsigned, "5", NO_SNAPSHOT_FILES),
    idle("initial-election-tick-advance", Bool, "true", "a member always waits for a full election timeout at startup"),
    idle("socket-reuse-port", Bool, "false", "Kontiki never shares a listening port with another process"),
    idle("discovery-fallback", Text, "exit", "it applies only to URL-based discovery, which has been removed"),
    idle("backend-batch-interval", Duration, "100ms", NO_BBOLT),
    idle("backend-batch-limit", Unsigned, "10000", NO_BBOLT),
    idle("backend-bbolt-freelist-type", Text, "map", NO_BBOLT),
    idle("bootstrap-defrag-threshold-megabytes", Unsigned, "0", DEFRAGMENTATION),
    idle("compaction-batch-limit", Unsigned, "1000", COMPACTED),
    idle("compaction-sleep-interval", Duration, "10ms", COMPACTED),
    idle("memory-mlock", Bool, "false", "the database is not held in memory, so there are no pages to lock"),
    idle("unsafe-no-fsync", Bool, "false", "writes are always synced to disk before they are acknowledged"),
    idle("raft-read-timeout", Duration, "5s", HEARTBEATS),
    idle("raft-write-timeout", Duration, "5s", HEARTBEATS),
    idle("disable-log-sampling", Bool, "false", "log messages are never sampled"),
    idle("corrupt-check-time", Duration, "0s", COMPARED),
    idle("compact-hash-check-time", Duration, "1m", COMPARED),
    idle(
        "downgrade-check-time",
        Duration,
        "5s",
        "the preconditions for a downgrade are checked when the downgrade is requested",
    ),
    idle("experimental-initial-corrupt-check", Bool, "false", COMPARED),
    idle("experimental-compact-hash-check-enabled", Bool, "false", COMPARED),
    idle("experimental-enable-lease-checkpoint", Bool, "false", LEASES),
    idle("experimental-enable-lease-checkpoint-persist", Bool, "false", LEASES),
    idle("experimental-txn-mode-write-with-shared-buffer", Bool, "true", NO_BBOLT),
    idle("experimental-stop-grpc-service-on-defrag", Bool, "false", "defragmentation does not interrupt the service"),
    idle(
        "experimental-wait-cluster-ready-timeout",
        Duration,
        "5s",
        "clients are served once the member has caught up with the leader",
    ),
];

const LEGACY: &[Flag] = &[
    idle("v2-deprecation", Text, "write-only", V2_DEPRECATION),
    idle("enable-v2", Bool, "false", OLD),
    idle("experimental-enable-v2v3", Text, "", OLD),
    idle("proxy-failure-wait", Unsigned, "5000", NO_PROXY),
    idle("proxy-refresh-interval", Unsigned, "30000", NO_PROXY),
    idle("proxy-dial-timeout", Unsigned, "1000", NO_PROXY),
    idle("proxy-write-timeout", Unsigned, "5000", NO_PROXY),
    idle("proxy-read-timeout", Unsigned, "0", NO_PROXY),
    idle("cluster-active-size", Anything, "", OLD),
    idle("cluster-remove-delay", Anything, "", OLD),
    idle("cluster-sync-interval", Anything, "", OLD),
    idle(
        "config",
        Anything,
        "",
        "the flag is obsolete, and etcd ignores it too; use --config-file to load a configuration file",
    ),
    idle("force", Anything, "", OLD),
    idle("max-result-buffer", Anything, "", OLD),
    idle("max-retry-attempts", Anything, "", OLD),
    idle("peer-heartbeat-interval", Anything, "", OLD),
    idle("peer-election-timeout", Anything, "", OLD),
    idle("retry-interval", Anything, "", OLD),
    idle("snapshot", Anything, "", OLD),
    idle("v", Anything, "", OLD),
    idle("vv", Anything, "", OLD),
];

const REFUSED: &[Flag] = &[
    refused("discovery", Text, "", NO_DISCOVERY),
    refused("discovery-proxy", Text, "", NO_DISCOVERY),
    refused("proxy", Text, "off", NO_PROXY),
];

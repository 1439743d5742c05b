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

const OLD: &str = "etcd no longer uses it either";
const NO_PROXY: &str = "the proxy mode belonged to etcd's API v2, which no longer exists";
const NO_BBOLT: &str = "the storage engine has no such setting";
const NO_SNAPSHOT_FILES: &str = "the state is saved, and the log shortened, by size and time";
// These three contain etcd's log message for the flag, because scripts look for it.
const MAX_SNAPSHOTS: &str = "the state is saved, and the log shortened, by size and time; in etcd, --max-snapshots is \
                             deprecated in 3.6 and will be decommissioned in 3.8.";
const V2_DEPRECATION: &str = "the API v2 no longer exists; in etcd, --v2-deprecation is deprecated and scheduled for \
                              removal in v3.8. The default value is enforced, ignoring user input.";
const DEFRAGMENTATION: &str = "Skipping defragmentation: free space is reused without it";
const NO_DISCOVERY: &str = "discovery by URL belonged to etcd's API v2, which no longer exists; use --discovery-endpoints and --discovery-token";
const COMPACTED: &str = "compacted revisions are removed in the background, a small part at a time";
/// Why checks of the data need no settings.
pub const COMPARED: &str = "all data has checksums, and members compare their data every five seconds";
/// Why checkpoints of leases need no settings.
pub const LEASES: &str = "leases always keep their remaining time, to within about half of their TTL or 5 minutes";
const HEARTBEATS: &str = "a member that does not respond is noticed by its missing heartbeats";

/// The groups of `--help-all` after those of `--help`.
pub const GROUPS: &[(&str, &[Flag])] = &[
    ("Accepted without effect", IDLE),
    ("Accepted without effect, from old versions of etcd", LEGACY),
    ("Refused", REFUSED),
];

const IDLE: &[Flag] = &[
    idle("snapshot-count", Unsigned, "10000", NO_SNAPSHOT_FILES),
    idle("max-snapshots", Unsigned, "5", MAX_SNAPSHOTS),
    idle("max-wals", Unsigned, "5", NO_SNAPSHOT_FILES),
    idle(
        "initial-election-tick-advance",
        Bool,
        "true",
        "a member that starts always waits for a full election timeout",
    ),
    idle("socket-reuse-port", Bool, "false", "a port is never shared between processes"),
    idle("discovery-fallback", Text, "exit", "it belonged to discovery by URL, which no longer exists"),
    idle("backend-batch-interval", Duration, "100ms", NO_BBOLT),
    idle("backend-batch-limit", Unsigned, "10000", NO_BBOLT),
    idle("backend-bbolt-freelist-type", Text, "map", NO_BBOLT),
    idle("bootstrap-defrag-threshold-megabytes", Unsigned, "0", DEFRAGMENTATION),
    idle("compaction-batch-limit", Unsigned, "1000", COMPACTED),
    idle("compaction-sleep-interval", Duration, "10ms", COMPACTED),
    idle("memory-mlock", Bool, "false", "the data is not kept in memory, so there is nothing to lock"),
    idle("unsafe-no-fsync", Bool, "false", "writes are always synced to disk before they are acknowledged"),
    idle("raft-read-timeout", Duration, "5s", HEARTBEATS),
    idle("raft-write-timeout", Duration, "5s", HEARTBEATS),
    idle("disable-log-sampling", Bool, "false", "log lines are never left out"),
    idle("corrupt-check-time", Duration, "0s", COMPARED),
    idle("compact-hash-check-time", Duration, "1m", COMPARED),
    idle("downgrade-check-time", Duration, "5s", "the conditions of a downgrade are checked when it is requested"),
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
    idle("config", Anything, "", "etcd no longer uses it either; the flag for a settings file is --config-file"),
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

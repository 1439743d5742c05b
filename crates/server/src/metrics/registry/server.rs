//! Metrics of the member and its clients.

use super::family::MetricKind::{Counter, Gauge, Histogram};
use super::family::{FROM_0_001_BY_14, FROM_0_0001_BY_20, HANDLING_BOUNDS, MetricFamily, noted, same};

pub(super) static SERVER: &[MetricFamily] = &[
    same("etcd_server_has_leader", Gauge, &[], "Whether or not a leader exists. 1 is existence, 0 is not."),
    same("etcd_server_is_leader", Gauge, &[], "Whether or not this member is a leader. 1 if is, 0 otherwise."),
    same("etcd_server_is_learner", Gauge, &[], "Whether or not this member is a learner. 1 if is, 0 otherwise."),
    same(
        "etcd_server_id",
        Gauge,
        &["server_id"],
        "Server or member ID in hexadecimal format. 1 for 'server_id' label with current ID.",
    ),
    same(
        "etcd_server_version",
        Gauge,
        &["server_version"],
        "Which version is running. 1 for 'server_version' label with current version.",
    ),
    noted(
        "etcd_server_go_version",
        Gauge,
        &["server_go_version"],
        "What the server was built with. 1 for 'server_go_version' label with current version.",
        "shows the version of the Rust compiler",
    ),
    same(
        "etcd_cluster_version",
        Gauge,
        &["cluster_version"],
        "Which version is running. 1 for 'cluster_version' label with current cluster version.",
    ),
    same("etcd_server_leader_changes_seen_total", Counter, &[], "The number of leader changes seen."),
    same("etcd_server_proposals_committed_total", Gauge, &[], "The total number of consensus proposals committed."),
    same("etcd_server_proposals_applied_total", Gauge, &[], "The total number of consensus proposals applied."),
    same("etcd_server_proposals_pending", Gauge, &[], "The current number of pending proposals to commit."),
    same("etcd_server_proposals_failed_total", Counter, &[], "The total number of failed proposals seen."),
    noted(
        "etcd_server_heartbeat_send_failures_total",
        Counter,
        &[],
        "The total number of leader heartbeat send failures (likely overloaded from slow disk).",
        "always zero: heartbeats do not wait for the disk; use kontiki_disk_stalled to detect a stalled disk",
    ),
    same(
        "etcd_server_slow_apply_total",
        Counter,
        &[],
        "The total number of slow apply requests (likely overloaded from slow disk).",
    ),
    noted(
        "etcd_server_slow_read_indexes_total",
        Counter,
        &[],
        "The total number of pending read indexes not in sync with leader's or timed out read index requests.",
        "always zero: reads that time out are counted as failed",
    ),
    same("etcd_server_read_indexes_failed_total", Counter, &[], "The total number of failed read indexes seen."),
    same("etcd_server_quota_backend_bytes", Gauge, &[], "Current backend storage quota size in bytes."),
    same(
        "etcd_server_client_requests_total",
        Counter,
        &["type", "client_api_version"],
        "The total number of client requests per client version.",
    ),
    noted(
        "etcd_server_apply_duration_seconds",
        Histogram(&FROM_0_0001_BY_20),
        &["version", "op", "success"],
        "The latency distributions of applying entries.",
        "has no samples: entries are applied in batches",
    ),
    noted(
        "etcd_server_range_duration_seconds",
        Histogram(&FROM_0_0001_BY_20),
        &["success"],
        "The latency distributions of ranges.",
        "includes the time spent waiting for a quorum to confirm the read",
    ),
    noted(
        "etcd_server_request_duration_seconds",
        Histogram(&FROM_0_0001_BY_20),
        &["type", "success"],
        "The latency distributions of unary requests.",
        "has no samples: use grpc_server_handling_seconds, with --metrics=extensive",
    ),
    same("etcd_server_health_success", Counter, &[], "The total number of successful health checks."),
    same("etcd_server_health_failures", Counter, &[], "The total number of failed health checks."),
    same("etcd_server_healthcheck", Gauge, &["type", "name"], "The result of each kind of healthcheck."),
    same(
        "etcd_server_healthchecks_total",
        Counter,
        &["type", "name", "status"],
        "The total number of each kind of healthcheck.",
    ),
    noted(
        "etcd_server_snapshot_apply_in_progress_total",
        Gauge,
        &[],
        "1 if the server is applying the incoming snapshot. 0 if none.",
        "stays zero: a received snapshot is installed in one step",
    ),
    noted(
        "etcd_server_learner_promote_successes",
        Counter,
        &[],
        "The total number of successful learner promotions while this member is leader.",
        "counted by the member that served the request",
    ),
    noted(
        "etcd_server_learner_promote_failures",
        Counter,
        &["Reason"],
        "The total number of failed learner promotions (likely learner not ready) while this member is leader.",
        "the Reason label is the status code of the response",
    ),
    same(
        "etcd_server_feature_enabled",
        Gauge,
        &["name", "stage"],
        "Whether or not a feature is enabled. 1 is enabled, 0 is not.",
    ),
];

pub(super) static GRPC: &[MetricFamily] = &[
    same(
        "grpc_server_started_total",
        Counter,
        &["grpc_method", "grpc_service", "grpc_type"],
        "Total number of RPCs started on the server.",
    ),
    same(
        "grpc_server_handled_total",
        Counter,
        &["grpc_code", "grpc_method", "grpc_service", "grpc_type"],
        "Total number of RPCs completed on the server, regardless of success or failure.",
    ),
    same(
        "grpc_server_msg_received_total",
        Counter,
        &["grpc_method", "grpc_service", "grpc_type"],
        "Total number of RPC stream messages received on the server.",
    ),
    same(
        "grpc_server_msg_sent_total",
        Counter,
        &["grpc_method", "grpc_service", "grpc_type"],
        "Total number of gRPC stream messages sent by the server.",
    ),
    same(
        "grpc_server_handling_seconds",
        Histogram(&HANDLING_BOUNDS),
        &["grpc_method", "grpc_service", "grpc_type"],
        "Histogram of response latency (seconds) of gRPC that had been application-level handled by the server.",
    ),
];

pub(super) static PROCESS: &[MetricFamily] = &[
    same("process_cpu_seconds_total", Counter, &[], "Total user and system CPU time spent in seconds."),
    same("process_resident_memory_bytes", Gauge, &[], "Resident memory size in bytes."),
    same("process_virtual_memory_bytes", Gauge, &[], "Virtual memory size in bytes."),
    same("process_virtual_memory_max_bytes", Gauge, &[], "Maximum amount of virtual memory available in bytes."),
    same(
        "kontiki_memory_limit_bytes",
        Gauge,
        &[],
        "Memory available to the process in bytes: its cgroup limit or the physical memory, whichever is lower.",
    ),
    same("process_start_time_seconds", Gauge, &[], "Start time of the process since unix epoch in seconds."),
    same("process_open_fds", Gauge, &[], "Number of open file descriptors."),
    same("process_max_fds", Gauge, &[], "Maximum number of open file descriptors."),
    same("os_fd_used", Gauge, &[], "The number of used file descriptors."),
    same("os_fd_limit", Gauge, &[], "The file descriptor limit."),
    same("promhttp_metric_handler_requests_in_flight", Gauge, &[], "Current number of scrapes being served."),
    same("promhttp_metric_handler_requests_total", Counter, &["code"], "Total number of scrapes by HTTP status code."),
    noted(
        "etcd_grpc_proxy_cache_hits_total",
        Gauge,
        &[],
        "Total number of cache hits.",
        "unused: it belongs to etcd's gRPC proxy",
    ),
    noted(
        "etcd_grpc_proxy_cache_keys_total",
        Gauge,
        &[],
        "Total number of keys/ranges cached.",
        "unused: it belongs to etcd's gRPC proxy",
    ),
    noted(
        "etcd_grpc_proxy_cache_misses_total",
        Gauge,
        &[],
        "Total number of cache misses.",
        "unused: it belongs to etcd's gRPC proxy",
    ),
    noted(
        "etcd_grpc_proxy_events_coalescing_total",
        Counter,
        &[],
        "Total number of events coalescing.",
        "unused: it belongs to etcd's gRPC proxy",
    ),
    noted(
        "etcd_grpc_proxy_watchers_coalescing_total",
        Gauge,
        &[],
        "Total number of current watchers coalescing.",
        "unused: it belongs to etcd's gRPC proxy",
    ),
];

pub(super) static OURS: &[MetricFamily] = &[
    same(
        "kontiki_build_info",
        Gauge,
        &["version"],
        "Always 1. The version label is the Kontiki version that this process is running.",
    ),
    same(
        "kontiki_cluster_state",
        Gauge,
        &["state"],
        "Cluster health as seen by this member, as in `kontiki ctl status`: 1 for the current state and 0 for the \
         others.",
    ),
    same(
        "kontiki_disk_full",
        Gauge,
        &[],
        "1 if one of this member's disks is full, so that the member rejects writes that need more space; otherwise 0.",
    ),
    same(
        "kontiki_disk_stalled",
        Gauge,
        &[],
        "1 if a write to the write-ahead log has been in progress for longer than the election timeout; otherwise 0.",
    ),
    same(
        "kontiki_history_conflict",
        Gauge,
        &[],
        "Split-brain status: 0 if none is detected, 1 if another member belongs to a different cluster lineage, and 2 \
         if this member has stopped serving requests as a result.",
    ),
    same(
        "kontiki_mended_total",
        Counter,
        &[],
        "Total number of times that corrupt data on this member was repaired from other members.",
    ),
    same(
        "kontiki_backup_interval_seconds",
        Gauge,
        &[],
        "Configured interval between scheduled backups in seconds, or 0 if this member takes no scheduled backups.",
    ),
    same(
        "kontiki_backup_last_success_timestamp_seconds",
        Gauge,
        &[],
        "Unix time in seconds at which the newest verified backup known to this member was taken, or 0 if there is \
         none.",
    ),
    same(
        "kontiki_backup_encryption_enabled",
        Gauge,
        &[],
        "1 if this member encrypts its scheduled backups, and 0 otherwise.",
    ),
    same(
        "kontiki_backup_failures_total",
        Counter,
        &[],
        "Total number of failures to write a backup or a change log file.",
    ),
    same(
        "kontiki_backup_changes_pending_seconds",
        Gauge,
        &[],
        "Age in seconds of the oldest change that this member has not yet written to the change log, or 0 if none is \
         pending.",
    ),
    same("kontiki_tenants", Gauge, &[], "Number of tenants being served, excluding the default tenant."),
    same("kontiki_tenants_deleted", Gauge, &[], "Number of deleted tenants that can still be undeleted."),
    same(
        "kontiki_tenants_strict_identity",
        Gauge,
        &[],
        "1 if the cluster has tenants and this member runs in strict identity mode (--admin-cert-cn).",
    ),
    same("kontiki_tenants_open", Gauge, &[], "Number of tenants that are open (not dormant) on this member."),
    same("kontiki_tenants_led", Gauge, &[], "Number of tenants for which this member is the Raft leader."),
    same("kontiki_tenants_leaderless", Gauge, &[], "Number of tenants for which this member sees no leader."),
    same(
        "kontiki_tenants_troubled",
        Gauge,
        &[],
        "Number of tenants whose replica on this member is corrupt, stopped or being repaired, or whose port cannot be \
         opened.",
    ),
    same("kontiki_tenants_full", Gauge, &[], "Number of tenants with an active NOSPACE alarm."),
    same(
        "kontiki_tenant_delayed_requests_total",
        Counter,
        &["tenant"],
        "Total number of requests throttled by a tenant's limits, for the ten tenants with the most throttled \
         requests, or for all tenants with ?tenants=all.",
    ),
    same(
        "kontiki_tenants_moving",
        Gauge,
        &[],
        "Number of tenants whose voting members do not yet match those of the cluster.",
    ),
    same(
        "kontiki_tenants_settings_backup_failing",
        Gauge,
        &[],
        "1 if this member's last attempt to back up the list of tenants and their settings failed.",
    ),
    same("kontiki_tenants_size_bytes", Gauge, &[], "Total size of the data of all tenants on this member, in bytes."),
    same("kontiki_tenants_log_bytes", Gauge, &[], "Size of the write-ahead log shared by the tenants, in bytes."),
    same("kontiki_tenants_memory_bytes", Gauge, &[], "Estimated memory used by the open tenants, in bytes."),
    same(
        "kontiki_tenants_memory_budget_bytes",
        Gauge,
        &[],
        "Memory budget for open tenants (--tenant-memory), in bytes.",
    ),
    same(
        "kontiki_tenants_requests_total",
        Counter,
        &[],
        "Total number of tenant requests that this member has received.",
    ),
    same(
        "kontiki_tenant_recent_requests",
        Gauge,
        &["tenant"],
        "Number of requests in the most recent ten-second interval, for the ten busiest tenants, or for all tenants \
         that had requests with ?tenants=all.",
    ),
    same(
        "kontiki_tenant_backup_failing",
        Gauge,
        &["tenant"],
        "1 for each tenant whose last backup failed. At most ten tenants are reported without ?tenants=all.",
    ),
    same(
        "kontiki_tenant_full",
        Gauge,
        &["tenant"],
        "1 for each tenant that has reached its storage quota. At most ten tenants are reported without ?tenants=all.",
    ),
    same(
        "kontiki_tenant_size_bytes",
        Gauge,
        &["tenant"],
        "Size of a tenant's data in bytes, for the ten largest tenants and the ten closest to their quota, or for all \
         tenants with ?tenants=all.",
    ),
    same(
        "kontiki_tenant_quota_bytes",
        Gauge,
        &["tenant"],
        "Storage quota of a tenant in bytes, or 0 if it has none, for the same tenants as kontiki_tenant_size_bytes.",
    ),
    same(
        "kontiki_tenant_requests_total",
        Counter,
        &["tenant"],
        "Total number of a tenant's requests that this member has received, for the ten tenants with the most \
         requests, or for all tenants with ?tenants=all.",
    ),
    same(
        "kontiki_tenant_backup_lag_seconds",
        Gauge,
        &["tenant"],
        "Upper bound on how long a tenant's changes have been waiting for the next full backup, or 0 if the latest \
         full backup is current. The change log normally has these changes already; see \
         kontiki_tenant_change_log_lag_seconds. Reported by the member that backs up the tenant, for the ten tenants \
         with the highest lag, or for all tenants with ?tenants=all.",
    ),
    same(
        "kontiki_tenant_change_log_lag_seconds",
        Gauge,
        &["tenant"],
        "Upper bound on how long a tenant's changes have been waiting to be written to its change log. Reported by \
         the member that writes the change log, only for open tenants with unsaved changes. At most ten tenants are \
         reported without ?tenants=all.",
    ),
    same(
        "kontiki_tenant_backup_last_success_timestamp_seconds",
        Gauge,
        &["tenant"],
        "Unix time of a tenant's latest scheduled full backup, or 0 if none is known, for the same tenants as \
         kontiki_tenant_backup_lag_seconds.",
    ),
    same(
        "kontiki_tenants_wal_fsync_duration_seconds",
        Histogram(&FROM_0_001_BY_14),
        &[],
        "Time to write and fsync the write-ahead log shared by the tenants.",
    ),
    same(
        "kontiki_database_file_bytes",
        Gauge,
        &[],
        "Length of the default tenant's database file and of the log segments that hold its large values, in bytes. \
         Unlike the database size that counts against the quota, this includes all free space.",
    ),
    same(
        "kontiki_audit_records_dropped_total",
        Counter,
        &[],
        "Total number of audit records that were lost because the audit log was too slow or could not be written.",
    ),
    same("kontiki_log_bytes", Gauge, &[], "Size of the write-ahead log on disk, in bytes."),
    same(
        "kontiki_door_connections_total",
        Counter,
        &["outcome"],
        "Total number of client connections accepted, and of connections and requests rejected. The outcome label is \
         accepted, or the reason for the rejection.",
    ),
];

# Alert rules for Prometheus, over the metrics that a member serves at /metrics. Load this file with `rule_files`.
#
# The rules work whatever the name of the scrape job is, since they look for metrics that only Kontiki and etcd have. If some jobs
# must not raise alerts, replace `job!=""` everywhere:  sed -i 's/job!=""/job=~"store|etcd"/' alerts.yaml
#
# Targets belong to the same cluster if all their labels are equal, except for those in the list `instance, pod, node, zone`. If
# another label differs between the members of one cluster, add it:  sed -i 's/node, zone/node, zone, rack/g' alerts.yaml
#
# The sharded store exports some of the same metrics. Rules that use them select the members with etcd_server_has_leader.
#
# The alerts about requests, proposals, leaders, latency and database size that etcd also has cover only the default tenant. See
# docs/etcd/tenants/coverage.md.
#
# Alerts whose names begin with etcd have the same names as etcd's standard alerts. The `runbook` annotation is the path of the
# page in Kontiki's manual that says what to do.
groups:
  - name: etcd
    rules:
      # The number of members that are scraped in each cluster. The rule refers to its own result, so that it remembers a dead
      # cluster for as long as the cluster has targets.
      - record: kontiki:members_scraped
        expr: |
          count without (instance, pod, node, zone) (etcd_server_has_leader{job!=""})
          or 0 * count without (instance, pod, node, zone) (up{job!=""}) and last_over_time(kontiki:members_scraped[7d])
      # The clusters in which no member is scraped. A cluster that has disappeared from service discovery is remembered for a
      # week.
      - record: kontiki:members_silent
        expr: |
          last_over_time(kontiki:members_scraped[7d]) unless kontiki:members_scraped > 0
      # Every scrape target has the metric `up`. This rule selects the members: the targets of known clusters, and of jobs
      # whose name contains etcd or kontiki, except for the stores of sharded clusters.
      - record: kontiki:up
        expr: |
          (
            up{job!=""} and ignoring (instance, pod, node, zone) kontiki:members_scraped
            unless last_over_time(kontiki_store_waits_for_cluster[7d])
          ) or (
            up{job!="", job=~".*(etcd|kontiki).*"}
            unless ignoring (instance, pod, node, zone) (kontiki:stores_scraped or last_over_time(kontiki_store_waits_for_cluster[7d]))
          )
      # The second condition covers a Prometheus that knows no cluster at all.
      - alert: kontikiNothingScraped
        expr: |
          kontiki:members_silent
          or absent(etcd_server_has_leader{job!=""}) unless on () (kontiki:members_silent or last_over_time(kontiki_store_waits_for_cluster[7d]))
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Prometheus is not receiving metrics from any member of a cluster."
          description: "Most other alerts cannot fire in this state. Check that the members are running, that the scrape job lists their addresses, and that the job uses the port and certificates that /metrics requires. If you have deleted or relabeled the cluster, silence its alerts for a week."
          runbook: "docs/etcd/monitoring.md"
      # These two alerts follow the health status of `kontiki ctl status`. A partitioned member reports the cluster as down, so all
      # members must agree before the first alert fires. It keeps firing when the last member stops.
      - alert: kontikiClusterDown
        expr: |
          min without (instance, pod, node, zone, state) (
            kontiki_cluster_state{job!="", state="down"} and ignoring (state) etcd_server_has_leader{job!=""}
          ) == 1
          or kontiki:members_silent
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "The cluster is not accepting writes."
          description: "Job {{ $labels.job }}: every member that can be scraped reports that the cluster is down, or none can be scraped. Run `kontiki ctl status`; its first line says what to do."
          runbook: "docs/etcd/runbooks/quorum-lost.md"
      - alert: kontikiClusterDegraded
        expr: |
          max without (instance, pod, node, zone, state) (
            kontiki_cluster_state{job!="", state="degraded"} and ignoring (state) etcd_server_has_leader{job!=""}
          ) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The cluster is accepting writes but needs attention."
          description: "Job {{ $labels.job }}: run `kontiki ctl status`; its first line says what to do."
          runbook: "docs/etcd/runbooks.md"
      - alert: etcdMembersDown
        expr: |
          sum without (instance, pod, node, zone) (kontiki:up{job!=""} == bool 0) > 0
          or
          sum without (instance, pod, node, zone, To) (rate(etcd_network_peer_sent_failures_total{job!=""}[2m])) > 0.01
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: "A member is down or unreachable from its peers."
          description: "Job {{ $labels.job }}: the number of members that are down, or the rate of failed peer messages per second, is {{ $value | humanize }}."
          runbook: "docs/etcd/runbooks/member-down.md"
      - alert: etcdInsufficientMembers
        expr: |
          sum without (instance, pod, node, zone) (kontiki:up{job!=""} == bool 1)
            < (count without (instance, pod, node, zone) (kontiki:up{job!=""}) + 1) / 2
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: "Too few members are running to form a quorum, so all writes fail."
          description: "Job {{ $labels.job }}: the number of running members is {{ $value }}."
          runbook: "docs/etcd/runbooks/quorum-lost.md"
      - alert: etcdNoLeader
        expr: |
          etcd_server_has_leader{job!=""} == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "A member has no leader."
          description: "Job {{ $labels.job }}, member {{ $labels.instance }}: writes and linearizable reads fail on this member."
          runbook: "docs/etcd/runbooks/quorum-lost.md"
      - alert: etcdHighNumberOfLeaderChanges
        expr: |
          max without (instance, pod, node, zone) (increase(etcd_server_leader_changes_seen_total{job!=""}[15m])) >= 4
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The leader changed at least four times in 15 minutes."
          description: "Job {{ $labels.job }}: {{ $value | humanize }} leader changes. Common causes are a slow disk, an overloaded machine and an unreliable network."
          runbook: "docs/etcd/runbooks/slow-disk.md"
      - alert: etcdHighNumberOfFailedGRPCRequests
        expr: |
          100 * sum without (grpc_type, grpc_code) (rate(grpc_server_handled_total{job!="", grpc_service=~"etcdserverpb.+|v3lockpb.+|v3electionpb.+", grpc_code=~"Unknown|FailedPrecondition|ResourceExhausted|Internal|Unavailable|DataLoss|DeadlineExceeded"}[5m]))
            / sum without (grpc_type, grpc_code) (rate(grpc_server_handled_total{job!="", grpc_service=~"etcdserverpb.+|v3lockpb.+|v3electionpb.+"}[5m]))
            > 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "More than 1% of requests are failing."
          description: "Job {{ $labels.job }}, member {{ $labels.instance }}: {{ $value | humanize }}% of {{ $labels.grpc_method }} requests are failing."
          runbook: "docs/etcd/runbooks.md"
      - alert: etcdHighNumberOfFailedGRPCRequests
        expr: |
          100 * sum without (grpc_type, grpc_code) (rate(grpc_server_handled_total{job!="", grpc_service=~"etcdserverpb.+|v3lockpb.+|v3electionpb.+", grpc_code=~"Unknown|FailedPrecondition|ResourceExhausted|Internal|Unavailable|DataLoss|DeadlineExceeded"}[5m]))
            / sum without (grpc_type, grpc_code) (rate(grpc_server_handled_total{job!="", grpc_service=~"etcdserverpb.+|v3lockpb.+|v3electionpb.+"}[5m]))
            > 5
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "More than 5% of requests are failing."
          description: "Job {{ $labels.job }}, member {{ $labels.instance }}: {{ $value | humanize }}% of {{ $labels.grpc_method }} requests are failing."
          runbook: "docs/etcd/runbooks.md"
      - alert: etcdGRPCRequestsSlow
        expr: |
          histogram_quantile(0.99, sum without (grpc_type) (
            rate(grpc_server_handling_seconds_bucket{job!="", grpc_service=~"etcdserverpb.+|v3lockpb.+|v3electionpb.+", grpc_type="unary", grpc_method!~"Defragment|Lock|Campaign"}[5m])
          )) > 0.15
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: "The 99th percentile request latency is above 150 ms."
          description: "Job {{ $labels.job }}, member {{ $labels.instance }}: p99 latency of {{ $labels.grpc_method }} is {{ $value | humanizeDuration }}. This alert requires --metrics=extensive."
          runbook: "docs/etcd/runbooks/slow-disk.md"
      - alert: etcdMemberCommunicationSlow
        expr: |
          histogram_quantile(0.99, rate(etcd_network_peer_round_trip_time_seconds_bucket{job!=""}[5m])) > 0.15
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The 99th percentile round-trip time between members is above 150 ms."
          description: "Job {{ $labels.job }}, member {{ $labels.instance }}: the p99 round-trip time to member {{ $labels.To }} is {{ $value | humanizeDuration }}."
          runbook: "docs/etcd/hardware.md"
      - alert: etcdHighNumberOfFailedProposals
        expr: |
          rate(etcd_server_proposals_failed_total{job!=""}[15m]) > 5
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "More than five Raft proposals (writes) per second are failing."
          description: "Job {{ $labels.job }}, member {{ $labels.instance }}: {{ $value | humanize }} proposals per second are failing."
          runbook: "docs/etcd/runbooks.md"
      - alert: etcdHighFsyncDurations
        expr: |
          histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{job!=""}[5m])) > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The 99th percentile WAL fsync latency is above 500 ms."
          description: "Job {{ $labels.job }}, member {{ $labels.instance }}: p99 fsync latency is {{ $value | humanizeDuration }}. The disk is too slow or overloaded."
          runbook: "docs/etcd/runbooks/slow-disk.md"
      - alert: etcdHighFsyncDurations
        expr: |
          histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{job!=""}[5m])) > 1
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: "The 99th percentile WAL fsync latency is above 1 s."
          description: "Job {{ $labels.job }}, member {{ $labels.instance }}: p99 fsync latency is {{ $value | humanizeDuration }}. The disk is too slow or overloaded."
          runbook: "docs/etcd/runbooks/slow-disk.md"
      # Unlike a commit in etcd, a checkpoint deliberately pauses to leave CPU time for requests. etcd's threshold alone would
      # therefore fire on a healthy, busy member.
      - alert: etcdHighCommitDurations
        expr: |
          histogram_quantile(0.99, rate(etcd_disk_backend_commit_duration_seconds_bucket{job!=""}[5m])) > 0.25
          and histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{job!=""}[5m])) > 0.1
          or histogram_quantile(0.99, rate(etcd_disk_backend_commit_duration_seconds_bucket{job!=""}[5m])) > 8
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The 99th percentile checkpoint duration is above 8 s, or above 250 ms on a slow disk."
          description: "Job {{ $labels.job }}, member {{ $labels.instance }}: the p99 checkpoint duration is {{ $value | humanizeDuration }}."
          runbook: "docs/etcd/runbooks/slow-disk.md"
      - alert: etcdDatabaseQuotaLowSpace
        expr: |
          100 * last_over_time(etcd_mvcc_db_total_size_in_bytes{job!=""}[5m])
            / last_over_time(etcd_server_quota_backend_bytes{job!=""}[5m])
            > 95
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: "The database has used more than 95% of its quota. Writes are rejected when the quota is reached."
          description: "Job {{ $labels.job }}, member {{ $labels.instance }}: {{ $value | humanize }}% of the quota is in use. Compact old revisions and defragment, or raise --quota-backend-bytes."
          runbook: "docs/etcd/runbooks/disk-full.md"
      - alert: etcdExcessiveDatabaseGrowth
        expr: |
          predict_linear(etcd_mvcc_db_total_size_in_bytes{job!=""}[4h], 4 * 60 * 60)
            > etcd_server_quota_backend_bytes{job!=""}
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "At the growth rate of the last four hours, the database will reach its quota within four hours."
          description: "Job {{ $labels.job }}, member {{ $labels.instance }}: the projected size in four hours is {{ $value | humanize1024 }}B."
          runbook: "docs/etcd/runbooks/hot-key.md"
      # The first condition is for members that run etcd: the size that Kontiki reports leaves out most free space. Its file
      # grows by doubling and keeps a second copy of recent changes, so up to four times that size is normal.
      - alert: etcdDatabaseHighFragmentationRatio
        expr: |
          last_over_time(etcd_mvcc_db_total_size_in_use_in_bytes{job!=""}[5m])
            / last_over_time(etcd_mvcc_db_total_size_in_bytes{job!=""}[5m])
            < 0.5
          and etcd_mvcc_db_total_size_in_use_in_bytes{job!=""} > 104857600
          or etcd_mvcc_db_total_size_in_bytes{job!=""} / (kontiki_database_file_bytes{job!=""} > 1073741824) < 0.25
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Less than half of the database's allocated space is in use."
          description: "Job {{ $labels.job }}, member {{ $labels.instance }}: {{ $value | humanizePercentage }} is in use. Defragment to return the rest to the file system."
          runbook: "docs/etcd/compaction.md"
      - alert: kontikiDiskFull
        expr: |
          kontiki_disk_full{job!=""} == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "A member's disk is full, so the member rejects requests that need space."
          description: "Job {{ $labels.job }}, member {{ $labels.instance }}: free up disk space. The member then recovers automatically."
          runbook: "docs/etcd/runbooks/disk-full.md"
      - alert: kontikiDiskStalled
        expr: |
          kontiki_disk_stalled{job!=""} == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "A member's disk is not responding."
          description: "Job {{ $labels.job }}, member {{ $labels.instance }}: check the disk and the kernel log."
          runbook: "docs/etcd/runbooks/slow-disk.md"
      - alert: kontikiHistoryConflict
        expr: |
          kontiki_history_conflict{job!=""} > 0
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "Split brain: the members have diverged, because the cluster was bootstrapped twice or only some members were restored."
          description: "Job {{ $labels.job }}, member {{ $labels.instance }}: do not delete any data. `kontiki ctl status` explains how to continue with either side."
          runbook: "docs/etcd/runbooks/split-brain.md"
      # The last two conditions cover a repair between a member's start and its first scrape, which increase() does not see.
      - alert: kontikiMended
        expr: |
          increase(kontiki_mended_total{job!=""}[1h]) > 0
          or kontiki_mended_total{job!=""} > 0 and changes(process_start_time_seconds{job!=""}[1h]) > 0
          or kontiki_mended_total{job!=""} > 0 unless last_over_time(kontiki_mended_total{job!=""}[1h] offset 1h)
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "A member found corrupt data and repaired it from the other members."
          description: "Job {{ $labels.job }}, member {{ $labels.instance }}: corruption indicates a faulty disk or faulty memory. Replace the disk if it happens again."
          runbook: "docs/etcd/runbooks/data-corruption.md"
      # Members without tenants do not have these metrics.
      - alert: kontikiTenantsNotServed
        expr: |
          kontiki_tenants_troubled{job!=""} > 0 or kontiki_tenants_leaderless{job!=""} > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "A member cannot serve some tenants."
          description: "Job {{ $labels.job }}, member {{ $labels.instance }}: run `kontiki tenant list` against this member to see which tenants are affected. The member's log gives the reason."
          runbook: "docs/etcd/tenants.md"
      - alert: kontikiTenantFull
        expr: |
          max without (instance, pod, node, zone) (kontiki_tenant_full{job!=""}) > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "A tenant has reached its quota and is rejecting writes."
          description: "Job {{ $labels.job }}: compact the history of tenant {{ $labels.tenant }}, or raise its quota with `kontiki tenant set`."
          runbook: "docs/etcd/tenants.md"
      # A full tenant has the alert above. A quota of zero means that the tenant has none.
      - alert: kontikiTenantQuotaLowSpace
        expr: |
          100 * max without (instance, pod, node, zone) (kontiki_tenant_size_bytes{job!=""} / (kontiki_tenant_quota_bytes{job!=""} > 0)) > 80
          unless ignoring (instance, pod, node, zone) kontiki_tenant_full{job!=""} > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A tenant has used more than 80% of its quota. Its writes are rejected when the quota is reached."
          description: "Job {{ $labels.job }}: tenant {{ $labels.tenant }} has used {{ $value | humanize }}% of its quota. Compact its history, or raise the quota with `kontiki tenant set`."
          runbook: "docs/etcd/tenants.md"
      # Only the member that backs up a tenant reports its lag. The lag of an unchanged tenant is zero, however old its backup is.
      - alert: kontikiTenantBackupTooOld
        expr: |
          max without (instance, pod, node, zone) (
            kontiki_tenant_backup_lag_seconds{job!=""}
              > ignoring (tenant) group_left () 2 * kontiki_backup_interval_seconds{job!=""} + 600
          )
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: "A tenant's changes have waited for a backup for more than two backup intervals."
          description: "Job {{ $labels.job }}: a restore of tenant {{ $labels.tenant }} from its latest backup would lose up to {{ $value | humanizeDuration }} of writes. Run `kontiki tenant show {{ $labels.tenant }}`."
          runbook: "docs/etcd/runbooks/backup-failing.md"
      - alert: kontikiTenantsHighFsyncDurations
        expr: |
          histogram_quantile(0.99, rate(kontiki_tenants_wal_fsync_duration_seconds_bucket{job!=""}[5m])) > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The 99th percentile fsync latency of the tenants' WAL is above 500 ms."
          description: "Job {{ $labels.job }}, member {{ $labels.instance }}: p99 fsync latency is {{ $value | humanizeDuration }}. The disk is too slow or overloaded."
          runbook: "docs/etcd/runbooks/slow-disk.md"
      - alert: kontikiTenantBackupFailing
        expr: |
          max without (instance, pod, node, zone) (kontiki_tenant_backup_failing{job!=""}) > 0
            or max without (instance, pod, node, zone) (kontiki_tenants_settings_backup_failing{job!=""}) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The backups of a tenant, or of the tenants' settings, are failing."
          description: "Job {{ $labels.job }}: run `kontiki tenant show {{ $labels.tenant }}` to see the reason. If the alert names no tenant, search the members' logs for `cannot back up the settings`."
          runbook: "docs/etcd/runbooks/backup-failing.md"
      # The interval is zero on members without --backup-to, so these rules are quiet there. Any member's backup counts for its cluster.
      - alert: kontikiBackupTooOld
        expr: |
          time() - max without (instance, pod, node, zone) (kontiki_backup_last_success_timestamp_seconds{job!=""} > 0 and etcd_server_has_leader{job!=""})
            > 2 * max without (instance, pod, node, zone) (kontiki_backup_interval_seconds{job!=""} > 0 and etcd_server_has_leader{job!=""}) + 600
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The latest successful backup is more than two backup intervals old."
          description: "Job {{ $labels.job }}: the latest backup is {{ $value | humanizeDuration }} old. The leader's log gives the reason."
          runbook: "docs/etcd/runbooks/backup-failing.md"
      - alert: kontikiBackupMissing
        expr: |
          max without (instance, pod, node, zone) (kontiki_backup_last_success_timestamp_seconds{job!=""} and etcd_server_has_leader{job!=""}) == 0
          and max without (instance, pod, node, zone) (kontiki_backup_interval_seconds{job!=""} and etcd_server_has_leader{job!=""}) > 0
        for: 30m
        labels:
          severity: critical
        annotations:
          summary: "Scheduled backups are configured, but no member reports a successful backup."
          description: "Job {{ $labels.job }}: check the leader's log, and make sure that --backup-to is set on every member."
          runbook: "docs/etcd/runbooks/backup-failing.md"
      - alert: kontikiBackupFailing
        expr: |
          sum without (instance, pod, node, zone) (increase(kontiki_backup_failures_total{job!=""}[30m]) and etcd_server_has_leader{job!=""}) > 3
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Backups or change log writes are failing."
          description: "Job {{ $labels.job }}: {{ $value | humanize }} failures in 30 minutes. The leader's log gives the reason."
          runbook: "docs/etcd/runbooks/backup-failing.md"
      - alert: kontikiBackupBehind
        expr: |
          kontiki_backup_changes_pending_seconds{job!=""} > 300 and etcd_server_has_leader{job!=""}
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The change log (continuous backup) is falling behind."
          description: "Job {{ $labels.job }}, member {{ $labels.instance }}: a restore would lose the last {{ $value | humanizeDuration }} of writes. Check the backup destination."
          runbook: "docs/etcd/runbooks/backup-failing.md"
      - alert: kontikiDutyOverdue
        expr: |
          kontiki_duty_overdue{job!=""} == 1 and ignoring (duty) etcd_server_has_leader{job!=""}
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "A background duty is overdue."
          description: "Job {{ $labels.job }}, member {{ $labels.instance }}: the duty {{ $labels.duty }} is overdue. Run `kontiki ctl status` to see the cause."
          runbook: "docs/etcd/runbooks/duty-overdue.md"
      # The duty becomes overdue 14 days or a tenth of the certificate's lifetime before expiry, whichever is shorter. Short-
      # lived certificates that are renewed on time therefore raise no alert.
      - alert: kontikiCertificateExpiring
        expr: |
          kontiki_certificate_expiry_timestamp_seconds{job!=""} - time() > 0 < 14 * 86400
          and ignoring (use, file, duty) kontiki_duty_overdue{job!="", duty="certificates"} == 1
          and ignoring (use, file) etcd_server_has_leader{job!=""}
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "A TLS certificate expires soon."
          description: "Job {{ $labels.job }}, member {{ $labels.instance }}: the certificate in {{ $labels.file }} expires in {{ $value | humanizeDuration }}. Renew it."
          runbook: "docs/etcd/runbooks/expired-certificates.md"
      # An expired certificate can make the scrapes fail, so this rule uses the last known values of a member that cannot be
      # scraped.
      - alert: kontikiCertificateExpired
        expr: |
          time() - (
            kontiki_certificate_expiry_timestamp_seconds{job!=""}
            or last_over_time(kontiki_certificate_expiry_timestamp_seconds{job!=""}[7d]) and ignoring (use, file) up{job!=""} == 0
          ) >= 0
          and ignoring (use, file, duty) last_over_time(kontiki_duty_overdue{job!="", duty="certificates"}[7d]) == 1
          and ignoring (use, file) last_over_time(etcd_server_has_leader{job!=""}[7d])
        labels:
          severity: critical
        annotations:
          summary: "A TLS certificate has expired, so new connections fail."
          description: "Job {{ $labels.job }}, member {{ $labels.instance }}: the certificate in {{ $labels.file }} expired {{ $value | humanizeDuration }} ago. Renew it."
          runbook: "docs/etcd/runbooks/expired-certificates.md"
      - alert: kontikiClustersShareLabels
        expr: |
          sum without (instance, pod, node, zone) (etcd_server_is_leader{job!=""}) > 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Several clusters have the same target labels, so one can mask the alerts of another."
          description: "Job {{ $labels.job }}: {{ $value }} members with the same labels are leaders. Give each cluster its own value of a target label such as `cluster`. If there should be only one cluster, run `kontiki ctl status` to check for a split brain."
          runbook: "docs/etcd/monitoring.md"

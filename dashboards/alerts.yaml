# Alert rules for Prometheus, over the metrics that a member serves at /metrics. Load this file with `rule_files`.
#
# The rules work whatever the name of the scrape job is, since they look for metrics that only Kontiki and etcd have. If some jobs
# must not raise alerts, replace `job!=""` everywhere:  sed -i 's/job!=""/job=~"store|etcd"/' alerts.yaml
#
# The alerts whose names begin with etcd are those that operators of etcd know.
groups:
  - name: etcd
    rules:
      # Every scraped program has the metric `up`. This is the one of members: their jobs had a member's metrics during the last
      # week, or are named after a member.
      - record: kontiki:up
        expr: |
          up{job!=""} and on (job) last_over_time(etcd_server_has_leader{job!=""}[7d])
          or up{job!="", job=~".*(etcd|kontiki).*"}
      - alert: kontikiNothingScraped
        expr: |
          absent(etcd_server_has_leader{job!=""})
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Prometheus receives no metrics from any member."
          description: "Most of the other alerts cannot fire in this state. Check that the members are running, that the scrape job lists their addresses, and that it has the certificates or the port that /metrics needs."
      # These two are the verdict of `kontiki ctl status`. A member that is cut off takes the cluster for down, so all must agree on that.
      - alert: kontikiClusterDown
        expr: |
          min by (job) (kontiki_cluster_state{job!="", state="down"}) == 1
          and on (job) etcd_server_has_leader{job!=""}
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "Writes fail."
          description: "Job {{ $labels.job }}: every member that can be scraped says so. The first line of `kontiki ctl status` says what to do."
      - alert: kontikiClusterDegraded
        expr: |
          max by (job) (kontiki_cluster_state{job!="", state="degraded"}) == 1
          and on (job) etcd_server_has_leader{job!=""}
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Writes work, but the cluster needs an operator."
          description: "Job {{ $labels.job }}: the first line of `kontiki ctl status` says what to do."
      - alert: etcdMembersDown
        expr: |
          sum without (instance, pod) (kontiki:up{job!=""} == bool 0) > 0
          or
          sum without (instance, pod, To) (rate(etcd_network_peer_sent_failures_total{job!=""}[2m])) > 0.01
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: "A member is down, or other members cannot reach it."
          description: "Job {{ $labels.job }}: members down, or failed messages in a second: {{ $value | humanize }}."
      - alert: etcdInsufficientMembers
        expr: |
          sum without (instance, pod) (kontiki:up{job!=""} == bool 1)
            < (count without (instance, pod) (kontiki:up{job!=""}) + 1) / 2
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: "Too few members are running for a majority: nothing can be written."
          description: "Job {{ $labels.job }}: members running: {{ $value }}."
      - alert: etcdNoLeader
        expr: |
          etcd_server_has_leader{job!=""} == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "This member knows no leader."
          description: "Job {{ $labels.job }}, member {{ $labels.instance }}: writes and linearizable reads fail there."
      - alert: etcdHighNumberOfLeaderChanges
        expr: |
          max without (instance, pod) (increase(etcd_server_leader_changes_seen_total{job!=""}[15m])) >= 4
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The leader changed four times or more in 15 minutes."
          description: "Job {{ $labels.job }}: {{ $value | humanize }} changes. Common causes are a slow disk, an overloaded machine and a bad network."
      - alert: etcdHighNumberOfFailedGRPCRequests
        expr: |
          100 * sum without (grpc_type, grpc_code) (rate(grpc_server_handled_total{job!="", grpc_service=~"etcdserverpb.+|v3lockpb.+|v3electionpb.+", grpc_code=~"Unknown|FailedPrecondition|ResourceExhausted|Internal|Unavailable|DataLoss|DeadlineExceeded"}[5m]))
            / sum without (grpc_type, grpc_code) (rate(grpc_server_handled_total{job!="", grpc_service=~"etcdserverpb.+|v3lockpb.+|v3electionpb.+"}[5m]))
            > 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "More than 1 % of the requests fail."
          description: "Job {{ $labels.job }}, member {{ $labels.instance }}: {{ $value | humanize }} % of the calls of {{ $labels.grpc_method }} fail."
      - alert: etcdHighNumberOfFailedGRPCRequests
        expr: |
          100 * sum without (grpc_type, grpc_code) (rate(grpc_server_handled_total{job!="", grpc_service=~"etcdserverpb.+|v3lockpb.+|v3electionpb.+", grpc_code=~"Unknown|FailedPrecondition|ResourceExhausted|Internal|Unavailable|DataLoss|DeadlineExceeded"}[5m]))
            / sum without (grpc_type, grpc_code) (rate(grpc_server_handled_total{job!="", grpc_service=~"etcdserverpb.+|v3lockpb.+|v3electionpb.+"}[5m]))
            > 5
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "More than 5 % of the requests fail."
          description: "Job {{ $labels.job }}, member {{ $labels.instance }}: {{ $value | humanize }} % of the calls of {{ $labels.grpc_method }} fail."
      - alert: etcdGRPCRequestsSlow
        expr: |
          histogram_quantile(0.99, sum without (grpc_type) (
            rate(grpc_server_handling_seconds_bucket{job!="", grpc_service=~"etcdserverpb.+|v3lockpb.+|v3electionpb.+", grpc_type="unary", grpc_method!~"Defragment|Lock|Campaign"}[5m])
          )) > 0.15
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: "The slowest 1 % of the requests take more than 150 ms. This rule needs members with --metrics=extensive."
          description: "Job {{ $labels.job }}, member {{ $labels.instance }}: {{ $labels.grpc_method }} takes {{ $value | humanizeDuration }}."
      - alert: etcdMemberCommunicationSlow
        expr: |
          histogram_quantile(0.99, rate(etcd_network_peer_round_trip_time_seconds_bucket{job!=""}[5m])) > 0.15
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The slowest 1 % of the round trips between members take more than 150 ms."
          description: "Job {{ $labels.job }}, member {{ $labels.instance }}: the way to member {{ $labels.To }} and back takes {{ $value | humanizeDuration }}."
      - alert: etcdHighNumberOfFailedProposals
        expr: |
          rate(etcd_server_proposals_failed_total{job!=""}[15m]) > 5
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "More than five writes in a second fail."
          description: "Job {{ $labels.job }}, member {{ $labels.instance }}: {{ $value | humanize }} writes in a second fail."
      - alert: etcdHighFsyncDurations
        expr: |
          histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{job!=""}[5m])) > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The slowest 1 % of the syncs of the log take more than half a second."
          description: "Job {{ $labels.job }}, member {{ $labels.instance }}: a sync takes {{ $value | humanizeDuration }}. The disk is too slow or too busy."
      - alert: etcdHighFsyncDurations
        expr: |
          histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{job!=""}[5m])) > 1
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: "The slowest 1 % of the syncs of the log take more than a second."
          description: "Job {{ $labels.job }}, member {{ $labels.instance }}: a sync takes {{ $value | humanizeDuration }}. The disk is too slow or too busy."
      - alert: etcdHighCommitDurations
        expr: |
          histogram_quantile(0.99, rate(etcd_disk_backend_commit_duration_seconds_bucket{job!=""}[5m])) > 0.25
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The slowest 1 % of the checkpoints take more than a quarter of a second."
          description: "Job {{ $labels.job }}, member {{ $labels.instance }}: a checkpoint takes {{ $value | humanizeDuration }}."
      - alert: etcdDatabaseQuotaLowSpace
        expr: |
          100 * last_over_time(etcd_mvcc_db_total_size_in_bytes{job!=""}[5m])
            / last_over_time(etcd_server_quota_backend_bytes{job!=""}[5m])
            > 95
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: "The data uses more than 95 % of its quota. When it reaches the quota, writes are refused."
          description: "Job {{ $labels.job }}, member {{ $labels.instance }}: {{ $value | humanize }} % of the quota. Compact old revisions and defragment, or raise --quota-backend-bytes."
      - alert: etcdExcessiveDatabaseGrowth
        expr: |
          predict_linear(etcd_mvcc_db_total_size_in_bytes{job!=""}[4h], 4 * 60 * 60)
            > etcd_server_quota_backend_bytes{job!=""}
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "If the data grows as in the last four hours, it reaches its quota within the next four."
          description: "Job {{ $labels.job }}, member {{ $labels.instance }}: the expected size is {{ $value | humanize1024 }}B."
      - alert: etcdDatabaseHighFragmentationRatio
        expr: |
          last_over_time(etcd_mvcc_db_total_size_in_use_in_bytes{job!=""}[5m])
            / last_over_time(etcd_mvcc_db_total_size_in_bytes{job!=""}[5m])
            < 0.5
          and etcd_mvcc_db_total_size_in_use_in_bytes{job!=""} > 104857600
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Less than half of the space that the data occupies is in use."
          description: "Job {{ $labels.job }}, member {{ $labels.instance }}: {{ $value | humanizePercentage }} is in use. Defragmentation returns the rest to the system."
      - alert: kontikiDiskFull
        expr: |
          kontiki_disk_full{job!=""} == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "A disk of this member is full: it refuses what needs space."
          description: "Job {{ $labels.job }}, member {{ $labels.instance }}: free some space on the disk; the member continues by itself."
      - alert: kontikiDiskStalled
        expr: |
          kontiki_disk_stalled{job!=""} == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "A disk of this member does not answer."
          description: "Job {{ $labels.job }}, member {{ $labels.instance }}: look at the disk, and at the messages of the system."
      - alert: kontikiHistoryConflict
        expr: |
          kontiki_history_conflict{job!=""} > 0
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "Members of this cluster have different histories: it was founded twice, or only some members were restored."
          description: "Job {{ $labels.job }}, member {{ $labels.instance }}: delete nothing. `kontiki ctl status` says how to go on with either history."
      - alert: kontikiMended
        expr: |
          increase(kontiki_mended_total{job!=""}[1h]) > 0
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "Data of this member was damaged, and the other members repaired it."
          description: "Job {{ $labels.job }}, member {{ $labels.instance }}: the damage comes from the disk or the memory. Replace the disk if it happens again."
      # Members without tenants do not have these metrics.
      - alert: kontikiTenantsNotServed
        expr: |
          kontiki_tenants_troubled{job!=""} > 0 or kontiki_tenants_leaderless{job!=""} > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "This member cannot serve some tenants."
          description: "Job {{ $labels.job }}, member {{ $labels.instance }}: `kontiki tenant list` at this member names them, and its log gives the reason."
      - alert: kontikiTenantFull
        expr: |
          max by (job, tenant) (kontiki_tenant_full{job!=""}) > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "A tenant has reached its quota, and takes no writes."
          description: "Job {{ $labels.job }}: compact the tenant {{ $labels.tenant }}, or raise its quota with `kontiki tenant set`."
      - alert: kontikiTenantBackupFailing
        expr: |
          max by (job, tenant) (kontiki_tenant_backup_failing{job!=""}) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The backups of a tenant cannot be saved."
          description: "Job {{ $labels.job }}: `kontiki tenant show {{ $labels.tenant }}` at its leader gives the reason."
      # The interval is zero on members without --backup-to, so these rules are quiet there. Any member's backup counts for its job.
      - alert: kontikiBackupTooOld
        expr: |
          time() - max by (job) (kontiki_backup_last_success_timestamp_seconds{job!=""} > 0)
            > 2 * max by (job) (kontiki_backup_interval_seconds{job!=""} > 0) + 600
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The newest good backup is older than two intervals."
          description: "Job {{ $labels.job }}: it is {{ $value | humanizeDuration }} old. The log of the leader gives the reason."
      - alert: kontikiBackupMissing
        expr: |
          max by (job) (kontiki_backup_last_success_timestamp_seconds{job!=""}) == 0
          and max by (job) (kontiki_backup_interval_seconds{job!=""}) > 0
        for: 30m
        labels:
          severity: critical
        annotations:
          summary: "Backups are configured, but no member sees a good one."
          description: "Job {{ $labels.job }}: look at the log of the leader, and check that all members have --backup-to."
      - alert: kontikiBackupFailing
        expr: |
          sum by (job) (increase(kontiki_backup_failures_total{job!=""}[30m])) > 3
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Backups, or the changes between them, cannot be saved."
          description: "Job {{ $labels.job }}: {{ $value | humanize }} failures in 30 minutes. The log of the leader gives the reason."
      - alert: kontikiBackupBehind
        expr: |
          kontiki_backup_changes_pending_seconds{job!=""} > 300
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The newest changes are not saved beside the backups."
          description: "Job {{ $labels.job }}, member {{ $labels.instance }}: a restore would lose the last {{ $value | humanizeDuration }}. Check the place of the backups."

# Alert rules for Prometheus, over the metrics that the stores of a sharded cluster serve at /metrics. Load this file with
# `rule_files`. For each alert, `kontiki ranges` has the details and says what to do.
groups:
  - name: kontiki-sharded
    rules:
      - alert: kontikiClusterDown
        expr: |
          min by (job) (kontiki_cluster_state{state="down"}) == 1 unless on (job) etcd_server_has_leader
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "Writes fail, for all keys or for some."
          description: "Job {{ $labels.job }}: every store that can be scraped says so. The first line of `kontiki ranges` says what to do."
      - alert: kontikiClusterDegraded
        expr: |
          max by (job) (kontiki_cluster_state{state="degraded"}) == 1 unless on (job) etcd_server_has_leader
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Writes work, but the cluster needs an operator."
          description: "Job {{ $labels.job }}: the first line of `kontiki ranges` says what to do."
      - alert: kontikiStoreRefusesClients
        expr: |
          kontiki_store_refuses_clients == 1
        labels:
          severity: critical
        annotations:
          summary: "A store refuses clients, because they may take it for a store of another cluster."
          description: "Job {{ $labels.job }}, store {{ $labels.instance }}: it has probably lost its volume, or was started without --join. It keeps its data. Run `kontiki ranges --endpoints` with its address, and decide which cluster goes on."
      - alert: kontikiStoreSeesOtherCluster
        expr: |
          kontiki_store_sees_other_cluster == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Another cluster, or an empty store, is mixed up with this cluster."
          description: "Job {{ $labels.job }}, store {{ $labels.instance }}: it has found one at the address of a store, or through --join. `kontiki ranges` says how to go on."
      - alert: kontikiStoreWaitsForCluster
        expr: |
          kontiki_store_waits_for_cluster == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A new store can neither join nor found a cluster."
          description: "Job {{ $labels.job }}, store {{ $labels.instance }}: its log and its /health give the reason."
      - alert: kontikiStoreClockWrong
        expr: |
          kontiki_store_clock_wrong == 1 or kontiki_store_clocks_disagree == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The clocks of the stores differ."
          description: "Job {{ $labels.job }}, store {{ $labels.instance }}: correct the clock that `kontiki ranges` names. A second wrong clock could outvote the right ones."
      - alert: kontikiPlacementHasNoLeader
        expr: |
          kontiki_cluster_placement_has_leader == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "A store reaches no leader of placement."
          description: "Job {{ $labels.job }}, store {{ $labels.instance }}: it has no timestamps. Start the stores that are down, or check the network between them."
      - alert: kontikiStoreDown
        expr: |
          max by (job, store) (kontiki_cluster_store_up) == 0
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: "A store does not report."
          description: "Job {{ $labels.job }}: start store {{ $labels.store }} again, or drain and remove it."
      - alert: kontikiRangesUnderReplicated
        expr: |
          min by (job) (kontiki_cluster_ranges_under_replicated) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Ranges have too few replicas on stores that are up."
          description: "Job {{ $labels.job }}: {{ $value }} ranges. Start the stores that are down, or add one."
      - alert: kontikiStoreDiskFull
        expr: |
          kontiki_store_disk_full == 1
        labels:
          severity: critical
        annotations:
          summary: "The disk of a store is full, so its ranges refuse new data."
          description: "Job {{ $labels.job }}, store {{ $labels.instance }}: add a store, enlarge the disk, or delete data and run `kontiki ranges gc`. The store goes on by itself."
      - alert: kontikiStoreDiskNearlyFull
        expr: |
          min by (job, store) (kontiki_cluster_store_disk_available_bytes / kontiki_cluster_store_disk_capacity_bytes) < 0.15
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Less than 15 % of the disk of a store is free."
          description: "Job {{ $labels.job }}, store {{ $labels.store }}: add a store, enlarge the disk, or delete data."
      - alert: kontikiStoreFoundDamage
        expr: |
          kontiki_store_damaged_blocks_total > 0 or kontiki_store_digests_differed_total > 0
        labels:
          severity: warning
        annotations:
          summary: "A store has found damaged data since its start."
          description: "Job {{ $labels.job }}, store {{ $labels.instance }}: it repairs that from other stores. Check its disk and its memory."
      - alert: kontikiStoreRowsDamaged
        expr: |
          kontiki_store_rows_damaged == 1
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "A store cannot repair damaged data."
          description: "Job {{ $labels.job }}, store {{ $labels.instance }}: start the stores that are down. `kontiki ranges` names the ranges."
      - alert: kontikiCompactionBehind
        expr: |
          kontiki_store_compaction_pressure > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "A store slows writes, because its compaction does not keep up."
          description: "Job {{ $labels.job }}, store {{ $labels.instance }}: add a store, or give this one a faster disk."
      - alert: kontikiZoneIsVital
        expr: |
          max by (job) (kontiki_cluster_survives_loss{of="zone"}) == 0 and on (job) kontiki_cluster_zones >= 3
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The cluster has three zones, but would not survive the loss of one."
          description: "Job {{ $labels.job }}: `kontiki ranges zones` names it. Start the stores that are down, or add one where room is missing."
      - alert: kontikiRangesBackupIsOld
        expr: |
          (time() - max by (job) (kontiki_backup_last_success_timestamp_seconds) > 2 * max by (job) (kontiki_backup_interval_seconds > 0) + 600) unless on (job) etcd_server_has_leader
        for: 30m
        labels:
          severity: critical
        annotations:
          summary: "The newest backup is older than two intervals, or there is none."
          description: "Job {{ $labels.job }}: `kontiki ranges` says why."
      - alert: kontikiRangesChangesAreNotSaved
        expr: |
          max by (job) (kontiki_backup_changes_pending_seconds) > 300 unless on (job) etcd_server_has_leader
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The changes of the last minutes are in no backup."
          description: "Job {{ $labels.job }}: `kontiki ranges` says why. `kontiki ranges locks` shows a transaction that holds them back."
      - alert: kontikiOldVersionsTakeMostSpace
        expr: |
          max by (job) (kontiki_cluster_old_version_bytes > 1e9 and kontiki_cluster_old_version_bytes > 0.5 * kontiki_cluster_data_bytes)
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "More than half of the data is old versions."
          description: "Job {{ $labels.job }}: give all stores a shorter --gc-keep. `kontiki ranges` names what holds them."
      - alert: kontikiKeyspaceNearlyFull
        expr: |
          max by (job, keyspace) (kontiki_keyspace_bytes / kontiki_keyspace_quota_bytes) > 0.9
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A keyspace has used more than 90 % of its quota."
          description: "Job {{ $labels.job }}, keyspace {{ $labels.keyspace }}: delete data, or raise the quota with `kontiki ranges keyspace set`."

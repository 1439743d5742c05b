# Alert rules for Prometheus, over the metrics that the stores of a sharded cluster serve at /metrics. Load this file with
# `rule_files`. For each alert, `kontiki ranges` shows the details, and the `runbook` annotation is the path of the page in
# Kontiki's manual that says what to do.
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
          summary: "Writes are failing for some or all keys."
          description: "Job {{ $labels.job }}: every store that can be scraped reports that the cluster is down. Run `kontiki ranges`; its first line says what to do."
          runbook: "docs/sharded/runbooks/quorum-lost.md"
      - alert: kontikiClusterDegraded
        expr: |
          max by (job) (kontiki_cluster_state{state="degraded"}) == 1 unless on (job) etcd_server_has_leader
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The cluster is accepting writes but needs attention."
          description: "Job {{ $labels.job }}: run `kontiki ranges`; its first line says what to do."
          runbook: "docs/sharded/runbooks.md"
      - alert: kontikiStoreRefusesClients
        expr: |
          kontiki_store_refuses_clients == 1
        labels:
          severity: critical
        annotations:
          summary: "A store refuses clients because of a conflict with another cluster."
          description: "Job {{ $labels.job }}, store {{ $labels.instance }}: the store has probably lost its volume or was started without --join. It retains its data. Run `kontiki ranges --endpoints` with the store's address, and decide which cluster to keep."
          runbook: "docs/sharded/runbooks/wrong-cluster.md"
      - alert: kontikiStoreSeesOtherCluster
        expr: |
          kontiki_store_sees_other_cluster == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "A store has contacted another cluster or an empty store where it expected this cluster."
          description: "Job {{ $labels.job }}, store {{ $labels.instance }}: the foreign store was found at the address of a known store or through --join. Run `kontiki ranges` to see what to do."
          runbook: "docs/sharded/runbooks/wrong-cluster.md"
      - alert: kontikiStoreWaitsForCluster
        expr: |
          kontiki_store_waits_for_cluster == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A new store can neither join nor bootstrap a cluster."
          description: "Job {{ $labels.job }}, store {{ $labels.instance }}: the store's log and its /health endpoint give the reason."
          runbook: "docs/sharded/runbooks/wrong-cluster.md"
      - alert: kontikiStoreClockWrong
        expr: |
          kontiki_store_clock_wrong == 1 or kontiki_store_clocks_disagree == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The stores' clocks disagree."
          description: "Job {{ $labels.job }}, store {{ $labels.instance }}: run `kontiki ranges` to see which clock is wrong, and correct it. A second wrong clock could outvote the correct ones."
          runbook: "docs/sharded/runbooks/clock-skew.md"
      - alert: kontikiPlacementHasNoLeader
        expr: |
          kontiki_cluster_placement_has_leader == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "A store cannot reach the leader of the placement service."
          description: "Job {{ $labels.job }}, store {{ $labels.instance }}: the store cannot obtain timestamps. Start any stores that are down, or check the network between the stores."
          runbook: "docs/sharded/runbooks/quorum-lost.md"
      - alert: kontikiStoreDown
        expr: |
          max by (job, store) (kontiki_cluster_store_up) == 0
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: "A store has stopped sending heartbeats."
          description: "Job {{ $labels.job }}: restart store {{ $labels.store }}, or drain and remove it."
          runbook: "docs/sharded/runbooks/store-down.md"
      - alert: kontikiRangesUnderReplicated
        expr: |
          min by (job) (kontiki_cluster_ranges_under_replicated) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Some ranges are under-replicated."
          description: "Job {{ $labels.job }}: {{ $value }} ranges have too few replicas on live stores. Start any stores that are down, or add a store."
          runbook: "docs/sharded/runbooks/store-down.md"
      - alert: kontikiStoreDiskFull
        expr: |
          kontiki_store_disk_full == 1
        labels:
          severity: critical
        annotations:
          summary: "A store's disk is full, so its ranges reject new data."
          description: "Job {{ $labels.job }}, store {{ $labels.instance }}: add a store, enlarge the disk, or delete data and run `kontiki ranges gc`. The store then recovers automatically."
          runbook: "docs/sharded/runbooks/store-full.md"
      - alert: kontikiStoreDiskNearlyFull
        expr: |
          min by (job, store) (kontiki_cluster_store_disk_available_bytes / kontiki_cluster_store_disk_capacity_bytes) < 0.15
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A store has less than 15% free disk space."
          description: "Job {{ $labels.job }}, store {{ $labels.store }}: add a store, enlarge the disk, or delete data."
          runbook: "docs/sharded/runbooks/store-full.md"
      - alert: kontikiStoreFoundDamage
        expr: |
          kontiki_store_damaged_blocks_total > 0 or kontiki_store_digests_differed_total > 0
        labels:
          severity: warning
        annotations:
          summary: "A store has found corrupt data since it started."
          description: "Job {{ $labels.job }}, store {{ $labels.instance }}: the store repairs corrupt data from other stores automatically. Check the machine's disk and memory."
          runbook: "docs/sharded/runbooks/data-corruption.md"
      - alert: kontikiStoreRowsDamaged
        expr: |
          kontiki_store_rows_damaged == 1
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "A store cannot repair corrupt data."
          description: "Job {{ $labels.job }}, store {{ $labels.instance }}: start any stores that are down. `kontiki ranges` lists the affected ranges."
          runbook: "docs/sharded/runbooks/data-corruption.md"
      - alert: kontikiCompactionBehind
        expr: |
          kontiki_store_compaction_pressure > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "A store is throttling writes because compaction is falling behind."
          description: "Job {{ $labels.job }}, store {{ $labels.instance }}: add a store, or move this store to a faster disk."
          runbook: "docs/sharded/hardware.md"
      - alert: kontikiZoneIsVital
        expr: |
          max by (job) (kontiki_cluster_survives_loss{of="zone"}) == 0 and on (job) kontiki_cluster_zones >= 3
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The cluster spans at least three zones, but there is a zone whose loss it would not survive."
          description: "Job {{ $labels.job }}: `kontiki ranges zones` shows which zone. Start any stores that are down, or add a store in a zone that lacks capacity."
          runbook: "docs/sharded/runbooks/zone-lost.md"
      - alert: kontikiRangesBackupIsOld
        expr: |
          (time() - max by (job) (kontiki_backup_last_success_timestamp_seconds) > 2 * max by (job) (kontiki_backup_interval_seconds > 0) + 600) unless on (job) etcd_server_has_leader
        for: 30m
        labels:
          severity: critical
        annotations:
          summary: "There is no backup, or the latest backup is more than two backup intervals old."
          description: "Job {{ $labels.job }}: run `kontiki ranges` to see the reason."
          runbook: "docs/sharded/runbooks/backup-failing.md"
      - alert: kontikiRangesChangesAreNotSaved
        expr: |
          max by (job) (kontiki_backup_changes_pending_seconds) > 300 unless on (job) etcd_server_has_leader
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The change log (continuous backup) is more than five minutes behind."
          description: "Job {{ $labels.job }}: run `kontiki ranges` to see the reason. `kontiki ranges locks` shows whether a transaction is holding back the change log."
          runbook: "docs/sharded/runbooks/backup-failing.md"
      - alert: kontikiOldVersionsTakeMostSpace
        expr: |
          max by (job) (kontiki_cluster_old_version_bytes > 1e9 and kontiki_cluster_old_version_bytes > 0.5 * kontiki_cluster_data_bytes)
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "Old MVCC versions make up more than half of the data."
          description: "Job {{ $labels.job }}: set a shorter --gc-keep on all stores. `kontiki ranges` shows what is holding back garbage collection."
          runbook: "docs/sharded/garbage-collection.md"
      - alert: kontikiKeyspaceNearlyFull
        expr: |
          max by (job, keyspace) (kontiki_keyspace_bytes / kontiki_keyspace_quota_bytes) > 0.9
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A keyspace has used more than 90% of its quota."
          description: "Job {{ $labels.job }}, keyspace {{ $labels.keyspace }}: delete data, or raise the quota with `kontiki ranges keyspace set`."
          runbook: "docs/sharded/runbooks/store-full.md"

# Alert rules for Prometheus, over the metrics that the stores of a sharded cluster serve at /metrics. Load this file with
# `rule_files`. For each alert, `kontiki ranges` shows the details, and the `runbook` annotation is the path of the page in
# Kontiki's manual that says what to do.
#
# Targets belong to the same cluster if all their labels are equal, except for those in the list `instance, pod, node, zone`. If
# another label differs between the stores of one cluster, add it:  sed -i 's/node, zone/node, zone, rack/g' sharded-alerts.yaml
#
# The etcd store exports some of the same metrics. Rules that use them select the stores with kontiki_store_waits_for_cluster,
# which every store exports at all times.
groups:
  - name: kontiki-sharded
    rules:
      # The number of stores that are scraped in each cluster. The rule refers to its own result, so that it remembers a dead
      # cluster for as long as the cluster has targets.
      - record: kontiki:stores_scraped
        expr: |
          count without (instance, pod, node, zone) (kontiki_store_waits_for_cluster)
          or 0 * count without (instance, pod, node, zone) (up) and last_over_time(kontiki:stores_scraped[7d])
      # The clusters in which no store is scraped. A cluster that has disappeared from service discovery is remembered for a
      # week.
      - record: kontiki:stores_silent
        expr: |
          last_over_time(kontiki:stores_scraped[7d]) unless kontiki:stores_scraped > 0
      # Whether each store is up, by store ID. When no store is left to report on the others, all of them count as down.
      - record: kontiki:store_up
        expr: |
          max without (instance, pod, node, zone) (kontiki_cluster_store_up)
          or 0 * kontiki:store_up and ignoring (store) kontiki:stores_silent
      # The second condition covers a cluster that has never been scraped, and the third a Prometheus that knows no cluster at
      # all.
      - alert: kontikiNoStoreScraped
        expr: |
          kontiki:stores_silent
          or (
            max without (instance, pod, node, zone) (up{job=~".*kontiki.*"}) == 0
            unless ignoring (instance, pod, node, zone) (kontiki:members_scraped or last_over_time(etcd_server_has_leader[7d]))
          )
          or absent(kontiki_store_waits_for_cluster) unless on () (kontiki:stores_silent or last_over_time(etcd_server_has_leader[7d]))
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Prometheus is not receiving metrics from any store of a cluster."
          description: "Most other alerts cannot fire in this state. Check that the stores are running, that the scrape job lists their addresses, and that its certificate is valid and has the --monitor permission. If you have deleted or relabeled the cluster, silence its alerts for a week."
          runbook: "docs/sharded/monitoring.md"
      - alert: kontikiStoreNotScraped
        expr: |
          up == 0 and ignoring (instance, pod, node, zone) kontiki:stores_scraped
          unless last_over_time(etcd_server_has_leader[7d])
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Prometheus cannot scrape a store."
          description: "Job {{ $labels.job }}, store {{ $labels.instance }}: the alerts about this store's disk, data and duties cannot fire. If the store is running, read the error on Prometheus's targets page."
          runbook: "docs/sharded/monitoring.md"
      # A partitioned store reports the cluster as down, so all stores must agree. The alert keeps firing when the last store
      # stops.
      - alert: kontikiClusterDown
        expr: |
          min without (instance, pod, node, zone, state) (
            kontiki_cluster_state{state="down"} and ignoring (state) kontiki_store_waits_for_cluster
          ) == 1
          or kontiki:stores_silent
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "Writes are failing for some or all keys."
          description: "Job {{ $labels.job }}: every store that can be scraped reports that the cluster is down, or none can be scraped. Run `kontiki ranges`; its first line says what to do."
          runbook: "docs/sharded/runbooks/quorum-lost.md"
      - alert: kontikiClusterDegraded
        expr: |
          max without (instance, pod, node, zone, state) (
            kontiki_cluster_state{state="degraded"} and ignoring (state) kontiki_store_waits_for_cluster
          ) == 1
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
          kontiki:store_up == 0
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: "A store has stopped sending heartbeats."
          description: "Job {{ $labels.job }}: restart store {{ $labels.store }}, or drain and remove it."
          runbook: "docs/sharded/runbooks/store-down.md"
      # A healthy cluster with a single store is unreplicated on purpose. The only survivor of a recovery is not healthy.
      - alert: kontikiRangesUnderReplicated
        expr: |
          min without (instance, pod, node, zone) (kontiki_cluster_ranges_under_replicated) > 0
          unless (
            count without (store) (kontiki:store_up) == 1
            and min without (instance, pod, node, zone, state) (kontiki_cluster_state{state="healthy"}) == 1
          )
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
          min without (instance, pod, node, zone) (kontiki_cluster_store_disk_available_bytes / kontiki_cluster_store_disk_capacity_bytes) < 0.15
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A store has less than 15% free disk space."
          description: "Job {{ $labels.job }}, store {{ $labels.store }}: add a store, enlarge the disk, or delete data."
          runbook: "docs/sharded/runbooks/store-full.md"
      # The last condition covers corruption that was found before the first scrape, which increase() does not see.
      - alert: kontikiStoreFoundDamage
        expr: |
          increase(kontiki_store_damaged_blocks_total[1h]) + increase(kontiki_store_digests_differed_total[1h]) > 0
          or (
            kontiki_store_damaged_blocks_total + kontiki_store_digests_differed_total > 0
            unless last_over_time(kontiki_store_damaged_blocks_total[1h] offset 1h)
          )
        labels:
          severity: warning
        annotations:
          summary: "A store found corrupt data during the last hour."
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
          max without (instance, pod, node, zone, of) (kontiki_cluster_survives_loss{of="zone"}) == 0
          and max without (instance, pod, node, zone) (kontiki_cluster_zones) >= 3
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The cluster spans at least three zones, but there is a zone whose loss it would not survive."
          description: "Job {{ $labels.job }}: `kontiki ranges zones` shows which zone. Start any stores that are down, or add a store in a zone that lacks capacity."
          runbook: "docs/sharded/runbooks/zone-lost.md"
      - alert: kontikiRangesBackupIsOld
        expr: |
          time() - max without (instance, pod, node, zone) (kontiki_backup_last_success_timestamp_seconds and kontiki_store_waits_for_cluster)
            > 2 * max without (instance, pod, node, zone) (kontiki_backup_interval_seconds > 0 and kontiki_store_waits_for_cluster) + 600
        for: 30m
        labels:
          severity: critical
        annotations:
          summary: "There is no backup, or the latest backup is more than two backup intervals old."
          description: "Job {{ $labels.job }}: run `kontiki ranges` to see the reason."
          runbook: "docs/sharded/runbooks/backup-failing.md"
      - alert: kontikiRangesChangesAreNotSaved
        expr: |
          max without (instance, pod, node, zone) (kontiki_backup_changes_pending_seconds and kontiki_store_waits_for_cluster) > 300
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The change log (continuous backup) is more than five minutes behind."
          description: "Job {{ $labels.job }}: run `kontiki ranges` to see the reason. `kontiki ranges locks` shows whether a transaction is holding back the change log."
          runbook: "docs/sharded/runbooks/backup-failing.md"
      - alert: kontikiOldVersionsTakeMostSpace
        expr: |
          max without (instance, pod, node, zone) (kontiki_cluster_old_version_bytes > 1e9 and kontiki_cluster_old_version_bytes > 0.5 * kontiki_cluster_data_bytes)
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "Old MVCC versions make up more than half of the data."
          description: "Job {{ $labels.job }}: set a shorter --gc-keep on all stores. `kontiki ranges` shows what is holding back garbage collection."
          runbook: "docs/sharded/garbage-collection.md"
      - alert: kontikiKeyspaceNearlyFull
        expr: |
          max without (instance, pod, node, zone) (kontiki_keyspace_bytes / kontiki_keyspace_quota_bytes) > 0.9
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A keyspace has used more than 90% of its quota."
          description: "Job {{ $labels.job }}, keyspace {{ $labels.keyspace }}: delete data, or raise the quota with `kontiki ranges keyspace set`."
          runbook: "docs/sharded/runbooks/store-full.md"
      - alert: kontikiDutyOverdue
        expr: |
          kontiki_duty_overdue == 1 and ignoring (duty) kontiki_store_waits_for_cluster
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "A background duty is overdue."
          description: "Job {{ $labels.job }}, store {{ $labels.instance }}: the duty {{ $labels.duty }} is overdue. Run `kontiki ranges` to see the cause."
          runbook: "docs/sharded/runbooks/duty-overdue.md"
      # The duty becomes overdue 14 days or a tenth of the certificate's lifetime before expiry, whichever is shorter. Short-
      # lived certificates that are renewed on time therefore raise no alert.
      - alert: kontikiCertificateExpiring
        expr: |
          kontiki_certificate_expiry_timestamp_seconds - time() > 0 < 14 * 86400
          and ignoring (use, file, duty) kontiki_duty_overdue{duty="certificates"} == 1
          and ignoring (use, file) kontiki_store_waits_for_cluster
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "A TLS certificate expires soon."
          description: "Job {{ $labels.job }}, store {{ $labels.instance }}: the certificate in {{ $labels.file }} expires in {{ $value | humanizeDuration }}. Renew it."
          runbook: "docs/sharded/runbooks/duty-overdue.md"
      # An expired certificate can make the scrapes fail, so this rule uses the last known values of a store that cannot be
      # scraped.
      - alert: kontikiCertificateExpired
        expr: |
          time() - (
            kontiki_certificate_expiry_timestamp_seconds
            or last_over_time(kontiki_certificate_expiry_timestamp_seconds[7d]) and ignoring (use, file) up == 0
          ) >= 0
          and ignoring (use, file, duty) last_over_time(kontiki_duty_overdue{duty="certificates"}[7d]) == 1
          and ignoring (use, file) last_over_time(kontiki_store_waits_for_cluster[7d])
        labels:
          severity: critical
        annotations:
          summary: "A TLS certificate has expired, so new connections fail."
          description: "Job {{ $labels.job }}, store {{ $labels.instance }}: the certificate in {{ $labels.file }} expired {{ $value | humanizeDuration }} ago. Renew it."
          runbook: "docs/sharded/runbooks/duty-overdue.md"
      - alert: kontikiClustersShareLabels
        expr: |
          sum without (instance, pod, node, zone) (kontiki_cluster_placement_is_leader) > 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Several clusters have the same target labels, so one can mask the alerts of another."
          description: "Job {{ $labels.job }}: {{ $value }} stores with the same labels are placement leaders. Give each cluster its own value of a target label such as `cluster`. If there should be only one cluster, run `kontiki ranges` to check for a split brain."
          runbook: "docs/sharded/monitoring.md"

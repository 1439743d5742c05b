//! `/metrics`, in the text format of Prometheus. No metric has a label for each range, however many there are.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::time::Duration;

use kontiki_code_size::CollectTree;
use kontiki_health::{ClusterHealth, State};
use kontiki_rpc_server::ConnectionCounters;
use kontiki_rpc_server::certificates::renewal_status;
use kontiki_rpc_server::metrics::{Text, duties, level};
use kontiki_shards::{
    ClusterStatus, Counters, DiskStatus, Keyspace, Level, Request, Response, Store, StoreState, StoreStatus, Warning,
    backup,
};
use kontiki_world::platform;

use crate::shared::Server;
use crate::web::responses;
use kontiki_shards::health::Health;

/// All metrics. What cannot be read at the moment is left out.
pub(super) async fn text(server: &Server) -> String {
    let mut text = Text::default();
    if let Ok(Response::Counters(counters)) = server.store.call(Request::Counters).await {
        store(&mut text, &counters);
    }
    disk(&mut text, &server.store.disk());
    single(
        &mut text,
        "kontiki_store_fed_changes_total",
        "Number of changes that this store has sent to change feeds (CDC).",
        server.store.fed_changes(),
    );
    let help = "Number of reads at a past timestamp that this store served locally, without contacting another store.";
    single(&mut text, "kontiki_store_resolved_reads_total", help, server.store.resolved_reads());
    single(
        &mut text,
        "kontiki_store_audit_records_dropped_total",
        "Number of audit records that were lost because the audit log was too slow or could not be written.",
        server.observers.audit.as_ref().map_or(0, |audit| audit.dropped()),
    );
    backups(&mut text, &server.store.backup_status());
    background_duties(&mut text, server);
    level::write(&mut text, &server.store.level_report());
    waiting(&mut text, false);
    warnings(&mut text, &server.store);
    if let Ok(status) = responses::cluster(&server.store).await {
        let health = Box::pin(Health::look(status, &server.client, server)).await;
        cluster(&mut text, &health.status, &server.store);
        verdict(&mut text, &health.verdict);
        survival(&mut text, &health);
        space(&mut text, &health);
    }
    server.calls.write(&mut text);
    connections(&mut text, &server.connections);
    process(&mut text);
    text.finish()
}

/// The metrics of a store that has no cluster yet.
pub(super) fn while_waiting() -> String {
    let mut text = Text::default();
    waiting(&mut text, true);
    process(&mut text);
    text.finish()
}

/// A family without labels. It is a counter if its name says so.
fn single(text: &mut Text, name: &str, help: &str, value: impl Display) {
    text.family(name, if name.ends_with("_total") { "counter" } else { "gauge" }, help);
    text.sample(name, &[], value);
}

fn store(text: &mut Text, counters: &Counters) {
    for (name, help, value) in [
        ("replicas", "Number of range replicas on this store.", counters.replicas),
        ("leaders", "Number of ranges that this store leads.", counters.leaders),
        ("file_bytes", "Total size of this store's table files on disk, in bytes.", counters.file_bytes),
        (
            "memory_bytes",
            "Size of the writes that this store holds in memory and has not yet flushed to its table files, in bytes.",
            counters.memory_bytes,
        ),
        ("splits_total", "Number of range splits applied by the replicas on this store.", counters.splits),
        ("merges_total", "Number of range merges applied by the replicas on this store.", counters.merges),
        ("snapshots_total", "Number of Raft snapshots that this store has installed.", counters.snapshots),
        ("removals_total", "Number of replicas removed from this store.", counters.removals),
        (
            "checkpoints_total",
            "Number of checkpoints, each of which flushes this store's in-memory writes to its table files.",
            counters.checkpoints,
        ),
        ("timestamps_total", "Number of timestamps that this store has issued.", counters.timestamps),
        (
            "lock_waits_total",
            "Number of requests that had to wait for a transaction's lock on this store.",
            counters.lock_waits,
        ),
        (
            "deadlocks_total",
            "Number of deadlocks between transactions that this store has reported to clients.",
            counters.deadlocks,
        ),
        (
            "collected_rows_total",
            "Number of expired values and old MVCC rows that this store has garbage-collected as a range leader.",
            counters.collected,
        ),
    ] {
        single(text, &format!("kontiki_store_{name}"), help, value);
    }
}

fn disk(text: &mut Text, disk: &DiskStatus) {
    for (name, help, value) in [
        ("disk_full", "1 if this store rejects new data because its disk is full, otherwise 0.", disk.is_full.into()),
        (
            "table_files",
            "Number of table files on this store. Each one is kept open and uses a file descriptor.",
            disk.files,
        ),
        (
            "table_height",
            "Maximum number of tables that a single read on this store may have to consult (read amplification).",
            disk.height,
        ),
        (
            "garbage_bytes",
            "Estimated size of the overwritten or deleted rows that are still in this store's tables, in bytes.",
            disk.garbage_bytes,
        ),
        ("cache_bytes", "Size of the table blocks in this store's block cache, in bytes.", disk.cached_bytes),
        (
            "checkpoint_written_bytes_total",
            "Bytes written to this store's table files by checkpoints.",
            disk.checkpoint_bytes,
        ),
        (
            "compaction_written_bytes_total",
            "Bytes written to this store's table files by compaction.",
            disk.compaction_bytes,
        ),
        (
            "compaction_pressure",
            "Compaction backlog of this store, on a scale from 0 (keeping up) to 100. Above 0, writes are throttled.",
            disk.pressure.into(),
        ),
        (
            "slowed_writes_total",
            "Number of writes that this store throttled because compaction was behind on this or another store.",
            disk.slowed_writes,
        ),
        (
            "damaged_blocks_total",
            "Number of corrupt blocks found in this store's tables, including blocks that had an intact second copy.",
            disk.damaged_blocks,
        ),
        ("repairs_total", "Number of replicas on this store that were repaired from other stores.", disk.repairs),
        (
            "digests_compared_total",
            "Number of consistency checks that compared a replica on this store with the other replicas of its range.",
            disk.comparisons,
        ),
        (
            "digests_differed_total",
            "Number of consistency checks in which the replica on this store differed from other replicas of its \
             range.",
            disk.mismatches,
        ),
    ] {
        single(text, &format!("kontiki_store_{name}"), help, value);
    }
}

/// These have the names and meanings that they have in the etcd store.
fn backups(text: &mut Text, status: &backup::Status) {
    let pending_ms = Some(status.saved_until_ms)
        .filter(|ms| *ms > 0)
        .map_or(0, |ms| kontiki_world::time_of_day_ms().saturating_sub(ms));
    for (name, help, millis) in [
        (
            "interval_seconds",
            "Interval between scheduled backups, in seconds, or 0 if this store has no backup schedule.",
            status.interval_ms,
        ),
        (
            "last_success_timestamp_seconds",
            "Time of the most recent verified backup, in seconds since the Unix epoch, or 0 if there is none.",
            status.last_success_ms,
        ),
        (
            "changes_pending_seconds",
            "Age of the oldest change that may not be in the change log yet, in seconds, or 0 if this store is not \
             writing the change log.",
            pending_ms,
        ),
    ] {
        single(text, &format!("kontiki_backup_{name}"), help, millis as f64 / 1e3);
    }
    single(
        text,
        "kontiki_backup_failures_total",
        "Number of backup operations that failed on this store, such as taking a backup, writing the change log or \
         removing expired backups.",
        status.failures,
    );
}

fn background_duties(text: &mut Text, server: &Server) {
    let now = Duration::from_millis(kontiki_world::time_of_day_ms());
    let certificates = server.certificates();
    let renewal = renewal_status(&certificates, now);
    duties::write(text, &server.store.duties(renewal.as_ref()), &certificates, now);
}

fn waiting(text: &mut Text, waits: bool) {
    single(
        text,
        "kontiki_store_waits_for_cluster",
        "1 if this store is still waiting to join or bootstrap a cluster, otherwise 0.",
        u8::from(waits),
    );
}

fn warnings(text: &mut Text, store: &Store) {
    let warnings = store.warnings();
    let is_own = |warning: &Warning| matches!(warning, Warning::WrongClock { store: id, .. } if *id == store.id());
    let any = |is_so: &dyn Fn(&Warning) -> bool| u8::from(warnings.iter().any(is_so));
    for (name, help, value) in [
        ("clock_wrong", "1 if this store's clock is skewed relative to the cluster's time, otherwise 0.", any(&is_own)),
        (
            "clocks_disagree",
            "1 if the stores' clocks differ and no majority agrees on the time, otherwise 0.",
            any(&|warning| matches!(warning, Warning::ClocksDisagree { .. })),
        ),
        (
            "sees_other_cluster",
            "1 if this store has detected an address or --join conflict with another cluster or with a store that has \
             an empty data directory, otherwise 0.",
            any(&Warning::is_about_other_cluster),
        ),
        (
            "refuses_clients",
            "1 if this store rejects clients because of a conflict with another cluster, otherwise 0.",
            store.refusal().is_some().into(),
        ),
        (
            "rows_damaged",
            "1 if a replica on this store is corrupt or differs from another replica, and is not being repaired, \
             otherwise 0.",
            any(&|warning| matches!(warning, Warning::RowsDamaged { .. } | Warning::ReplicasDiffer { .. })),
        ),
        (
            "files_gone",
            "1 if this store's data directory was deleted, moved or replaced while the store was running, otherwise 0.",
            any(&|warning| matches!(warning, Warning::FilesGone { .. })),
        ),
    ] {
        single(text, &format!("kontiki_store_{name}"), help, value);
    }
}

fn cluster(text: &mut Text, cluster: &ClusterStatus, own: &Store) {
    let leader = cluster.placement.leader;
    for (name, help, value) in [
        ("ranges", "Number of ranges in the cluster.", cluster.ranges),
        (
            "ranges_under_replicated",
            "Number of ranges that have fewer replicas on live stores than the replication factor.",
            cluster.under_replicated,
        ),
        ("ranges_moving", "Number of ranges whose replicas or leader are being moved.", cluster.moving),
        (
            "replicas_wanted",
            "Replication factor: the number of replicas that each range should have.",
            cluster.replicas,
        ),
        ("balancing", "1 if ranges are split, merged and moved automatically, otherwise 0.", cluster.balancing.into()),
        (
            "safe_point_seconds",
            "The cluster's garbage collection safe point, in seconds since the Unix epoch.",
            cluster.safe_point.physical() / 1000,
        ),
        (
            "placement_has_leader",
            "1 if this store knows the leader of the placement service, otherwise 0.",
            leader.is_some().into(),
        ),
        (
            "placement_is_leader",
            "1 if this store is the leader of the placement service, otherwise 0.",
            (leader == Some(cluster.store)).into(),
        ),
    ] {
        single(text, &format!("kontiki_cluster_{name}"), help, value);
    }
    let mut each = |name: &str, help: &str, value: &dyn Fn(&StoreStatus) -> Option<u64>| {
        let name = format!("kontiki_cluster_store_{name}");
        text.family(&name, "gauge", help);
        for store in cluster.stores.iter().filter(|store| store.info.state != StoreState::Removed) {
            if let Some(value) = value(store) {
                text.sample(&name, &[("store", &store.info.id.to_string())], value);
            }
        }
    };
    each(
        "up",
        "1 if a store is responding or still sends heartbeats to the placement service, otherwise 0, by store ID \
         (label store).",
        &|store| Some(store.is_up.into()),
    );
    each("draining", "1 if a store is being drained, otherwise 0, by store ID (label store).", &|store| {
        Some((store.info.state == StoreState::Draining).into())
    });
    each("replicas", "Number of range replicas on a store, by store ID (label store).", &|store| Some(store.replicas));
    each("leaders", "Number of ranges that a store leads, by store ID (label store).", &|store| Some(store.leaders));
    each("bytes", "Size of a store's data, in bytes, by store ID (label store).", &|store| Some(store.load.bytes));
    each(
        "quota_bytes",
        "Quota of a store (--quota-bytes), in bytes, by store ID (label store). Absent for stores without a quota.",
        &|store| store.load.quota,
    );
    each(
        "disk_available_bytes",
        "Free space on a store's file system, in bytes, by store ID (label store).",
        &|store| Some(own.space_of(store.info.id)?.available),
    );
    each(
        "disk_capacity_bytes",
        "Total size of a store's file system, in bytes, by store ID (label store).",
        &|store| Some(own.space_of(store.info.id)?.capacity),
    );
}

fn verdict(text: &mut Text, verdict: &ClusterHealth) {
    const NAME: &str = "kontiki_cluster_state";
    text.family(
        NAME,
        "gauge",
        "Cluster health as seen by this store and shown by `kontiki ranges`: 1 for the current state and 0 for the \
         others (label state: healthy, degraded, down or unknown).",
    );
    for state in State::ALL {
        text.sample(NAME, &[("state", state.word())], u8::from(state == verdict.state));
    }
}

fn survival(text: &mut Text, health: &Health) {
    const NAME: &str = "kontiki_cluster_survives_loss";
    text.family(
        NAME,
        "gauge",
        "1 if every range would keep its quorum after the loss of any one failure domain, otherwise 0, by kind of \
         failure domain (label of: zone, rack or host).",
    );
    for survival in &health.survival {
        text.sample(NAME, &[("of", survival.level.name())], u8::from(survival.vital.is_empty()));
    }
    let zones = health.status.stores.iter().filter(|store| store.info.state != StoreState::Removed);
    let zones: BTreeSet<&str> =
        zones.filter_map(|store| health.policy.labels(store.info.id).get(Level::Zone)).collect_set();
    single(text, "kontiki_cluster_zones", "Number of zones that contain at least one store.", zones.len());
}

fn space(text: &mut Text, Health { status, ranges, policy, old_bytes, .. }: &Health) {
    let keep = policy.keep(status.stores.iter().map(|store| &store.info)).unwrap_or_default().as_secs();
    let bytes: u64 = ranges.iter().map(|range| range.bytes).sum();
    for (name, help, value) in [
        (
            "gc_keep_seconds",
            "How long old versions are kept (--gc-keep), in seconds, or 0 if automatic garbage collection is off.",
            keep,
        ),
        ("data_bytes", "Total size of all ranges, counting one replica of each, in bytes.", bytes),
        (
            "old_version_bytes",
            "Estimated size of the old versions of transactional keys, counting one replica of each range, in bytes.",
            *old_bytes,
        ),
    ] {
        single(text, &format!("kontiki_cluster_{name}"), help, value);
    }
    let quota = |keyspace: &Keyspace| policy.keyspaces.get(&keyspace.id)?.quota_bytes;
    let mut each = |name: &str, help: &str, value: &dyn Fn(&Keyspace) -> Option<u64>| {
        text.family(name, "gauge", help);
        for (keyspace, value) in status.keyspaces.iter().filter_map(|it| Some((it, quota(it).and_then(|_| value(it))?)))
        {
            text.sample(name, &[("keyspace", &keyspace.name)], value);
        }
    };
    each(
        "kontiki_keyspace_quota_bytes",
        "Quota of a keyspace, in bytes, by keyspace name (label keyspace). Absent for keyspaces without a quota.",
        &quota,
    );
    each(
        "kontiki_keyspace_bytes",
        "Size of a keyspace's data, counting one replica of each range, in bytes, by keyspace name (label keyspace). \
         Absent for keyspaces without a quota.",
        &|it| Some(Keyspace::bytes(it.id, ranges)),
    );
}

fn connections(text: &mut Text, counters: &ConnectionCounters) {
    const NAME: &str = "kontiki_store_connections_total";
    text.family(
        NAME,
        "counter",
        "Number of client connections that this store accepted, rejected or closed, by outcome (label outcome: \
         accepted, or the reason for rejecting or closing the connection).",
    );
    for (outcome, times) in counters.all() {
        text.sample(NAME, &[("outcome", outcome)], times);
    }
}

fn process(text: &mut Text) {
    text.family(
        "kontiki_build_info",
        "gauge",
        "Always 1. Reports the Kontiki version that this process runs (label version).",
    );
    text.sample("kontiki_build_info", &[("version", env!("CARGO_PKG_VERSION"))], 1);
    let process = platform::current().own_usage();
    if let Some(bytes) = process.resident_bytes {
        single(text, "process_resident_memory_bytes", "Resident memory size in bytes.", bytes);
    }
    if let Some(limit) = platform::MemoryLimit::current() {
        single(
            text,
            "kontiki_memory_limit_bytes",
            "Memory available to the process in bytes: its cgroup limit or the physical memory, whichever is lower.",
            limit.bytes(),
        );
    }
    if let Some(seconds) = process.cpu_seconds {
        single(text, "process_cpu_seconds_total", "Total user and system CPU time spent in seconds.", seconds);
    }
    if let Some(open) = process.descriptors {
        single(text, "process_open_fds", "Number of open file descriptors.", open);
    }
}

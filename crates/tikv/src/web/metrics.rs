//! `/metrics`, in the text format of Prometheus. No metric has a label for each range, however many there are.

use std::collections::BTreeSet;
use std::fmt::Display;

use kontiki_health::{State, Verdict};
use kontiki_rpc_server::ConnectionCounters;
use kontiki_rpc_server::metrics::Text;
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
        "Changes that this store has given to feeds.",
        server.store.fed_changes(),
    );
    let help = "Reads of the past that this store has answered without another one.";
    single(&mut text, "kontiki_store_resolved_reads_total", help, server.store.resolved_reads());
    backups(&mut text, &server.store.backup_status());
    waiting(&mut text, false);
    warnings(&mut text, &server.store);
    if let Ok(status) = responses::cluster(&server.store).await {
        let health = Box::pin(Health::look(status, &server.client, &server.examiner)).await;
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
        ("replicas", "Replicas of ranges on this store.", counters.replicas),
        ("leaders", "Ranges that this store leads.", counters.leaders),
        ("file_bytes", "Size of the files with tables.", counters.file_bytes),
        ("memory_bytes", "Changes that are not in these files yet.", counters.memory_bytes),
        ("splits_total", "Splits that the replicas here have applied.", counters.splits),
        ("merges_total", "Merges that the replicas here have applied.", counters.merges),
        ("snapshots_total", "Snapshots that this store has installed.", counters.snapshots),
        ("removals_total", "Replicas that this store has removed.", counters.removals),
        ("checkpoints_total", "Checkpoints, which write these changes.", counters.checkpoints),
        ("timestamps_total", "Timestamps that this store has handed out.", counters.timestamps),
        ("lock_waits_total", "Requests that have waited for a lock.", counters.lock_waits),
        ("deadlocks_total", "Deadlocks that this store has reported.", counters.deadlocks),
        ("collected_rows_total", "Expired and old rows that this store has removed as a leader.", counters.collected),
    ] {
        single(text, &format!("kontiki_store_{name}"), help, value);
    }
}

fn disk(text: &mut Text, disk: &DiskStatus) {
    for (name, help, value) in [
        ("disk_full", "1 if this store refuses new data, because its disk is full.", disk.is_full.into()),
        ("table_files", "Files with tables. Each of them is open.", disk.files),
        ("table_height", "The most tables that a read has to consider.", disk.height),
        ("garbage_bytes", "Rows in the tables that are replaced or deleted.", disk.garbage_bytes),
        ("cache_bytes", "Blocks of the tables in memory.", disk.cached_bytes),
        ("checkpoint_written_bytes_total", "Bytes that checkpoints have written.", disk.checkpoint_bytes),
        ("compaction_written_bytes_total", "Bytes that compaction has written.", disk.compaction_bytes),
        (
            "compaction_pressure",
            "How far compaction is behind, from 0 to 100. Above 0, writes are slowed.",
            disk.pressure.into(),
        ),
        ("slowed_writes_total", "Writes that have waited for compaction.", disk.slowed_writes),
        ("damaged_blocks_total", "Damaged blocks that were found in the tables.", disk.damaged_blocks),
        ("repairs_total", "Replicas that were repaired from other stores.", disk.repairs),
        ("digests_compared_total", "Comparisons of a replica here with the others of its range.", disk.comparisons),
        ("digests_differed_total", "Comparisons in which the replica here had other rows.", disk.mismatches),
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
        ("interval_seconds", "The time between two backups, or 0 if this store makes none.", status.interval_ms),
        (
            "last_success_timestamp_seconds",
            "When the newest verified backup was taken, or 0 if there is none.",
            status.last_success_ms,
        ),
        ("changes_pending_seconds", "The age of the oldest change that this store may still have to save.", pending_ms),
    ] {
        single(text, &format!("kontiki_backup_{name}"), help, millis as f64 / 1e3);
    }
    single(
        text,
        "kontiki_backup_failures_total",
        "How often a backup or a file of changes could not be saved.",
        status.failures,
    );
}

fn waiting(text: &mut Text, waits: bool) {
    single(text, "kontiki_store_waits_for_cluster", "1 if this store has no cluster yet.", u8::from(waits));
}

fn warnings(text: &mut Text, store: &Store) {
    let warnings = store.warnings();
    let is_own = |warning: &Warning| matches!(warning, Warning::WrongClock { store: id, .. } if *id == store.id());
    let any = |is_so: &dyn Fn(&Warning) -> bool| u8::from(warnings.iter().any(is_so));
    for (name, help, value) in [
        ("clock_wrong", "1 if the clock of this store differs from the time of the cluster.", any(&is_own)),
        (
            "clocks_disagree",
            "1 if the clocks of the stores differ, and no majority agrees.",
            any(&|warning| matches!(warning, Warning::ClocksDisagree { .. })),
        ),
        (
            "sees_other_cluster",
            "1 if another cluster or an empty store is mixed up with this cluster, by an address or by --join.",
            any(&Warning::is_about_other_cluster),
        ),
        ("refuses_clients", "1 if this store refuses clients for that reason.", store.refusal().is_some().into()),
        (
            "rows_damaged",
            "1 if a replica here has damaged rows, or differs from another one, and is not being repaired.",
            any(&|warning| matches!(warning, Warning::RowsDamaged { .. } | Warning::ReplicasDiffer { .. })),
        ),
        (
            "files_gone",
            "1 if the data directory was deleted, moved or replaced while the store runs.",
            any(&|warning| matches!(warning, Warning::FilesGone { .. })),
        ),
    ] {
        single(text, &format!("kontiki_store_{name}"), help, value);
    }
}

fn cluster(text: &mut Text, cluster: &ClusterStatus, own: &Store) {
    let leader = cluster.placement.leader;
    for (name, help, value) in [
        ("ranges", "Ranges in the cluster.", cluster.ranges),
        ("ranges_under_replicated", "Ranges with too few replicas on stores that are up.", cluster.under_replicated),
        ("ranges_moving", "Ranges whose replicas or leader are being moved.", cluster.moving),
        ("replicas_wanted", "Replicas that each range should have.", cluster.replicas),
        ("balancing", "1 if ranges split, merge and move by themselves.", cluster.balancing.into()),
        (
            "safe_point_seconds",
            "The safe point of garbage collection, since 1970.",
            cluster.safe_point.physical() / 1000,
        ),
        ("placement_has_leader", "1 if this store knows a leader of placement.", leader.is_some().into()),
        ("placement_is_leader", "1 if this store leads placement.", (leader == Some(cluster.store)).into()),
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
    each("up", "1 if a store answers, or placement still hears it.", &|store| Some(store.is_up.into()));
    each("draining", "1 if a store is draining.", &|store| Some((store.info.state == StoreState::Draining).into()));
    each("replicas", "Replicas of ranges on a store.", &|store| Some(store.replicas));
    each("leaders", "Ranges that a store leads.", &|store| Some(store.leaders));
    each("bytes", "Data of a store.", &|store| Some(store.load.bytes));
    each("quota_bytes", "The limit for the data of a store, if it has one.", &|store| store.load.quota);
    each("disk_available_bytes", "Free space on the disk of a store.", &|store| {
        Some(own.space_of(store.info.id)?.available)
    });
    each("disk_capacity_bytes", "Size of that disk.", &|store| Some(own.space_of(store.info.id)?.capacity));
}

fn verdict(text: &mut Text, verdict: &Verdict) {
    const NAME: &str = "kontiki_cluster_state";
    text.family(NAME, "gauge", "1 for the state that the cluster has as this store sees it, as in `kontiki ranges`.");
    for state in State::ALL {
        text.sample(NAME, &[("state", state.word())], u8::from(state == verdict.state));
    }
}

fn survival(text: &mut Text, health: &Health) {
    const NAME: &str = "kontiki_cluster_survives_loss";
    text.family(
        NAME,
        "gauge",
        "1 if every range would keep its majority after the loss of any one zone, rack or host.",
    );
    for survival in &health.survival {
        text.sample(NAME, &[("of", survival.level.name())], u8::from(survival.vital.is_empty()));
    }
    let zones = health.status.stores.iter().filter(|store| store.info.state != StoreState::Removed);
    let zones: BTreeSet<&str> =
        zones.filter_map(|store| health.policy.labels(store.info.id).get(Level::Zone)).collect();
    single(text, "kontiki_cluster_zones", "Zones that have stores.", zones.len());
}

fn space(text: &mut Text, Health { status, ranges, policy, old_bytes, .. }: &Health) {
    let keep = policy.keep(status.stores.iter().map(|store| &store.info)).unwrap_or_default().as_secs();
    let bytes: u64 = ranges.iter().map(|range| range.bytes).sum();
    for (name, help, value) in [
        ("gc_keep_seconds", "How long old versions are kept, or 0 if they are not collected by themselves.", keep),
        ("data_bytes", "Data of one replica of all ranges.", bytes),
        ("old_version_bytes", "About how much of that is old versions of transactional keys.", *old_bytes),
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
    each("kontiki_keyspace_quota_bytes", "The quota of a keyspace, if it has one.", &quota);
    each("kontiki_keyspace_bytes", "Data of a keyspace that has a quota.", &|it| Some(Keyspace::bytes(it.id, ranges)));
}

fn connections(text: &mut Text, counters: &ConnectionCounters) {
    const NAME: &str = "kontiki_store_connections_total";
    text.family(NAME, "counter", "Connections of clients that were accepted, refused or closed.");
    for (outcome, times) in counters.all() {
        text.sample(NAME, &[("outcome", outcome)], times);
    }
}

fn process(text: &mut Text) {
    text.family("kontiki_build_info", "gauge", "1 for the version of Kontiki that this process runs.");
    text.sample("kontiki_build_info", &[("version", env!("CARGO_PKG_VERSION"))], 1);
    let process = platform::current().own_usage();
    if let Some(bytes) = process.resident_bytes {
        single(text, "process_resident_memory_bytes", "Resident memory size in bytes.", bytes);
    }
    if let Some(seconds) = process.cpu_seconds {
        single(text, "process_cpu_seconds_total", "Total user and system CPU time spent in seconds.", seconds);
    }
    if let Some(open) = process.descriptors {
        single(text, "process_open_fds", "Number of open file descriptors.", open);
    }
}

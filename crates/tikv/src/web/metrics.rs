//! `/metrics`, in the text format of Prometheus. No metric has a label for each range, however many there are.

use std::fmt::{Display, Write as _};
use std::fs;

use kontiki_shards::{ClusterStatus, Counters, Request, Response, Store, StoreState, StoreStatus, Warning};

use crate::shared::{BUCKETS, Calls, Server};
use crate::web::responses;

pub(super) const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Clock ticks per second in `/proc`. It is the same on all relevant Linux systems.
const TICKS_PER_SECOND: f64 = 100.0;

/// All metrics. What cannot be read at the moment is left out.
pub(super) async fn text(server: &Server) -> String {
    let mut text = Text::default();
    if let Ok(Response::Counters(counters)) = server.store.call(Request::Counters).await {
        store(&mut text, &counters);
    }
    waiting(&mut text, false);
    warnings(&mut text, &server.store);
    if let Ok(status) = responses::cluster(&server.store).await {
        cluster(&mut text, &status);
    }
    calls(&mut text, &server.calls);
    process(&mut text);
    text.0
}

/// The metrics of a store that has no cluster yet.
pub(super) fn while_waiting() -> String {
    let mut text = Text::default();
    waiting(&mut text, true);
    process(&mut text);
    text.0
}

#[derive(Default)]
struct Text(String);

impl Text {
    fn family(&mut self, name: &str, kind: &str, help: &str) {
        let _ = writeln!(self.0, "# HELP {name} {help}\n# TYPE {name} {kind}");
    }

    /// The labels are our own names and numbers, so they need no escapes.
    fn sample(&mut self, name: &str, labels: &str, value: impl Display) {
        let _ = writeln!(self.0, "{name}{{{labels}}} {value}");
    }

    /// A family without labels. It is a counter if its name says so.
    fn single(&mut self, name: &str, help: &str, value: impl Display) {
        self.family(name, if name.ends_with("_total") { "counter" } else { "gauge" }, help);
        let _ = writeln!(self.0, "{name} {value}");
    }
}

fn store(text: &mut Text, counters: &Counters) {
    for (name, help, value) in [
        ("replicas", "Replicas of ranges on this store.", counters.replicas),
        ("leaders", "Ranges that this store leads.", counters.leaders),
        ("file_bytes", "Size of the state file.", counters.file_bytes),
        ("memory_bytes", "Changes that are not in the state file yet.", counters.memory_bytes),
        ("splits_total", "Splits that the replicas here have applied.", counters.splits),
        ("merges_total", "Merges that the replicas here have applied.", counters.merges),
        ("snapshots_total", "Snapshots that this store has installed.", counters.snapshots),
        ("removals_total", "Replicas that this store has removed.", counters.removals),
        ("checkpoints_total", "Checkpoints of the state file.", counters.checkpoints),
        ("timestamps_total", "Timestamps that this store has handed out.", counters.timestamps),
        ("lock_waits_total", "Requests that have waited for a lock.", counters.lock_waits),
        ("deadlocks_total", "Deadlocks that this store has reported.", counters.deadlocks),
        ("collected_rows_total", "Expired and old rows that this store has removed as a leader.", counters.collected),
    ] {
        text.single(&format!("kontiki_store_{name}"), help, value);
    }
}

fn waiting(text: &mut Text, waits: bool) {
    text.single("kontiki_store_waits_for_cluster", "1 if this store has no cluster yet.", u8::from(waits));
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
            "files_gone",
            "1 if the data directory was deleted, moved or replaced while the store runs.",
            any(&|warning| matches!(warning, Warning::FilesGone { .. })),
        ),
    ] {
        text.single(&format!("kontiki_store_{name}"), help, value);
    }
}

fn cluster(text: &mut Text, cluster: &ClusterStatus) {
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
        text.single(&format!("kontiki_cluster_{name}"), help, value);
    }
    let mut each = |name: &str, help: &str, value: fn(&StoreStatus) -> Option<u64>| {
        let name = format!("kontiki_cluster_store_{name}");
        text.family(&name, "gauge", help);
        for store in cluster.stores.iter().filter(|store| store.info.state != StoreState::Removed) {
            if let Some(value) = value(store) {
                text.sample(&name, &format!("store=\"{}\"", store.info.id), value);
            }
        }
    };
    each("up", "1 if a store has reported in the last few seconds.", |store| Some(store.is_up.into()));
    each("draining", "1 if a store is draining.", |store| Some((store.info.state == StoreState::Draining).into()));
    each("replicas", "Replicas of ranges on a store.", |store| Some(store.replicas));
    each("leaders", "Ranges that a store leads.", |store| Some(store.leaders));
    each("bytes", "Data of a store.", |store| Some(store.load.bytes));
    each("quota_bytes", "The limit for the data of a store, if it has one.", |store| store.load.quota);
}

fn calls(text: &mut Text, calls: &Calls) {
    const TIME: &str = "kontiki_store_call_duration_seconds";
    const FAILED: &str = "kontiki_store_calls_failed_total";
    let all = calls.snapshot();
    let labels = all.iter().map(|calls| format!("service=\"{}\",method=\"{}\"", calls.service, calls.method));
    let labels: Vec<String> = labels.collect();
    text.family(TIME, "histogram", "Time of the calls of clients. Each request in a stream counts as one.");
    for (calls, labels) in all.iter().zip(&labels) {
        let bounds = BUCKETS.iter().map(|bound| bound.as_secs_f64().to_string()).chain(["+Inf".to_owned()]);
        for (bound, count) in bounds.zip(calls.buckets.into_iter().chain([calls.count])) {
            text.sample(&format!("{TIME}_bucket"), &format!("{labels},le=\"{bound}\""), count);
        }
        text.sample(&format!("{TIME}_sum"), labels, calls.time.as_secs_f64());
        text.sample(&format!("{TIME}_count"), labels, calls.count);
    }
    text.family(FAILED, "counter", "Calls that have ended with an error of gRPC or of a range.");
    for (calls, labels) in all.iter().zip(&labels) {
        text.sample(FAILED, labels, calls.failed);
    }
}

fn process(text: &mut Text) {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let resident = status.lines().find_map(|line| line.strip_prefix("VmRSS:")?.split_whitespace().next());
    if let Some(kilobytes) = resident.and_then(|number| number.parse::<u64>().ok()) {
        text.single("process_resident_memory_bytes", "Resident memory size in bytes.", kilobytes * 1024);
    }
    if let Some(seconds) = cpu_seconds(&fs::read_to_string("/proc/self/stat").unwrap_or_default()) {
        text.single("process_cpu_seconds_total", "Total user and system CPU time spent in seconds.", seconds);
    }
    if let Ok(entries) = fs::read_dir("/proc/self/fd") {
        text.single("process_open_fds", "Number of open file descriptors.", entries.count());
    }
}

/// Fields 14 and 15 of `/proc/self/stat`. The second field, the name, may contain any character.
fn cpu_seconds(stat: &str) -> Option<f64> {
    let mut fields = stat.rsplit_once(") ")?.1.split(' ').skip(11).map(|field| field.parse::<u64>().ok());
    Some((fields.next()?? + fields.next()??) as f64 / TICKS_PER_SECOND)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::shared::Method;

    #[test]
    fn calls_are_a_histogram_for_each_method() {
        let (mut text, recorded) = (Text::default(), Calls::default());
        recorded.record(Method::RawGet, Duration::from_millis(1), false);
        recorded.record(Method::RawGet, Duration::from_secs(9), true);
        calls(&mut text, &recorded);
        let labels = r#"service="tikvpb.Tikv",method="RawGet""#;
        for line in [
            format!("kontiki_store_call_duration_seconds_bucket{{{labels},le=\"0.0005\"}} 0"),
            format!("kontiki_store_call_duration_seconds_bucket{{{labels},le=\"5\"}} 1"),
            format!("kontiki_store_call_duration_seconds_bucket{{{labels},le=\"+Inf\"}} 2"),
            format!("kontiki_store_call_duration_seconds_sum{{{labels}}} 9.001"),
            format!("kontiki_store_calls_failed_total{{{labels}}} 1"),
        ] {
            assert!(text.0.lines().any(|found| found == line), "{line} is not in {}", text.0);
        }
    }

    #[test]
    fn processor_time_is_found_after_any_name() {
        assert_eq!(cpu_seconds("7 (a) b) S 1 2 3 4 5 6 7 8 9 10 250 50 13"), Some(3.0));
        assert_eq!(cpu_seconds(""), None);
    }
}

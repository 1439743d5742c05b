//! `kontiki bench kubernetes`: checks the store, fills it, runs [the load](kontiki_lab_load::kubernetes), and reports.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kontiki_api::rpc::{DeleteRangeRequest, RangeRequest};
use kontiki_cli::Failure;
use kontiki_cli::progress::Progress;
use kontiki_etcd_client::keys::prefix_end;
use kontiki_etcd_client::session::asked_to_end;
use kontiki_etcd_client::{Connection, Context};
use kontiki_lab_load::etcd::tally::Latencies;
use kontiki_lab_load::kubernetes::{OBJECTS_PER_NODE, Plan, Results, fill};

use super::args::BenchArgs;
use super::figures::Report;
use super::plan::{self, BadInput};
use super::{process, servers};

const CONNECTIONS: usize = 8;
/// A load is sustained if the p99 write latency stays below this, through this many compactions.
const WRITE_P99_MAX: Duration = Duration::from_millis(100);
const COMPACTIONS_MIN: u64 = 3;
const COMPACTION_INTERVALS: std::ops::RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(86_400);

/// Runs the benchmark and prints the report.
pub async fn run(args: &BenchArgs) -> Result<(), Failure> {
    let plan = settle(args)?;
    let context = Context::new(args.settings.clone())?;
    let mut report = Report::new(plan::as_json(&context)?);
    process::look_at(&args.pids)?;
    servers::ask(&context).await?;
    refuse_other_keys(&context, &args.prefix).await?;
    let mut connections = Vec::new();
    for endpoint in args.settings.endpoints.iter().cycle().take(args.connections.unwrap_or(CONNECTIONS)) {
        let connection = context.connect_only(endpoint).await;
        connections
            .push(Arc::new(connection.map_err(|reason| BadInput::Unreachable { endpoint: endpoint.clone(), reason })?));
    }

    let measured = measure(args, plan, connections, &mut report).await;
    // The figures are useful even if the cluster cannot be reached any more.
    if let Some(bytes) = servers::ask(&context).await.iter().flatten().map(|server| server.db_size_bytes).max() {
        report.add("db_size", "largest database", bytes as f64 / f64::from(1 << 20), "MiB");
    }
    let deleted = if args.cleanup { clean(&context, &args.prefix).await } else { Ok(()) };
    let results = measured?;
    let label = "sustained: write p99 below 100 ms, three compactions, nothing failed";
    report.add_answer("sustained", label, is_sustained(&results));
    report.finish()?;
    if let Some(error) = &results.first_error {
        eprintln!("WARNING: {} calls failed. The first error: {error}", results.errors);
    }
    deleted?;
    if results.writes.is_empty() { Err(Failure::error("no write succeeded during the measurement")) } else { Ok(()) }
}

fn settle(args: &BenchArgs) -> Result<Plan, Failure> {
    plan::check_time(args)?;
    if args.prefix.is_empty() {
        return Err(BadInput::NoPrefix.into());
    }
    if args.prefix == "/" {
        return Err(Failure::arguments(
            "--prefix / would write to /registry/, where Kubernetes stores its objects: choose another prefix",
        ));
    }
    if args.connections == Some(0) {
        return Err(BadInput::NoConnections.into());
    }
    if !COMPACTION_INTERVALS.contains(&args.compaction_interval) {
        return Err(Failure::arguments("--compaction-interval must be between 1s and 24h"));
    }
    Ok(Plan {
        nodes: args.nodes,
        prefix: args.prefix.clone(),
        duration: args.seconds.map_or(4 * args.compaction_interval, Duration::from_secs_f64),
        compaction_interval: args.compaction_interval,
        time_limit: args.time_limit(),
    })
}

/// A compaction discards the history of all keys, which another application may need.
async fn refuse_other_keys(context: &Context, prefix: &str) -> Result<(), Failure> {
    let everything = Bytes::from_static(b"\0");
    for (key, range_end) in
        [(everything.clone(), prefix.to_owned().into()), (prefix_end(prefix.as_bytes()), everything)]
    {
        let request = RangeRequest { key, range_end, limit: 1, keys_only: true, ..Default::default() };
        let found = context.read(async |from| Ok(from.kv().range(request.clone()).await?.into_inner())).await?;
        if let Some(pair) = found.kvs.first() {
            return Err(Failure::error(format!(
                "the store has keys outside --prefix, such as \"{}\", and this benchmark would compact their history. Use \
                 an empty cluster or tenant",
                pair.key.escape_ascii()
            )));
        }
    }
    Ok(())
}

async fn clean(context: &Context, prefix: &str) -> Result<(), Failure> {
    let prefix = format!("{prefix}registry/");
    let request = DeleteRangeRequest { range_end: prefix_end(prefix.as_bytes()), key: prefix.into(), prev_kv: false };
    let deleted = context.write(async |to| to.kv().delete_range(request.clone()).await.map(drop)).await;
    deleted.map_err(|failure| failure.within("--cleanup failed to delete the keys"))
}

async fn measure(
    args: &BenchArgs,
    plan: Plan,
    connections: Vec<Arc<Connection>>,
    report: &mut Report,
) -> Result<Results, Failure> {
    let first = Arc::clone(&connections[0]);
    let planned = plan.duration;
    report.add("nodes", "nodes", plan.nodes.into(), "");
    report.add("objects", "objects", (plan.nodes * OBJECTS_PER_NODE).into(), "");
    let began = Instant::now();
    let progress = Progress::of_steps("objects written");
    let advance = move |objects| progress.advance(objects);
    let filled = tokio::select! {
        filled = fill(plan, connections, &advance) => filled,
        () = asked_to_end() => return Err(Failure::interrupted("interrupted while writing the objects")),
    };
    drop(advance);
    let filled = filled.map_err(|status| first.failure(&status).within("cannot write the objects"))?;
    report.add("fill", "time to write the objects", began.elapsed().as_secs_f64(), "s");

    let began = Instant::now();
    let before = process::look_at(&args.pids)?;
    let results = filled.run(Box::pin(asked_to_end())).await;
    let results = results.map_err(|status| first.failure(&status).within("cannot start the watches"))?;
    let elapsed = began.elapsed();
    add_results(report, &results, elapsed.min(planned));
    for usage in process::usage(&args.pids, &before) {
        let pid = usage.pid;
        let cores = (usage.user_seconds + usage.system_seconds) / elapsed.as_secs_f64();
        report.add(&format!("cpu_{pid}"), &format!("CPU of process {pid}"), cores, "cores");
        let memory = usage.resident_bytes_after as f64 / f64::from(1 << 20);
        report.add(&format!("memory_{pid}"), &format!("resident memory of process {pid}"), memory, "MiB");
    }
    Ok(results)
}

fn add_results(report: &mut Report, results: &Results, time: Duration) {
    report.add("writes", "writes", results.writes.len() as f64, "");
    report.add("write_rate", "writes per second", results.writes.len() as f64 / time.as_secs_f64(), "/s");
    let latencies: [(&str, &str, &Latencies); 5] = [
        ("write", "write latency", &results.writes),
        ("heartbeat", "heartbeat latency", &results.heartbeats),
        ("watch", "time from a write to its watch event", &results.watch_lag),
        ("page", "latency of a list page", &results.list_pages),
        ("count", "latency of a count", &results.counts),
    ];
    for (name, label, latencies) in latencies.into_iter().filter(|(.., latencies)| !latencies.is_empty()) {
        for (suffix, quantile) in [("p50", 0.5), ("p99", 0.99), ("max", 1.0)] {
            let milliseconds = latencies.value_at_quantile(quantile) as f64 / 1e6;
            report.add(&format!("{name}_{suffix}"), &format!("{label}, {suffix}"), milliseconds, "ms");
        }
    }
    let missing = results.events_expected.saturating_sub(results.events_received);
    report.add("compactions", "compactions", results.compactions as f64, "");
    report.add("errors", "failed calls", results.errors as f64, "");
    report.add("not_sent", "heartbeats and pod replacements that were overdue at the end", results.not_sent as f64, "");
    report.add("missing_events", "watch events that had not arrived ten seconds after the end", missing as f64, "");
}

fn is_sustained(results: &Results) -> bool {
    // The p99 of no writes is zero.
    if results.writes.is_empty() {
        return false;
    }
    let write_p99 = Duration::from_nanos(results.writes.value_at_quantile(0.99));
    let is_complete =
        results.errors == 0 && results.not_sent == 0 && results.events_received >= results.events_expected;
    is_complete && results.compactions >= COMPACTIONS_MIN && write_p99 < WRITE_P99_MAX
}

#[cfg(test)]
mod tests {
    use super::*;

    fn results(write_milliseconds: u64) -> Results {
        let mut results = Results { compactions: 3, events_expected: 1, events_received: 1, ..Results::default() };
        results.writes.saturating_record(write_milliseconds * 1_000_000);
        results
    }

    #[test]
    fn a_slow_short_or_incomplete_run_is_not_sustained() {
        assert!(is_sustained(&results(90)));
        assert!(!is_sustained(&results(110)));
        assert!(!is_sustained(&Results { compactions: 3, ..Results::default() }));
        assert!(!is_sustained(&Results { compactions: 2, ..results(90) }));
        assert!(!is_sustained(&Results { errors: 1, ..results(90) }));
        assert!(!is_sustained(&Results { not_sent: 1, ..results(90) }));
        assert!(!is_sustained(&Results { events_received: 0, ..results(90) }));
    }
}

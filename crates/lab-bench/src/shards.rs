//! `kontiki bench shards`: figures of the sharded store, from three store processes that it starts, or from a running
//! cluster.
//!
//! It measures the memory of empty stores, timestamps and a scan ([`reads`]), then a steady writer with and without
//! splits, transactions on one key ([`hot_key`]), the cost of a [`feed`], and many splits ([`splits`]). [`report`] has all results.

mod report;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kontiki_lab_load::shards::{feed, hot_key, reads, results, splits};
use kontiki_shards::{Client, Error, Placement, Request, Space};
use kontiki_tikv::Remote;
use kontiki_tls::{Connector, ConnectorFiles};
use kontiki_world::{RealClock, entropy};
use tempfile::TempDir;

use super::args::BenchArgs;
use super::environment::Environment;
use super::{plan, process};
use kontiki_cli::Failure;
use kontiki_cli::output::print;
use kontiki_etcd_client::Context;
use kontiki_etcd_client::session::asked_to_end;
use kontiki_lab_processes::stores::Stores;
use report::Report;

/// Bounds in one request, where a request has many.
const BOUNDS_AT_ONCE: usize = 500;
const SPLITS_MAX: u64 = 1_000_000;
const VALUE_BYTES_MAX: usize = 1 << 20;

/// Runs the benchmark and prints the report.
pub async fn run(args: &BenchArgs) -> Result<(), Failure> {
    plan::check_time(args)?;
    for (flag, value, most) in [
        ("--splits", args.splits.unwrap_or(1), SPLITS_MAX),
        ("--clients", args.clients as u64, 10_000),
        ("--keys", args.keys, 1_000_000_000),
        ("--value-size", args.value_size as u64, VALUE_BYTES_MAX as u64),
    ] {
        if !(1..=most).contains(&value) {
            return Err(Failure::arguments(format!("{flag} must be from 1 to {most}")));
        }
    }
    let json = plan::as_json(&Context::new(args.settings.clone())?)?;
    let report = tokio::select! {
        report = measure(args) => report?,
        () = asked_to_end() => return Err(Failure::interrupted("interrupted")),
    };
    let text = match json {
        true => serde_json::to_string(&report).map_err(|error| Failure::io(error.to_string()))? + "\n",
        false => report.text(),
    };
    print(text.as_bytes()).map_err(Failure::io)
}

async fn measure(args: &BenchArgs) -> Result<Report, Failure> {
    let environment = Environment::look();
    let time = Duration::from_secs_f64(args.seconds.unwrap_or(5.0));
    let count = args.splits.unwrap_or(10_000) as usize;
    let prefix = |part: &str| format!("{}{:08x}/{part}/", args.prefix, entropy() as u32);
    let value = Bytes::from(vec![b'v'; args.value_size]);

    let cluster = Cluster::new(args).await?;
    let (client, empty_resident_bytes) = (&cluster.client, cluster.resident_bytes());
    let timestamps = reads::timestamps(client, time / 3).await.map_err(failed("timestamps"))?;
    let (scanned, written) = (prefix("scan"), prefix("wait"));
    let writer = splits::waits(client, &written, &value, time, None).await.map_err(failed("writes"))?;
    let splitter = Some(&cluster.other);
    let writer_with_splits = splits::waits(client, &written, &value, time, splitter).await.map_err(failed("writes"))?;
    let scan = reads::scan(client, &scanned, args.keys, &value, time).await.map_err(failed("the scan"))?;
    let mut hot_key = Vec::new();
    for clients in [1, args.clients] {
        let measured = hot_key::commits(client, &prefix("hot"), clients, time / 2).await;
        hot_key.push(
            measured
                .map_err(|error| Failure::error(format!("the single-key transaction benchmark failed: {error}")))?,
        );
    }
    let feed = feed::cost([client, &cluster.other], &prefix("feed"), &value, args.clients, time).await;
    let feed = feed.map_err(|error| Failure::error(format!("the change feed benchmark failed: {error}")))?;
    for prefix in [scanned, written] {
        client.raw(Space::Encoded).delete_span(reads::span(&prefix)).await.map_err(failed("deleting the keys"))?;
    }
    cluster.end().await;

    let mut splits = Vec::new();
    for (at_once, clients) in [(BOUNDS_AT_ONCE, 1), (1, args.clients)] {
        // Each way begins with a cluster of its own, so that the ranges of the first do not slow down the second.
        let cluster = Cluster::new(args).await?;
        let measured = splits::many(&cluster.client, &prefix("split"), count, at_once, clients).await;
        splits
            .push(results::Splits { resident_bytes: cluster.resident_bytes(), ..measured.map_err(failed("splits"))? });
        cluster.end().await;
    }
    Ok(Report {
        environment,
        empty_resident_bytes,
        timestamps,
        scan,
        writer,
        writer_with_splits,
        hot_key,
        feed,
        splits,
    })
}

fn failed(part: &'static str) -> impl Fn(Error) -> Failure {
    move |error| Failure::error(format!("{part}: {error}"))
}

/// The cluster that is measured.
struct Cluster {
    client: Client,
    /// It has its own cache of ranges, so that the first client learns of its splits only from the stores.
    other: Client,
    /// Its stores and their data, unless it was running already.
    own: Option<(Stores, TempDir)>,
}

impl Cluster {
    async fn new(args: &BenchArgs) -> Result<Cluster, Failure> {
        if args.running {
            return Ok(Cluster { client: connect(args).await?, other: connect(args).await?, own: None });
        }
        let directory = tempfile::Builder::new().prefix("kontiki-bench-").tempdir();
        let directory =
            directory.map_err(|error| Failure::io(format!("cannot create a temporary directory: {error}")))?;
        let not_started = |error| Failure::error(format!("cannot start the stores: {error}"));
        let mut stores = Stores::anywhere(directory.path(), 3, Vec::new()).map_err(not_started)?;
        stores.start_all().await.map_err(not_started)?;
        Ok(Cluster { client: stores.client(), other: stores.client(), own: Some((stores, directory)) })
    }

    /// The resident memory of each store that this process has started, if the system tells it.
    fn resident_bytes(&self) -> Vec<u64> {
        let Some((stores, _)) = &self.own else { return Vec::new() };
        let pids: Vec<u32> = (0..stores.count()).filter_map(|store| stores.process(store)).collect();
        let samples = process::look_at(&pids).unwrap_or_default();
        process::usage(&pids, &samples).iter().map(|usage| usage.resident_bytes_after).collect()
    }

    async fn end(self) {
        if let Some((mut stores, _directory)) = self.own {
            stores.end().await;
        }
    }
}

/// A client of the cluster at `--endpoints`.
async fn connect(args: &BenchArgs) -> Result<Client, Failure> {
    let (endpoints, tls) = (&args.settings.endpoints, &args.settings.tls);
    let [ca_file, cert_file, key_file] = [&tls.cacert, &tls.cert, &tls.key].map(|file| file.as_ref().map(Into::into));
    let is_secure = ca_file.is_some() || cert_file.is_some() || endpoints.iter().any(|url| url.starts_with("https://"));
    let files = ConnectorFiles { ca_file, cert_file, key_file, ..ConnectorFiles::default() };
    let connector = is_secure.then(|| Connector::for_command_line(files).map(Arc::new)).transpose();
    let connector = connector.map_err(|error| Failure::arguments(error.to_string()))?;
    let remote = Remote::new(endpoints, connector).map_err(|error| Failure::arguments(error.to_string()))?;
    let client = Client::new(Arc::new(remote), Arc::new(RealClock::default()));
    let first = client.clone().with_patience(args.settings.dial_timeout);
    let reached = first.call(Request::Placement(Placement::Cluster)).await;
    reached.map_err(|error| Failure::connection(format!("--endpoints {}: {error}", endpoints.join(","))))?;
    Ok(client)
}

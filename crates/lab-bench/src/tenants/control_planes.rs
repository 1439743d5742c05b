//! What running Kubernetes control planes cost a cluster. Each has a connection with a watch for every kind of resource,
//! and writes at a steady rate.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use kontiki_api::rpc::compare::{CompareTarget, TargetUnion};
use kontiki_api::rpc::{Compare, RangeRequest, RequestOp, TxnRequest, request_op::Request};
use kontiki_lab_load::tenants::Client;
use kontiki_lab_processes::raw_client::RawClient;
use kontiki_lab_processes::tenants::{channel, origin, populate};
use kontiki_sync::Mutex;
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use super::live::put;
use super::members::{Members, names, watch_use};
use crate::figures::Report;

const CONNECTIONS: usize = 60;
const WRITE_EVERY: Duration = Duration::from_millis(200);
const VALUE_BYTES: usize = 1_024;
/// Files that the benchmark needs for other things.
const SPARE_FILES: usize = 300;
const WARM_UP: Duration = Duration::from_secs(5);

/// What the clients have seen.
#[derive(Default)]
struct Seen {
    write_times: Mutex<Vec<Duration>>,
    events: AtomicU64,
}

impl Seen {
    fn take_write_times(&self) -> Vec<Duration> {
        std::mem::take(&mut *self.write_times.lock())
    }
}

pub async fn measure(count: usize, time: Duration, report: &mut Report) -> io::Result<()> {
    let files = super::raise_open_files();
    let needed = count * (CONNECTIONS + 1) + SPARE_FILES;
    if needed > files {
        return Err(io::Error::other(format!(
            "{count} control planes need {needed} open files, but the limit is {files}; lower --control-planes, or \
             raise the limit with ulimit -n"
        )));
    }
    let members = Members::start(None).await.map_err(io::Error::other)?;
    let urls = members.urls();
    let usage = async |time| watch_use(&members.pids(), time).await.map_err(io::Error::other);
    let empty = usage(Duration::from_secs(1)).await?;
    let tenants = names("plane", count);
    populate(&urls[0], &tenants).await.map_err(io::Error::other)?;

    let seen = Arc::new(Seen::default());
    let mut clients = JoinSet::new();
    for (number, tenant) in tenants.iter().enumerate() {
        // An API server spreads its connections over the members.
        let watching = (0..CONNECTIONS).map(|key| watch(members.address(key % urls.len()), tenant, key, &seen));
        for watcher in futures_util::future::try_join_all(watching).await? {
            clients.spawn(watcher);
        }
        // Real clients do not write at the same moment, which would let them share a sync.
        let offset = WRITE_EVERY.mul_f64(number as f64 / count as f64);
        clients.spawn(write(urls[number % urls.len()].clone(), tenant.clone(), offset, Arc::clone(&seen)));
    }
    tokio::time::sleep(WARM_UP).await;
    seen.take_write_times();
    seen.events.store(0, Relaxed);
    let used = usage(time).await?;
    if let Some(ended) = clients.try_join_next() {
        return Err(ended?);
    }

    let write_times = seen.take_write_times();
    let per_second = |total: f64| total / count as f64 / time.as_secs_f64();
    let each = (count * urls.len()) as f64;
    let figures = [
        ("memory of each, on one member", (used.resident_bytes - empty.resident_bytes) / each / 1024.0, "KiB"),
        ("CPU time of each, on one member", used.cores / each * 1e3, "ms/s"),
        ("writes of each", per_second(write_times.len() as f64), "/s"),
        ("watch responses of each", per_second(seen.events.load(Relaxed) as f64), "/s"),
    ];
    for (name, value, unit) in figures {
        let name = format!("{count} control planes: {name}");
        report.add(&name, &name, value, unit);
    }
    report.add_times(&format!("{count} control planes: write"), write_times);
    Ok(())
}

/// Opens a connection with a watch. The result reads its events, and returns only if it fails.
async fn watch(
    member: SocketAddr,
    tenant: &str,
    key: usize,
    seen: &Arc<Seen>,
) -> io::Result<impl Future<Output = io::Error> + use<>> {
    let socket = TcpStream::connect(member).await?;
    socket.set_nodelay(true)?;
    let mut client = RawClient::reading(socket, tenant).await?;
    let watch = client.watch(key.to_string()).await?;
    let seen = Arc::clone(seen);
    Ok(async move {
        let _connection = client;
        let count = || {
            seen.events.fetch_add(1, Relaxed);
        };
        watch.drain(count).await
    })
}

/// Updates the keys in turn, with the transaction of an API server. Returns only if that fails.
async fn write(url: String, tenant: String, offset: Duration, seen: Arc<Seen>) -> io::Error {
    let mut client = Client::new(channel(&url), origin(&tenant));
    let mut ticks = tokio::time::interval_at(tokio::time::Instant::now() + offset, WRITE_EVERY);
    let mut revisions = [0; CONNECTIONS];
    let mut key = 0;
    loop {
        ticks.tick().await;
        let sent = Instant::now();
        match client.txn(update(key.to_string(), revisions[key])).await {
            Ok(revision) => revisions[key] = revision,
            Err(status) => return io::Error::other(status),
        }
        seen.write_times.lock().push(sent.elapsed());
        key = (key + 1) % CONNECTIONS;
    }
}

fn update(key: String, revision: i64) -> TxnRequest {
    let unchanged = Compare {
        key: key.clone().into(),
        target: CompareTarget::Mod.into(),
        target_union: Some(TargetUnion::ModRevision(revision)),
        ..Compare::default()
    };
    let get = RangeRequest { key: key.clone().into(), ..RangeRequest::default() };
    TxnRequest {
        compare: vec![unchanged],
        success: vec![RequestOp { request: Some(Request::RequestPut(put(key, VALUE_BYTES))) }],
        failure: vec![RequestOp { request: Some(Request::RequestRange(get)) }],
    }
}

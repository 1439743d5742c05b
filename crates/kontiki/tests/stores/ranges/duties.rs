//! Each background duty is stalled. Health and metrics must say so in time, name the cause, and recover.

use std::net::TcpListener;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kontiki_engine::Runtime;
use kontiki_shards::{Client, Machine, Opened, Operation, Settings, Setup, Span, StoreId, StoreInfo};
use kontiki_tikv::ServerOptions;
use kontiki_txn::{Mutation, Prewrite, Write};
use kontiki_world::{Damage, Fault, FaultId, FaultyDisk, RealClock, RealDisk, RealEntropy};
use serde_json::Value;
use tokio::task::JoinSet;

use super::{Operated, Terminal, commit};
use crate::doctor::machine::certificate;
use crate::effort;
use crate::stores::cluster::Store;
use crate::support::http_get;

const SECOND: Duration = Duration::from_secs(1);
/// The grace period of a store process with frequent reports.
const GRACE: Duration = Duration::from_secs(15);
/// Time for the commands that observe the cluster.
const OBSERVATION: Duration = Duration::from_secs(20);

/// The metrics of all stores that are running.
async fn metrics(terminal: &Terminal) -> String {
    let mut all = String::new();
    for endpoint in terminal.endpoints.split(',') {
        let port = endpoint.rsplit_once(':').unwrap().1.parse().unwrap();
        all += &http_get(port, "/metrics").await.unwrap_or_default();
    }
    all
}

fn has_problem(status: &Value, words: &[&str]) -> bool {
    let mut problems = status["findings"].as_array().unwrap().iter().filter(|finding| finding["problem"] == true);
    problems.any(|finding| words.iter().all(|word| finding.to_string().contains(word)))
}

async fn until_overdue(terminal: &Terminal, duty: &str, cause: &str, deadline: Duration) {
    let began = Instant::now();
    let is_it = |it: &Value| it["duty"] == duty && it["cause"].as_str().is_some_and(|text| text.contains(cause));
    let status = terminal.until("", |status| status["duties"].as_array().unwrap().iter().any(is_it)).await;
    assert!(began.elapsed() < effort::time_limit(deadline + OBSERVATION), "{duty}: {:?}", began.elapsed());
    assert!(status["healthy"] == false && has_problem(&status, &["is overdue by", cause]), "{status}");
    let metrics = metrics(terminal).await;
    assert!(metrics.contains(&format!("kontiki_duty_overdue{{duty=\"{duty}\"}} 1")), "{metrics}");
    assert!(!metrics.contains("kontiki_cluster_state{state=\"healthy\"} 1"), "{metrics}");
}

async fn until_on_time(terminal: &Terminal, duty: &str) {
    terminal.until("", |status| status["healthy"] == true).await;
    let metrics = metrics(terminal).await;
    let has = |name: &str, value: &str| metrics.contains(&format!("kontiki_duty_{name}{{duty=\"{duty}\"}} {value}"));
    assert!(has("overdue", "0") && !has("overdue", "1") && has("due_timestamp_seconds", ""), "{metrics}");
}

/// A single store in this process, with a disk that can fail and a short grace period.
struct Embedded {
    store: kontiki_shards::Store,
    disk: FaultyDisk,
    client: Client,
    _tasks: JoinSet<()>,
    _threads: Runtime<Machine>,
    terminal: Terminal,
}

impl Embedded {
    async fn start() -> Embedded {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let terminal = Terminal::new(listener.local_addr().unwrap().to_string());
        let mut settings =
            Settings { report_interval: SECOND / 20, request_timeout: 4 * SECOND, ..Settings::default() };
        settings.engine.scrub_round = SECOND;
        let disk = FaultyDisk::new(Arc::new(RealDisk), 1);
        let clock = Arc::new(RealClock::default());
        let url = format!("http://{}", terminal.endpoints);
        let setup = Setup {
            cluster: 7,
            store: StoreInfo { id: StoreId(1), client_url: url.clone(), peer_url: url, ..StoreInfo::default() },
            founder: true,
            disk: Arc::new(disk.clone()),
            dir: terminal.place.path().to_owned(),
            log: kontiki_log::Options { segment_bytes: 1 << 20, reserve: false, ..Default::default() },
            clock: clock.clone(),
            entropy: Arc::new(RealEntropy),
            settings,
        };
        let Opened { store, engine, inbox, tasks } = kontiki_shards::Store::open(setup).unwrap();
        let threads = Runtime::start_with(engine, inbox, |_, _| (), clock, Arc::default(), drop).unwrap();
        let mut tasks: JoinSet<()> = tasks.into_iter().collect();
        let options = ServerOptions { listener, tls: None, connector: None, console: false };
        let serving = kontiki_tikv::serve(store.clone(), options, std::future::pending());
        tasks.spawn(async move { serving.await.unwrap() });
        terminal.until("", |status| status["healthy"] == true).await;
        let client = kontiki_tikv::client(store.clone(), None);
        commit(&client, &[("k", "v")]).await;
        Embedded { store, disk, client, _tasks: tasks, _threads: threads, terminal }
    }

    /// Injects a fault into the table files, and gives the next checkpoint something to write.
    async fn break_tables(&self, operation: kontiki_world::Operation, damage: Damage, times: u64) -> FaultId {
        let fault = self.disk.inject(Fault { operation, name: "*.table".to_owned(), after: 0, times, damage });
        // The store refuses this if a checkpoint has already met the fault.
        self.terminal.run("simple", "put --txn k w").await;
        fault
    }
}

impl Drop for Embedded {
    fn drop(&mut self) {
        self.disk.release();
        self.store.stop();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_service_safe_point_stalls_garbage_collection() {
    let Embedded { store, client, terminal, .. } = &Embedded::start().await;
    let held = client.timestamp().await.unwrap();
    store.hold_safe_point("forgotten-export".into(), held, 3_600).await.unwrap();
    store.change_profile(|profile| profile.keep = Some(SECOND));
    until_overdue(terminal, "garbage-collection", "forgotten-export", 2 * SECOND + store.duty_grace()).await;
    store.hold_safe_point("forgotten-export".into(), held, 0).await.unwrap();
    until_on_time(terminal, "garbage-collection").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lock_stalls_the_resolved_timestamp_once_a_feed_waits_for_it() {
    let Embedded { store, client, terminal, .. } = &Embedded::start().await;
    let write = async |write: Write| {
        client.at_key(&kontiki_txn::key::encode(b"second"), |_| Operation::Write(write.clone())).await.unwrap();
    };
    // Its primary key has no lock, so the store cannot push the commit timestamp of this transaction.
    let start = client.timestamp().await.unwrap();
    let mutations = vec![Mutation { key: "second".into(), value: "v".into(), ..Mutation::default() }];
    let prewrite = Prewrite { mutations, primary: "first".into(), start, ttl: 600_000, ..Prewrite::default() };
    write(Write::Prewrite(prewrite)).await;
    tokio::time::sleep(store.duty_grace() + SECOND).await;
    until_on_time(terminal, "resolved-timestamp").await;

    let mut feed = client.feed(&Span::default(), start);
    let follow = async {
        loop {
            feed.next().await.unwrap();
        }
    };
    let observe = async {
        let cause = format!("a lock held by transaction {start}");
        until_overdue(terminal, "resolved-timestamp", &cause, store.duty_grace()).await;
        write(Write::Rollback { keys: vec!["second".into()], start }).await;
        until_on_time(terminal, "resolved-timestamp").await;
    };
    tokio::select! {
        () = follow => {}
        () = observe => {}
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_abandoned_lock_is_resolved_although_nobody_reads_it() {
    let Embedded { client, terminal, .. } = &Embedded::start().await;
    let start = client.timestamp().await.unwrap();
    let mutations = vec![Mutation { key: "left".into(), value: "v".into(), ..Mutation::default() }];
    let write = Write::Prewrite(Prewrite { mutations, primary: "left".into(), start, ttl: 1, ..Prewrite::default() });
    client.at_key(&kontiki_txn::key::encode(b"left"), |_| Operation::Write(write.clone())).await.unwrap();
    for locks in [1, 0] {
        terminal.until("locks", |found| found["locks"].as_array().unwrap().len() == locks).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn tables_that_cannot_be_written_stall_compaction() {
    let embedded = Embedded::start().await;
    let fault = embedded.break_tables(kontiki_world::Operation::Write, Damage::Full, u64::MAX).await;
    let deadline = 5 * SECOND + embedded.store.duty_grace();
    until_overdue(&embedded.terminal, "compaction", "not enough disk space to write", deadline).await;
    embedded.disk.lift(fault);
    until_on_time(&embedded.terminal, "compaction").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hanging_disk_operation_stalls_the_scrub_and_compaction() {
    let embedded = Embedded::start().await;
    embedded.break_tables(kontiki_world::Operation::Sync, Damage::Hang, 1).await;
    for duty in ["scrub", "compaction"] {
        until_overdue(&embedded.terminal, duty, "disk I/O", 5 * SECOND + 2 * embedded.store.duty_grace()).await;
    }
    embedded.disk.release();
    until_on_time(&embedded.terminal, "scrub").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broken_destination_stalls_backups_and_the_change_log_also_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let to = format!("--backup-to={}", dir.path().display());
    let flags = [to.as_str(), "--backup-interval=2s", "--backup-changes-interval=1s", "--gc-keep=1s"];
    let mut cluster = Operated::start(1, &flags).await;
    let written = commit(&cluster.client, &[("k", "v")]).await.physical();
    let is_restorable =
        |status: &Value| status["backups"]["inventory"]["restorable"][0]["to_ms"].as_u64() > Some(written);
    let status = cluster.terminal.until("", is_restorable).await;

    let repository = status["backups"]["inventory"]["destination"].as_str().unwrap();
    let moved = cluster.terminal.path("moved");
    cluster.kill(1);
    std::fs::rename(repository, &moved).unwrap();
    std::fs::write(repository, "").unwrap();
    cluster.stores[0].start(&flags);
    for duty in ["backup", "change-log"] {
        until_overdue(&cluster.terminal, duty, repository, 2 * SECOND + GRACE).await;
    }
    cluster.terminal.until("", |status| status["backups"]["inventory"].is_null()).await;
    std::fs::remove_file(repository).unwrap();
    for duty in ["backup", "change-log"] {
        until_on_time(&cluster.terminal, duty).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_expiring_certificate_is_overdue_until_it_is_replaced() {
    let dir = tempfile::tempdir().unwrap();
    certificate(dir.path(), "peer", [-100, 100]);
    let files = [("cert", "crt"), ("key", "key"), ("trusted-ca", "crt")];
    let flags = files.map(|(flag, ending)| format!("--peer-{flag}-file={}/peer.{ending}", dir.path().display()));
    let cluster = Operated::start_each(vec![flags.to_vec()]).await;
    certificate(dir.path(), "peer", [-100, 1]);
    until_overdue(&cluster.terminal, "certificates", "peer.crt", Duration::ZERO).await;
    let expiry = "kontiki_certificate_expiry_timestamp_seconds{use=\"peer-cert-file\"";
    assert!(metrics(&cluster.terminal).await.contains(expiry));
    certificate(dir.path(), "peer", [-1, 100]);
    until_on_time(&cluster.terminal, "certificates").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_zone_stalls_re_replication_and_stays_a_problem_until_it_is_accepted() {
    let flags = ["a", "b", "c"].map(|zone| vec![format!("--zone={zone}"), "--dead-after=2s".to_owned()]);
    let mut cluster = Operated::start_each(flags.to_vec()).await;
    cluster.kill(3);
    let terminal = &cluster.terminal;
    until_overdue(terminal, "re-replication", "no other store", 2 * SECOND + GRACE).await;

    // Every range gets three replicas again, but two of them are in one zone.
    let _fourth = Store::ready(&["--zone=a", "--dead-after=2s", &cluster.stores[0].join()]);
    let status = terminal.until("", |status| has_problem(status, &["Losing zone a", "No store in zone c"])).await;
    assert_eq!(status["verdict"]["state"], "degraded");
    terminal.refuses("zones --accept-fewer", "still has stores in 3 zones").await;
    terminal.text("drain 3").await;
    terminal.text("remove 3").await;
    terminal.until("", |status| has_problem(status, &["Losing zone a", "--accept-fewer"])).await;
    terminal.text("zones --accept-fewer").await;
    until_on_time(terminal, "re-replication").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lone_survivor_shows_no_leaders_and_is_degraded_after_recovery() {
    let mut cluster = Operated::start(3, &[]).await;
    cluster.kill(2);
    cluster.kill(3);
    let terminal = &cluster.terminal;
    assert_eq!(terminal.json("list").await["ranges"][0]["leader"], Value::Null);
    let stores = terminal.json("stores").await;
    assert!(stores["stores"].as_array().unwrap().iter().all(|store| store["leaders"] == 0), "{stores}");

    terminal.text("recover 2 3 --accept-loss").await;
    let is_degraded =
        |status: &Value| status["verdict"]["state"] == "degraded" && has_problem(status, &["only 1 serving store"]);
    terminal.until("", is_degraded).await;
    terminal.text("replicas 1").await;
    until_on_time(terminal, "re-replication").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_cluster_has_no_overdue_duty_when_its_leader_restarts() {
    let dir = tempfile::tempdir().unwrap();
    let flags: [&str; 2] = [&format!("--backup-to={}", dir.path().display()), "--gc-keep=1s"];
    let mut cluster = Operated::start(3, &flags).await;
    commit(&cluster.client, &[("k", "v")]).await;
    let has_backup = |status: &Value| status["healthy"] == true && status["backups"]["inventory"]["latest_ms"].is_u64();
    let leader = cluster.terminal.until("", has_backup).await["placement"]["leader"].as_u64().unwrap();
    cluster.kill(leader);
    cluster.stores[leader as usize - 1].start(&flags);
    let end = Instant::now() + GRACE + 10 * SECOND;
    while Instant::now() < end {
        let metrics = metrics(&cluster.terminal).await;
        let overdue = metrics.lines().find(|line| line.starts_with("kontiki_duty_overdue") && line.ends_with(" 1"));
        assert_eq!(overdue, None, "{:?}", cluster.terminal.run("simple", "").await);
        tokio::time::sleep(SECOND).await;
    }
    assert_eq!(cluster.terminal.until("", has_backup).await["duties"].as_array().unwrap().len(), 7);
}

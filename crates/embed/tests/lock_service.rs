//! The lock service example, as real processes.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::process::Stdio;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use serde::Deserialize;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::runtime::Runtime;
use tokio::sync::watch;

use crate::examples::{Running, example};

const ALL: [u64; 3] = [1, 2, 3];
const PATIENCE: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(20);
/// A lease or wait of this many milliseconds outlasts the test.
const HOUR: u64 = 3_600_000;

/// What a member prints when it has started.
#[derive(Clone, Copy, Deserialize)]
struct Addresses {
    listen: SocketAddr,
    clients: SocketAddr,
}

#[derive(Default)]
struct Routes {
    running: BTreeMap<u64, Addresses>,
    isolated: Option<u64>,
}

struct Cluster {
    processes: BTreeMap<u64, Running>,
    routes: watch::Sender<Routes>,
    proxies: Runtime,
    dir: TempDir,
}

impl Cluster {
    fn empty() -> Cluster {
        Cluster {
            processes: BTreeMap::new(),
            routes: watch::Sender::default(),
            proxies: tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap(),
            dir: tempfile::tempdir().unwrap(),
        }
    }

    fn of_three() -> Cluster {
        let mut cluster = Cluster::empty();
        ALL.into_iter().for_each(|id| cluster.start_behind_proxies(id));
        cluster
    }

    fn start(&mut self, id: u64, flags: &str) -> Addresses {
        let flags = format!("--id {id} --dir {id} --listen 127.0.0.1:0 --clients 127.0.0.1:0 {flags}");
        let path = self.dir.path().join(format!("{id}.log"));
        let log = std::fs::File::options().create(true).append(true).open(path).unwrap();
        let mut command = example("lock_service", self.dir.path());
        command.current_dir(self.dir.path()).args(flags.split_whitespace()).stdout(Stdio::piped()).stderr(log);
        let mut process = Running(command.spawn().unwrap());
        let line = BufReader::new(process.0.stdout.take().unwrap()).lines().next().expect("the member starts");
        let addresses = serde_json::from_str(&line.unwrap()).unwrap();
        self.processes.insert(id, process);
        self.routes.send_modify(|routes| _ = routes.running.insert(id, addresses));
        addresses
    }

    fn start_behind_proxies(&mut self, id: u64) {
        // The member advertises a proxy that leads nowhere. Otherwise, its peers would learn a way around a partition.
        let mut flags = format!("--advertise {}", self.proxy(0, 0));
        for peer in others(id) {
            flags += &format!(" --peer {peer}={}", self.proxy(id, peer));
        }
        self.start(id, &flags);
    }

    fn proxy(&self, from: u64, to: u64) -> SocketAddr {
        let listener = self.proxies.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
        let address = listener.local_addr().unwrap();
        let routes = self.routes.subscribe();
        self.proxies.spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                tokio::spawn(forward(socket, from, to, routes.clone()));
            }
        });
        address
    }

    /// With SIGKILL.
    fn kill(&mut self, id: u64) {
        self.routes.send_modify(|routes| _ = routes.running.remove(&id));
        self.processes.remove(&id);
    }

    fn isolate(&self, member: Option<u64>) {
        self.routes.send_modify(|routes| routes.isolated = member);
    }

    fn client(&self, members: &[u64]) -> Client {
        Client { routes: self.routes.subscribe(), members: members.to_vec() }
    }

    fn leader(&self) -> u64 {
        let client = self.client(&ALL);
        eventually("a leader", || {
            client.ok("holder any"); // waits for an election
            client.ok("status")["leader"].as_u64()
        })
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for id in (1..=6).filter(|_| std::thread::panicking()) {
            let log = std::fs::read_to_string(self.dir.path().join(format!("{id}.log")));
            eprintln!("member {id}:\n{}", log.unwrap_or_default());
        }
    }
}

/// During a partition, the connection stays open but carries nothing in either direction. It is closed afterwards.
async fn forward(mut socket: tokio::net::TcpStream, from: u64, to: u64, mut routes: watch::Receiver<Routes>) {
    let is_partitioned = |routes: &Routes| routes.isolated.is_some_and(|id| id == from || id == to);
    let Some(target) = routes.borrow().running.get(&to).copied() else { return };
    let Ok(mut target) = tokio::net::TcpStream::connect(target.listen).await else { return };
    _ = socket.set_nodelay(true);
    _ = target.set_nodelay(true);
    tokio::select! {
        biased;
        _ = routes.wait_for(is_partitioned) => {}
        _ = tokio::io::copy_bidirectional(&mut socket, &mut target) => return,
    }
    _ = routes.wait_for(|routes| !is_partitioned(routes)).await;
}

struct Responses(BufReader<TcpStream>);

impl Responses {
    fn receive(&mut self) -> Option<Value> {
        serde_json::from_str(&(&mut self.0).lines().next()?.ok()?).ok()
    }
}

struct Client {
    routes: watch::Receiver<Routes>,
    members: Vec<u64>,
}

impl Client {
    fn send(&self, member: u64, line: &str) -> Option<Responses> {
        let mut socket = TcpStream::connect(self.routes.borrow().running.get(&member)?.clients).ok()?;
        socket.set_read_timeout(Some(PATIENCE)).ok()?;
        socket.write_all(format!("{line}\n").as_bytes()).ok()?;
        Some(Responses(BufReader::new(socket)))
    }

    /// Sends a line to the members in turn, until one has a final response.
    fn ask(&self, line: &str) -> Value {
        let mut members = self.members.iter().cycle();
        eventually(line, || {
            assert!(self.routes.has_changed().is_ok(), "the test has ended");
            self.send(*members.next()?, line)?.receive().filter(|response| response["again"] != true)
        })
    }

    #[track_caller]
    fn ok(&self, line: &str) -> Value {
        let response = self.ask(line);
        response.get("ok").unwrap_or_else(|| panic!("{line}: {response}")).clone()
    }

    #[track_caller]
    fn fails(&self, line: &str, expected: &str) {
        let response = self.ask(line);
        assert!(response["error"].to_string().contains(expected), "{line}: {response}");
    }

    /// Inserts a new session and its first serial number into a request.
    fn numbered(&self, request: &str) -> String {
        request.replacen(' ', &format!(" {} 1 ", self.ok("session")), 1)
    }

    #[track_caller]
    fn execute(&self, request: &str) -> Value {
        self.ok(&self.numbered(request))
    }
}

fn eventually<T>(what: &str, mut attempt: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + PATIENCE;
    loop {
        if let Some(result) = attempt() {
            return result;
        }
        assert!(Instant::now() < deadline, "timed out: {what}");
        std::thread::sleep(PAUSE);
    }
}

fn others(id: u64) -> Vec<u64> {
    ALL.into_iter().filter(|other| *other != id).collect()
}

fn token(lease: &Value) -> u64 {
    lease["token"].as_u64().unwrap()
}

fn expires(lease: &Value) -> u64 {
    lease["expires"].as_u64().unwrap()
}

#[derive(Debug, PartialEq)]
enum Step {
    Enter(u64),
    Leave(u64),
}

/// Acquires and releases a lock until nobody listens. A retry that was executed twice would leave the lock held.
fn contend(client: &Client, steps: &mpsc::SyncSender<Step>) {
    loop {
        let token = token(&client.execute(&format!("acquire door {HOUR} {HOUR}")));
        _ = steps.send(Step::Enter(token));
        std::thread::sleep(PAUSE); // gives a second holder the time to show up
        let is_done = steps.send(Step::Leave(token)).is_err();
        client.execute(&format!("release door {token}"));
        if is_done {
            return;
        }
    }
}

#[test]
fn holders_never_overlap_when_the_leader_and_then_all_members_are_killed() {
    let mut cluster = Cluster::of_three();
    let (sender, steps) = mpsc::sync_channel(0);
    let contenders = [[1, 2, 3], [2, 3, 1], [3, 1, 2]].map(|members| {
        let client = cluster.client(&members);
        let sender = sender.clone();
        std::thread::spawn(move || contend(&client, &sender))
    });
    let mut highest = 0;
    let mut check_holders = || {
        for _ in 0..6 {
            let Step::Enter(token) = steps.recv_timeout(PATIENCE).unwrap() else { panic!("nobody has entered") };
            assert_eq!(steps.recv_timeout(PATIENCE).unwrap(), Step::Leave(token));
            assert!(token > highest, "{token} follows {highest}");
            highest = token;
        }
    };
    check_holders();
    cluster.kill(cluster.leader());
    check_holders();

    let client = cluster.client(&ALL);
    let acquire = client.numbered(&format!("acquire safe {HOUR} 0"));
    let lease = client.ok(&acquire);
    ALL.into_iter().for_each(|id| cluster.kill(id));
    ALL.into_iter().for_each(|id| cluster.start_behind_proxies(id));
    check_holders();
    for id in ALL {
        assert_eq!(cluster.client(&[id]).ok(&acquire), lease, "a retry returns the original lease");
    }
    drop(steps);
    contenders.into_iter().for_each(|contender| contender.join().unwrap());
    assert_eq!(client.ok("holder door"), Value::Null);
}

#[test]
fn a_lease_expires_without_traffic_after_its_leader_is_killed() {
    let mut cluster = Cluster::of_three();
    let leader = cluster.leader();
    let client = cluster.client(&others(leader));
    // On a busy machine, the lease may have expired before the response.
    eventually("a lease", || client.ask(&client.numbered("acquire door 1500 0")).get("ok").cloned());
    cluster.kill(leader);
    let mut changes = client.send(client.members[0], "watch door").unwrap();
    while changes.receive().expect("the lease expires") != json!({ "ok": null }) {}
}

#[test]
fn a_partitioned_leader_neither_grants_nor_renews() {
    let cluster = Cluster::of_three();
    let leader = cluster.leader();
    let client = cluster.client(&others(leader));
    let first = client.execute(&format!("acquire door {HOUR} 0"));
    let renew = client.numbered(&format!("renew door {} {HOUR}", token(&first)));
    let acquire = client.numbered(&format!("acquire safe {HOUR} 0"));

    cluster.isolate(Some(leader));
    let pending = [&renew, &acquire].map(|line| client.send(leader, line).unwrap());
    client.execute(&format!("release door {}", token(&first)));
    let second = client.execute(&format!("acquire door {HOUR} 0"));
    client.execute(&format!("acquire safe {HOUR} 0"));
    assert!(token(&second) > token(&first));
    let mut changes = client.send(leader, "watch door").unwrap();

    cluster.isolate(None);
    for mut responses in pending {
        assert_eq!(responses.receive().unwrap().get("ok"), None);
    }
    assert_eq!(changes.receive().unwrap()["ok"], second, "a watch never starts from a stale state");
    client.fails(&renew, "does not hold the lock");
    client.fails(&acquire, "did not become free");
}

#[test]
fn tokens_after_an_import_exceed_those_that_the_export_lacks() {
    let mut cluster = Cluster::of_three();
    let client = cluster.client(&ALL);
    let exported = client.execute(&format!("acquire safe {HOUR} 0"));
    client.ok("export backup");
    let lost = (0..10).map(|lock| token(&client.execute(&format!("acquire {lock} {HOUR} 0")))).max().unwrap();
    ALL.into_iter().for_each(|id| cluster.kill(id));

    let seed = cluster.start(4, "--import backup").listen;
    let client = cluster.client(&[4, 5, 6]);
    let restored = token(&client.execute(&format!("acquire 9 {HOUR} 0")));
    assert!(restored > lost, "{restored} follows {lost}");
    for id in [5, 6] {
        cluster.start(id, &format!("--join --peer 4={seed}"));
        client.ok(&format!("add {id}"));
        client.ok(&format!("promote {id}"));
    }
    cluster.kill(4);
    assert_eq!(client.ok("holder safe"), exported);
    client.execute(&format!("release 9 {restored}"));
    assert!(token(&client.execute(&format!("acquire 9 {HOUR} 0"))) > restored);
}

#[test]
fn a_lease_is_handed_over_renewed_and_watched() {
    let mut cluster = Cluster::empty();
    cluster.start(1, "");
    let client = cluster.client(&[1]);
    // On a busy machine, a short lease may have expired before the response.
    let short = eventually("a lease", || client.ask(&client.numbered("acquire door 500 0")).get("ok").cloned());
    let lease = client.execute(&format!("acquire door {HOUR} {HOUR}"));
    assert!(expires(&lease) - HOUR >= expires(&short), "{lease} was granted before {short} expired");
    client.fails(&client.numbered(&format!("release door {}", token(&short))), "does not hold the lock");
    client.fails(&client.numbered(&format!("acquire door {HOUR} 50")), "did not become free");

    let mut changes = client.send(1, "watch door").unwrap();
    assert_eq!(changes.receive().unwrap()["ok"], lease);
    assert_eq!(client.execute(&format!("renew door {} 1", token(&lease))), lease, "a lease never gets shorter");
    let renewed = client.execute(&format!("renew door {} {}", token(&lease), 2 * HOUR));
    assert!(expires(&renewed) >= expires(&lease) + HOUR);
    assert_eq!(changes.receive().unwrap()["ok"], renewed);
    client.execute(&format!("release door {}", token(&lease)));
    assert_eq!(changes.receive().unwrap(), json!({ "ok": null }), "the request that gave up gets no lease");
}

#[test]
fn bad_requests_are_explained() {
    let mut cluster = Cluster::empty();
    cluster.start(1, "");
    let client = cluster.client(&[1]);
    for (line, expected) in [
        ("", "invalid request"),
        ("acquire door", "acquire SESSION SERIAL LOCK TTL_MS WAIT_MS"),
        ("acquire 1 1 door 0 0", "TTL_MS must be an integer from 1 to 86400000"),
        ("acquire 1 1 door 1 18446744073709551615", "WAIT_MS must be"),
        ("acquire 1 0 door 1 0", "SERIAL must be"),
        ("acquire 12345 1 door 1 0", "open a new session"),
        ("release 1 1 door mine", "TOKEN must be"),
        ("add 0", "ID must be"),
        (&"x".repeat(4_096), "at most 4096 bytes"),
    ] {
        client.fails(line, expected);
    }
}

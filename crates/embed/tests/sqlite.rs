//! The example with SQLite, as real processes with TLS.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::authority::Authority;
use crate::examples::{Running, example};

const MEMBERS: u64 = 6;
const PAUSE: Duration = Duration::from_millis(20);

struct Cluster {
    place: TempDir,
    /// Each member has two ports after this one.
    first_port: u64,
    running: BTreeMap<u64, Running>,
}

impl Cluster {
    /// Starts members 1 to 3. `range` keeps the ports of tests apart; they are below those of outgoing connections.
    fn new(range: u64) -> Cluster {
        let is_free = |first: &u64| {
            (0..=2 * MEMBERS + 1).all(|port| TcpListener::bind(format!("127.0.0.1:{}", first + port)).is_ok())
        };
        let first_port =
            (30_000 + 900 * range..).step_by(20).skip(std::process::id() as usize % 30).find(is_free).unwrap();
        let (place, authority) = (tempfile::tempdir().unwrap(), Authority::new("test"));
        authority.issue("127.0.0.1", place.path());
        std::fs::write(place.path().join("ca.crt"), &authority.pem).unwrap();
        let mut cluster = Cluster { place, first_port, running: BTreeMap::new() };
        (1..=3).for_each(|id| cluster.start(id, &[1, 2, 3], &[]));
        cluster
    }

    fn dir(&self, id: u64) -> PathBuf {
        self.place.path().join(id.to_string())
    }

    fn start(&mut self, id: u64, peers: &[u64], flags: &[&str]) {
        let address = |id: u64| format!("127.0.0.1:{}", self.first_port + 2 * id);
        let mut command = example("sqlite", self.place.path());
        command.current_dir(self.place.path()).args([
            "--id",
            &id.to_string(),
            "--dir",
            &id.to_string(),
            "--listen",
            &address(id),
        ]);
        command.args(["--clients", &self.clients().address(id), "--tls", "own.crt,own.key,ca.crt"]).args(flags);
        for peer in peers.iter().filter(|peer| **peer != id) {
            command.args(["--peer", &format!("{peer}={}", address(*peer))]);
        }
        let log = std::fs::File::options().create(true).append(true).open(self.dir(id).with_extension("log")).unwrap();
        self.running.insert(id, Running(command.stderr(log).spawn().unwrap()));
    }

    /// With SIGKILL.
    fn kill(&mut self, id: u64) {
        self.running.remove(&id);
    }

    fn clients(&self) -> Clients {
        Clients(self.first_port)
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for id in (1..=MEMBERS).filter(|_| std::thread::panicking()) {
            eprintln!(
                "member {id}:\n{}",
                std::fs::read_to_string(self.dir(id).with_extension("log")).unwrap_or_default()
            );
        }
    }
}

#[derive(Clone, Copy)]
struct Clients(u64);

impl Clients {
    fn address(self, id: u64) -> String {
        format!("127.0.0.1:{}", self.0 + 2 * id + 1)
    }

    /// Sends a line to these members in turn, until one has a final answer.
    fn ask(self, members: &[u64], line: &str) -> Value {
        let once = |id: &u64| {
            let mut socket = TcpStream::connect(self.address(*id)).ok()?;
            socket.write_all(format!("{line}\n").as_bytes()).ok()?;
            serde_json::from_str::<Value>(&BufReader::new(socket).lines().next()?.ok()?).ok()
        };
        let deadline = Instant::now() + Duration::from_secs(120);
        for id in members.iter().cycle() {
            match once(id) {
                Some(answer) if answer["again"] != true => return answer,
                last => assert!(Instant::now() < deadline, "{line}: {last:?}"),
            }
            std::thread::sleep(PAUSE);
        }
        unreachable!()
    }

    #[track_caller]
    fn ok(self, members: &[u64], line: &str) -> Value {
        let answer = self.ask(members, line);
        answer.get("ok").unwrap_or_else(|| panic!("{line}: {answer}")).clone()
    }

    /// Executes statements in a new session.
    fn write(self, members: &[u64], sql: &str) -> Value {
        self.ask(members, &format!("write {} 1 {sql}", self.ok(members, "session")))
    }
}

/// Ends the writers, also if the test fails.
struct Finish<'a>(&'a AtomicBool);

impl Drop for Finish<'_> {
    fn drop(&mut self) {
        self.0.store(true, SeqCst);
    }
}

#[test]
fn nothing_is_lost_or_doubled_by_kills_a_new_member_and_a_recovery() {
    let mut cluster = Cluster::new(0);
    let (clients, written, is_done) = (cluster.clients(), AtomicU64::new(0), AtomicBool::new(false));
    assert_eq!(clients.write(&[1], "CREATE TABLE paid (client, serial, receipt)")["ok"], "done");
    let expected = || json!([[written.load(SeqCst), written.load(SeqCst)]]);
    let count = "read SELECT count(*), count(DISTINCT client * 1000000 + serial) FROM paid";
    std::thread::scope(|scope| {
        let _finish = Finish(&is_done);
        for client in 0..4 {
            let (written, is_done, mut members) = (&written, &is_done, [1, 2, 3, 4]);
            members.rotate_left(client % 3);
            scope.spawn(move || {
                let session = clients.ok(&members, "session");
                for serial in (1..).take_while(|_| !is_done.load(SeqCst)) {
                    // The padding lets the log grow until it is cut, so that the new member needs a snapshot.
                    let sql = format!(
                        "INSERT INTO paid VALUES ({client}, {serial}, zeroblob(1000)) -- {}",
                        "x".repeat(60_000)
                    );
                    clients.ok(&members, &format!("write {session} {serial} {sql}"));
                    written.fetch_add(1, SeqCst);
                }
            });
        }
        let more_writes = || {
            let (goal, deadline) = (written.load(SeqCst) + 100, Instant::now() + Duration::from_secs(120));
            while written.load(SeqCst) < goal {
                assert!(Instant::now() < deadline, "the writers make no progress");
                std::thread::sleep(PAUSE);
            }
        };
        for killed in [&[1][..], &[2], &[3], &[1, 2, 3]] {
            more_writes();
            killed.iter().for_each(|id| cluster.kill(*id));
            killed.iter().for_each(|id| cluster.start(*id, &[1, 2, 3], &[]));
        }
        more_writes();
        cluster.kill(3);
        cluster.start(4, &[1], &["--join"]);
        for step in ["add 4", "promote 4", "remove 3"] {
            clients.ok(&[1], step);
        }
        more_writes();
    });
    assert!(std::fs::read_to_string(cluster.dir(4).with_extension("log")).unwrap().contains("installing a snapshot"));
    let last = format!("write {} 1 INSERT INTO paid VALUES (9, 1, 0)", clients.ok(&[4], "session"));
    clients.ok(&[4], &last);
    written.fetch_add(1, SeqCst);
    [1, 2, 4].into_iter().for_each(|id| assert_eq!(clients.ok(&[id], count), expected()));
    clients.ok(&[2], "export backup");

    [1, 2, 4].into_iter().for_each(|id| cluster.kill(id));
    cluster.start(4, &[], &["--alone"]);
    cluster.start(5, &[4], &["--join"]);
    for step in ["add 5", "promote 5"] {
        clients.ok(&[4], step);
    }
    clients.ok(&[5], &last);
    assert_eq!(clients.ok(&[5], count), expected(), "the sessions have survived, too");
    cluster.start(6, &[], &["--import", "backup"]);
    assert_eq!(clients.ok(&[6], count), expected());
    assert!(clients.ask(&[6], &last)["error"].as_str().unwrap().contains("the session has expired"));
}

#[test]
fn no_statement_stops_a_member_or_makes_it_differ() {
    let cluster = Cluster::new(1);
    let clients = cluster.clients();
    clients.write(&[1], "CREATE TABLE t (a UNIQUE, b DEFAULT CURRENT_TIMESTAMP); INSERT INTO t VALUES (1, 1)");
    let refused = [
        "INSERT INTO t VALUES (2, 2); INSERT INTO t VALUES (1, 1)",
        "INSERT OR ROLLBACK INTO t VALUES (1, 1)",
        "INSERT INTO t VALUES (random(), 1)",
        "INSERT INTO t (a) VALUES (3)",
        "CREATE TEMP TABLE u (a)",
        "COMMIT",
        "VACUUM",
        "ATTACH 'other' AS other",
        "PRAGMA journal_mode = OFF",
        "DELETE FROM Kontiki",
        "DROP TABLE kontiki",
        "nonsense \0",
    ];
    // At the same time, so that they share batches with commands that succeed.
    std::thread::scope(|scope| {
        for (number, sql) in (10..).zip(refused) {
            scope.spawn(move || assert!(clients.write(&[2], sql)["error"].is_string(), "{sql}"));
            scope.spawn(move || {
                assert_eq!(clients.write(&[2], &format!("INSERT INTO t VALUES ({number}, 0)"))["ok"], "done")
            });
        }
    });
    (1..=3).for_each(|id| assert_eq!(clients.ok(&[id], "read SELECT count(*) FROM t"), json!([[1 + refused.len()]])));
    assert!(clients.ask(&[1], "read DELETE FROM t")["error"].is_string());
}

fn disk_bytes(path: &Path) -> u64 {
    let inside = std::fs::read_dir(path).into_iter().flatten().map(|entry| disk_bytes(&entry.unwrap().path()));
    inside.sum::<u64>() + path.metadata().map_or(0, |about| about.blocks() * 512)
}

#[test]
#[ignore = "writes 7 GB, and should run alone with --release"]
fn a_gigabyte_restarts_within_a_second_and_is_stored_once() {
    const DATA: u64 = 1_000_000_000;
    let mut cluster = Cluster::new(2);
    let clients = cluster.clients();
    clients.write(&[1], "CREATE TABLE t (a)");
    let (session, rows) = (clients.ok(&[1], "session"), vec![format!("('{}')", "x".repeat(1_000)); 1_000].join(","));
    for serial in 1..=DATA / 1_000_000 {
        clients.ok(&[1], &format!("write {session} {serial} INSERT INTO t VALUES {rows}"));
    }
    let serves = |id| assert_eq!(clients.ok(&[id], "read SELECT max(rowid) FROM t"), json!([[DATA / 1_000]]));
    cluster.start(4, &[1], &["--join"]);
    let began = Instant::now();
    clients.ok(&[1], "add 4");
    serves(4);
    println!("a new member serves after {:.1?}", began.elapsed());
    for id in 1..=4 {
        serves(id);
        cluster.kill(id);
        let began = Instant::now();
        cluster.start(id, &[1, 2, 3], if id == 4 { &["--join"] } else { &[] });
        serves(id);
        let (took, share) = (began.elapsed(), disk_bytes(&cluster.dir(id)) as f64 / DATA as f64);
        println!("member {id} serves {took:.2?} after its start, and has {share:.2} times its data on disk");
        assert!(took < Duration::from_secs(1) && share <= 1.2);
    }
}

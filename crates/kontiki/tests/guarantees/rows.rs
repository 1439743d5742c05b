//! A function for each guarantee.

use std::collections::BTreeMap;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::thread::{JoinHandle, sleep, spawn};
use std::time::{Duration, Instant};

use super::authority::{Authority, replace};
use super::cluster::{CALL_TIMEOUT, Cluster, Driver, PREFIXES, Tls};
use crate::effort;
use crate::support::{PATIENCE, eventually, until};

type Product = &'static dyn Driver;

/// A request that is lost waits for its timeout, which is longer than this in all products.
const NO_WAIT: Duration = Duration::from_secs(4);
/// A writer pauses this long between two writes, except in the release checks. Without it, the writers take all cores.
const WRITE_PAUSE: Duration = Duration::from_millis(15);
const OUTAGE_MAX: Duration = Duration::from_secs(5);

/// Clients that write all the time, and must never fail or wait.
struct Load {
    has_ended: Arc<AtomicBool>,
    writers: Vec<JoinHandle<Result<Vec<String>, String>>>,
}

impl Load {
    /// Writes at all members but one.
    fn beside(cluster: &Cluster, spared: usize) -> Load {
        Load::trying(cluster, spared, 1)
    }

    /// The same with so many attempts for each write.
    fn trying(cluster: &Cluster, spared: usize, attempts: usize) -> Load {
        // Each load has its own keys, so that a later one cannot hide a lost write.
        static LOADS: AtomicUsize = AtomicUsize::new(0);
        let number = LOADS.fetch_add(1, Relaxed);
        let has_ended = Arc::new(AtomicBool::new(false));
        let writer = |at: usize, prefix: &str| {
            let (mut client, has_ended, name) = (cluster.client(at), Arc::clone(&has_ended), format!("{prefix}-{at}"));
            spawn(move || {
                let limit = effort::time_limit(NO_WAIT);
                let mut keys = Vec::new();
                while keys.is_empty() || !has_ended.load(Relaxed) {
                    let key = format!("{name}-{number}-{}", keys.len());
                    let first = client.put(&key, &key, limit);
                    let last = (1..attempts).fold(first, |result, _| result.or_else(|_| client.put(&key, &key, limit)));
                    last.map_err(|error| format!("{key}: {error}"))?;
                    keys.push(key);
                    sleep(effort::size(WRITE_PAUSE, Duration::ZERO));
                }
                Ok(keys)
            })
        };
        let others = cluster.running().into_iter().filter(|at| *at != spared);
        let writers = others.flat_map(|at| PREFIXES.map(|prefix| writer(at, prefix))).collect();
        sleep(Duration::from_millis(200));
        Load { has_ended, writers }
    }

    /// Returns the keys that were written.
    #[track_caller]
    fn end(self, cluster: &Cluster) -> Vec<String> {
        self.has_ended.store(true, Relaxed);
        let written: Vec<_> = self.writers.into_iter().map(|writer| writer.join().unwrap().unwrap()).collect();
        for key in written.iter().filter_map(|keys| keys.last()) {
            assert_eq!(eventually(|| cluster.client(0).get(key)).as_ref(), Some(key));
        }
        written.concat()
    }
}

/// Restarts one member after the other under load, each after a change.
fn roll(cluster: &mut Cluster, mut change: impl FnMut(&mut Cluster, usize)) {
    for at in cluster.all() {
        let load = Load::beside(cluster, at);
        change(cluster, at);
        cluster.restart(at);
        load.end(cluster);
    }
}

/// Shows that a member has all data and counts for the majority: the cluster goes on without another one.
fn assert_counts(cluster: &mut Cluster, at: usize, name: &str) {
    let other = (at + 1) % cluster.members.len();
    cluster.until_whole();
    cluster.kill(other);
    cluster.until_serves(at);
    cluster.assert_has(at, name);
    cluster.start(other);
    cluster.until_serves(other);
}

pub fn orderly_stop(product: Product) {
    let mut cluster = Cluster::of_three(product);
    for _ in 0..effort::size(3, 4) {
        let leader = cluster.leader();
        let load = Load::beside(&cluster, leader);
        cluster.restart(leader);
        load.end(&cluster);
    }
}

/// Restarts the members one at a time with a release, or with today's build. Returns the keys that were written meanwhile.
///
/// A release may lose requests when it stops as a leader, so here clients repeat them. They must never wait long.
fn roll_out(cluster: &mut Cluster, release: Option<&'static str>, holds_level: bool) -> Vec<String> {
    let mut keys = Vec::new();
    for at in cluster.all() {
        let load = Load::trying(cluster, at, 3);
        cluster.stop(at);
        cluster.members[at].release = release;
        cluster.members[at].holds_level = holds_level;
        cluster.start(at);
        cluster.until_serves(at);
        keys.extend(load.end(cluster));
        // The versions must work together whichever is missing, so each leads the other.
        assert_counts(cluster, at, "kept");
    }
    keys
}

fn assert_survive_a_crash(cluster: &mut Cluster, keys: &[String]) {
    cluster.all().for_each(|at| cluster.kill(at));
    cluster.all().for_each(|at| cluster.start(at));
    let mut client = cluster.client(2);
    keys.iter().for_each(|key| assert_eq!(eventually(|| client.get(key)).as_ref(), Some(key)));
}

pub fn upgrade(product: Product, release: &'static str) {
    let mut cluster = Cluster::of_release(product, release);
    cluster.write(0, "kept");
    let keys = roll_out(&mut cluster, None, false);
    assert_survive_a_crash(&mut cluster, &keys);
}

/// The names and contents of all files below a directory, except the lock with the ID of the last process.
fn contents(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let read = |path: PathBuf| match path.is_dir() {
        true => contents(&path),
        false => BTreeMap::from([(path.clone(), std::fs::read(path).unwrap())]),
    };
    paths.filter(|path| !path.ends_with("LOCK")).flat_map(read).collect()
}

/// An upgrade from a release without feature levels can be rolled back for as long as the level is held.
pub fn rollback(product: Product, release: &'static str) {
    let mut cluster = Cluster::of_release(product, release);
    cluster.write(0, "kept");
    let mut keys = roll_out(&mut cluster, None, true);
    keys.extend(roll_out(&mut cluster, Some(release), false));
    keys.extend(roll_out(&mut cluster, None, true));
    assert!(cluster.all().all(|at| !cluster.has_raised_level(at)));
    keys.extend(roll_out(&mut cluster, None, false));
    cluster.until_level_is_committed();

    let load = Load::beside(&cluster, 0);
    cluster.stop(0);
    let data = PathBuf::from(cluster.members[0].path("data"));
    let before = contents(&data);
    cluster.members[0].release = Some(release);
    println!("the release refuses: {}", cluster.refused_start(0));
    assert!(contents(&data) == before, "the release has changed the data directory");
    cluster.members[0].release = None;
    cluster.start(0);
    cluster.until_serves(0);
    keys.extend(load.end(&cluster));
    assert_counts(&mut cluster, 0, "kept");
    assert_survive_a_crash(&mut cluster, &keys);
}

pub fn lost_disk(product: Product) {
    let mut cluster = Cluster::of_three(product);
    cluster.write(0, "kept");
    // The second of them has founded the sharded cluster.
    for at in [1, 0] {
        cluster.lose_disk(at);
        product.replace(&mut cluster, at);
        assert_counts(&mut cluster, at, "kept");
    }
}

pub fn new_addresses(product: Product) {
    let mut cluster = Cluster::of_three(product);
    cluster.write(0, "kept");
    cluster.stop(1);
    cluster.members[1].host = "127.0.1.1".to_owned();
    cluster.start(1);
    assert_counts(&mut cluster, 1, "kept");

    cluster.all().for_each(|at| cluster.kill(at));
    cluster.all().for_each(|at| cluster.members[at].host = format!("127.0.2.{}", at + 1));
    cluster.all().for_each(|at| cluster.start(at));
    cluster.all().for_each(|at| assert_counts(&mut cluster, at, "kept"));
}

pub fn tls(product: Product) {
    let mut cluster = Cluster::of_three(product);
    let mut holders: Vec<_> = cluster.members.iter().map(|it| (it.host.clone(), it.machine.clone())).collect();
    holders.push(("client".to_owned(), cluster.place.path().to_owned()));
    let trust = |pem: &str| holders.iter().for_each(|(_, dir)| replace(&dir.join("ca.crt"), pem));
    let issue = |authority: &Authority| holders.iter().for_each(|(host, dir)| authority.issue(host, dir));
    let (first, second) = (Authority::new("first"), Authority::new("second"));
    trust(&first.pem);
    issue(&first);
    for tls in [Tls::Optional, Tls::Required] {
        roll(&mut cluster, |cluster, at| {
            cluster.members[at].tls = tls;
            product.announce_tls(cluster, at);
        });
        cluster.has_tls_clients = true;
    }
    for member in &cluster.members {
        let address = member.peer_address();
        let asked = super::cluster::within(NO_WAIT, kontiki_transport::ask(&address, None, NO_WAIT));
        assert!(asked.is_err(), "{address} answers without TLS");
    }

    // Only the member that restarts reads its files at a start. The others must notice by themselves.
    trust(&format!("{}{}", first.pem, second.pem));
    issue(&second);
    trust(&second.pem);
    cluster.write(0, "kept");
    cluster.restart(2);
    assert_counts(&mut cluster, 2, "kept");
}

pub fn lost_majority(product: Product) {
    let mut cluster = Cluster::of_three(product);
    cluster.write(0, "kept");
    // Only now is it certain that the first member has these writes.
    cluster.lose_disk(1);
    cluster.until_serves(0);
    cluster.lose_disk(2);
    cluster.stop(0);
    let warning = product.recover(&mut cluster);
    assert!(warning.contains("lost"), "{warning}");
    cluster.until_serves(0);
    cluster.assert_has(0, "kept");
    for at in [1, 2] {
        product.add(&mut cluster, at);
        cluster.until_serves(at);
    }
    // With only two of its three members, a recovered cluster is still degraded.
    cluster.until_whole();
    assert_counts(&mut cluster, 2, "kept");
}

pub fn slow_disks(product: Product) {
    let mut cluster = Cluster::of_three(product);
    let leader = cluster.leader();
    cluster.trouble("throttled", true);
    // Each write takes several seconds, so the quick run tries only the leader and one follower.
    for at in (leader..).map(|at| at % 3).take(effort::size(2, 3)) {
        let key = format!("{}-slow", PREFIXES[at]);
        // A transaction takes up to three requests, each of which waits for the disks.
        cluster.client(at).put(&key, &key, CALL_TIMEOUT * 3).unwrap();
        assert_eq!(cluster.client((at + 1) % 3).get(&key).unwrap(), Some(key));
    }
    assert_eq!(cluster.leader(), leader, "no other member can do better");
    // An election needs two syncs in a row, which take longer than its timeout.
    cluster.kill(leader);
    let survivor = (leader + 1) % 3;
    for prefix in &PREFIXES[..effort::size(1, 3)] {
        eventually(|| cluster.client(survivor).put(&format!("{prefix}-probe"), "", CALL_TIMEOUT));
    }
}

/// Text that cannot be compressed much.
fn noise(bytes: usize, seed: u64) -> String {
    let mut random = kontiki_world::Random::new(seed);
    (0..bytes).map(|_| char::from(b'0' + random.below(64) as u8)).collect()
}

/// Writes a large value to the first group.
fn put_large(cluster: &Cluster, number: u64) -> Result<(), String> {
    cluster.client(0).put(&format!("a-large-{number}"), &noise(200_000, number), CALL_TIMEOUT)
}

pub fn full_disks(product: Product) {
    let mut cluster = Cluster::of_three(product);
    cluster.write(0, "kept");
    cluster.trouble("full-disk", true);
    let refusal = (0..500).find_map(|number| put_large(&cluster, number).err()).expect("a write is refused");
    assert!(refusal.contains("full") || refusal.contains("space"), "{refusal}");
    for at in cluster.all() {
        cluster.assert_has(at, "kept");
        cluster.assert_runs(at);
    }
    cluster.trouble("full-disk", false);
    eventually(|| put_large(&cluster, 0));
    assert_counts(&mut cluster, 0, "kept");
}

fn files_below(dir: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    paths.flat_map(|path| if path.is_dir() { files_below(&path) } else { vec![path] }).collect()
}

pub fn damage(product: Product) {
    const VALUES: u64 = 40;
    let mut cluster = Cluster::of_three(product);
    (0..VALUES).for_each(|number| put_large(&cluster, number).unwrap());
    let data = cluster.members[0].machine.join("data");
    let length = |path: &PathBuf| path.metadata().map_or(0, |file| file.len());
    let large = || files_below(&data).into_iter().filter(|path| product.is_state(path) && length(path) > 64 << 10);
    until("a checkpoint", || large().next().is_some());
    cluster.stop(0);
    for path in large() {
        let file = std::fs::File::options().write(true).open(&path).unwrap();
        (length(&path) / 4..length(&path) / 2).step_by(4096).for_each(|at| file.write_all_at(b"damage", at).unwrap());
    }
    cluster.start(0);
    let assert_whole = |cluster: &Cluster| {
        for number in 0..VALUES {
            let value = eventually(|| cluster.client(0).get(&format!("a-large-{number}")));
            assert!(value == Some(noise(200_000, number)), "value {number} has changed");
        }
    };
    assert_whole(&cluster);
    let log = || std::fs::read_to_string(cluster.members[0].path("output")).unwrap();
    until("a report of the damage", || log().contains("corrupt"));
    cluster.until_whole();
    cluster.kill(1);
    cluster.until_serves(0);
    assert_whole(&cluster);
}

/// How long a client waits for one member during a partition before it tries the next.
const FIRST_TIMEOUT: Duration = Duration::from_millis(700);

/// On a busy machine every write may take longer than the first timeout, so only the release checks keep it constant.
fn next_timeout(last: Duration) -> Duration {
    effort::size(last.mul_f64(1.3).min(CALL_TIMEOUT), last)
}

/// Blocks the connections from the first to the second member of each pair. Clients that try the members of `majority` in turn
/// must write to all groups in time.
#[track_caller]
fn assert_survives(cluster: &Cluster, name: &str, blocked: &[(usize, usize)], majority: &[usize]) {
    blocked.iter().for_each(|(from, to)| cluster.links.block(*from, *to, true));
    let began = Instant::now();
    let writer = |prefix: &str| {
        let (key, mut clients) =
            (format!("{prefix}-{name}"), Vec::from_iter(majority.iter().map(|at| cluster.client(*at))));
        let mut turns = (0..clients.len()).cycle();
        // A lock of an attempt that was given up must not delay the next one.
        let mut keys = (0..).map(move |attempt| format!("{key}-{attempt}"));
        let mut timeouts = std::iter::successors(Some(FIRST_TIMEOUT), |last| Some(next_timeout(*last)));
        let mut attempt =
            move || clients[turns.next().unwrap()].put(&keys.next().unwrap(), "", timeouts.next().unwrap());
        spawn(move || {
            eventually(&mut attempt);
            began.elapsed()
        })
    };
    let outage = PREFIXES.map(writer).map(|writer| writer.join().unwrap()).into_iter().max().unwrap();
    assert!(outage < effort::time_limit(OUTAGE_MAX), "{name}: the outage has lasted {outage:?}");
    // Whatever notices the partition later must not begin another one.
    sleep(effort::size(Duration::from_secs(2), OUTAGE_MAX));
    let again = Instant::now();
    PREFIXES.map(writer).into_iter().for_each(|writer| _ = writer.join().unwrap());
    assert!(
        again.elapsed() < effort::time_limit(OUTAGE_MAX),
        "{name}: a later outage has lasted {:?}",
        again.elapsed()
    );
    blocked.iter().for_each(|(from, to)| cluster.links.block(*from, *to, false));
    cluster.until_whole();
}

pub fn partitions(product: Product) {
    let cluster = Cluster::with_links(product, 3);
    // The leader is 0 here.
    let partitions: [(&str, &[_], &[_]); 4] = [
        ("isolated", &[(0, 1), (0, 2), (1, 0), (2, 0)], &[1, 2]),
        ("mute", &[(0, 1), (0, 2)], &[1, 2]),
        ("deaf", &[(1, 0), (2, 0)], &[1, 2]),
        ("one-link", &[(0, 1), (1, 0)], &[1, 2]),
    ];
    for (name, blocked, majority) in partitions {
        let leader = cluster.leader();
        let real = |at: &usize| (at + leader) % 3;
        let blocked: Vec<_> = blocked.iter().map(|(from, to)| (real(from), real(to))).collect();
        assert_survives(&cluster, name, &blocked, &majority.iter().map(real).collect::<Vec<_>>());
    }
}

/// Five members, each of which reaches only its two neighbours.
pub fn ring(product: Product) {
    let cluster = Cluster::with_links(product, 5);
    let blocked: Vec<_> = (0..5).flat_map(|at| [(at, (at + 2) % 5), (at, (at + 3) % 5)]).collect();
    assert_survives(&cluster, "ring", &blocked, &[0, 1, 2, 3, 4]);
}

pub fn greedy_client(product: Product) {
    let mut cluster = Cluster::of_three(product);
    eventually(|| cluster.client(0).put("a-wanted", &noise(60_000, 0), CALL_TIMEOUT));
    let _hoards: Vec<_> = cluster.all().map(|at| product.hoard(&cluster, at, "a-wanted")).collect();
    let (mut peaks, mut calm) = (Vec::new(), 0);
    while calm < 4 {
        sleep(Duration::from_millis(500));
        let now: Vec<u64> = cluster.all().map(|at| cluster.peak_mib(at)).collect();
        assert!(now.iter().all(|peak| *peak < product.memory_mib()), "the members have had {now:?} MiB");
        (calm, peaks) = (if now == peaks { calm + 1 } else { 0 }, now);
    }
    for at in cluster.all() {
        let write_and_read = || put_large(&cluster, 1).and_then(|()| cluster.client(at).get("a-large-1"));
        // On a busy machine, a member can need minutes for the requests of the greedy clients, above all within a tenant's share
        // of the processor. The release checks allow no retry.
        let deadline = Instant::now() + effort::size(5 * PATIENCE, Duration::ZERO);
        let mut value = write_and_read();
        while value.is_err() && Instant::now() < deadline {
            sleep(WRITE_PAUSE);
            value = write_and_read();
        }
        assert!(value.unwrap_or_else(|error| panic!("m{at}: {error}")) == Some(noise(200_000, 1)));
        cluster.assert_runs(at);
    }
}

//! Tests of a first start in a directory that is not empty, and of its flags if there is already data.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::ports::fresh_listener;
use crate::support::{Cluster, TIMEOUT, options, put, read};
use kontiki_store::{Given, InitialMember, MembershipOptions, Options, StartError, StopReason, Store};
use tokio::time::{Instant, sleep, timeout};

fn member(name: &str, url: &str) -> InitialMember {
    InitialMember { name: name.to_owned(), peer_urls: vec![url.to_owned()] }
}

fn url(listener: &TcpListener) -> String {
    format!("http://{}", listener.local_addr().unwrap())
}

/// Options for a new cluster with one member called `m0`, below this directory.
fn alone(dir: &Path) -> Options {
    let listener = fresh_listener();
    let own = member("m0", &url(&listener));
    options(dir, &[own], 0, listener)
}

/// Opens the port of a member that has just stopped.
async fn reopened(url: &str) -> TcpListener {
    let address = url.trim_start_matches("http://");
    let mut opened = TcpListener::bind(address);
    let end = Instant::now() + TIMEOUT;
    while opened.is_err() {
        assert!(Instant::now() < end, "{address} stays in use");
        sleep(Duration::from_millis(20)).await;
        opened = TcpListener::bind(address);
    }
    opened.unwrap()
}

/// Creates a file and its directories.
fn make(path: &Path) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, "x").unwrap();
}

/// All files and directories below a directory.
fn all(dir: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(all(&path));
        }
        found.push(path);
    }
    found.sort();
    found
}

/// Starts a member that must refuse to start, and returns its message. Nothing on the disk may have changed.
async fn refusal(dir: &Path, options: Options) -> String {
    let before = all(dir);
    let error = match Store::start(options).await {
        Ok(_) => panic!("it started"),
        Err(error) => error.to_string(),
    };
    assert_eq!(all(dir), before, "{error}");
    error
}

async fn until(what: &str, is_so: impl AsyncFn() -> bool) {
    let end = Instant::now() + TIMEOUT;
    while !is_so().await {
        assert!(Instant::now() < end, "waited in vain: {what}");
        sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_store_begins_where_another_program_left_its_data() {
    let log = "member/wal/0000000000000000-0000000000000000.wal";
    for (files, expected) in [
        (&["member/snap/db", log][..], "kontiki import --data-dir"),
        (&["member/snap/db"], "contains etcd data"),
        (&[log], "contains etcd data"),
        (&["member/snap/0000000000000002-0000000000000005.snap"], "contains etcd data"),
        (&["member/wal.tmp/0.tmp"], "contains etcd data"),
        (&["member/data.mdb"], "unrecognized files"),
        (&["member/raft/log/1"], "unrecognized files"),
        (&["member/state/state.redb"], "is missing"),
        (&["member/started"], "is missing"),
        (&["member/wal/00000000000000000001.log"], "is missing"),
        (&["snap/db", "wal/0000000000000000-0000000000000000.wal"], "Use its parent directory instead"),
    ] {
        for new_cluster in [true, false] {
            let dir = tempfile::tempdir().unwrap();
            let options = Options { new_cluster, ..alone(dir.path()) };
            files.iter().for_each(|file| make(&options.data_dir.join(file)));
            let error = refusal(dir.path(), options).await;
            assert!(error.contains(expected) && error.contains(files[0]), "{files:?}: {error}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_log_directory_of_somebody_else_is_refused() {
    for (file, expected) in [
        ("0000000000000000-0000000000000000.wal", "contains etcd data"),
        ("00000000000000000001.log", "already contains a member's write-ahead log"),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let wal_dir = dir.path().join("wal");
        make(&wal_dir.join(file));
        let error = refusal(dir.path(), Options { wal_dir: Some(wal_dir), ..alone(dir.path()) }).await;
        assert!(error.contains(expected) && error.contains(file), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_directory_with_nothing_but_harmless_things_is_new() {
    let dir = tempfile::tempdir().unwrap();
    let wal_dir = dir.path().join("logs");
    let options = Options { wal_dir: Some(wal_dir.clone()), ..alone(dir.path()) };
    let data_dir = options.data_dir.clone();
    for empty in ["lost+found", "member/lost+found", "member/snap", "member/wal"] {
        fs::create_dir_all(data_dir.join(empty)).unwrap();
    }
    for file in ["fixtures/client/cert.pem", ".keep", "member/.keep", "member/LOCK", "member/identity.new", "notes.txt"]
    {
        make(&data_dir.join(file));
    }
    make(&wal_dir.join("notes.txt"));
    let store = Store::start(options).await.unwrap();
    store.propose(put("a", "1")).await.unwrap();
    assert!(data_dir.join("member/snap").is_dir());
    store.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_has_the_directory_that_scripts_look_for_and_lives_with_files_of_etcd_in_it() {
    let mut cluster = Cluster::of(1).await;
    cluster.store(0).propose(put("a", "1")).await.unwrap();
    cluster.stop(0).await;
    let member = cluster.dir.path().join("m0/member");
    assert!(member.join("snap").is_dir());
    let has_wal =
        |entry: std::io::Result<fs::DirEntry>| entry.unwrap().path().extension().is_some_and(|end| end == "wal");
    assert!(fs::read_dir(member.join("wal")).unwrap().any(has_wal), "without one, etcd would remove the log");
    make(&member.join("snap/db")); // etcd was started here by mistake
    cluster.restart(0).await;
    assert_eq!(read(cluster.store(0), "a").await.as_deref(), Some("1"));
    cluster.stop(0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn flags_of_a_first_start_do_not_count_once_there_is_data() {
    let mut cluster = Cluster::of(1).await;
    cluster.store(0).propose(put("a", "1")).await.unwrap();
    let own = cluster.members[0].peer_urls[0].clone();
    cluster.stop(0).await;
    let given = Given { name: true, initial_cluster: true, initial_cluster_token: true };
    let renamed = |new_cluster| {
        let all = [member("cp1", &own), member("cp2", "http://127.0.0.1:1"), member("cp3", "http://127.0.0.1:2")];
        let options = options(cluster.dir.path(), &all, 0, fresh_listener());
        Options {
            data_dir: cluster.dir.path().join("m0"),
            initial_cluster_token: "another".into(),
            advertise_peer_urls: vec!["http://127.0.0.1:3".into()],
            given,
            new_cluster,
            ..options
        }
    };
    for new_cluster in [true, false] {
        let store = Store::start(renamed(new_cluster)).await.unwrap();
        assert_eq!(read(&store, "a").await.as_deref(), Some("1"));
        until("the cluster knows the new name", async || store.members()[0].name == "cp1").await;
        assert_eq!((store.members().len(), store.name()), (1, "cp1"));
        assert_eq!(store.members()[0].peer_urls, std::slice::from_ref(&own), "which only `member update` changes");
        store.stop().await;
    }
    let bare = Options { given: Given::default(), name: "default".into(), ..renamed(true) };
    let store = Store::start(bare).await.unwrap();
    assert_eq!(store.name(), "cp1", "the last name that was given");
    store.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_data_of_another_member_of_the_cluster_is_refused() {
    let mut cluster = Cluster::of(3).await;
    cluster.leader().await;
    cluster.store(0).propose(put("a", "1")).await.unwrap();
    until("all say their names", async || cluster.store(1).members().iter().all(|member| !member.name.is_empty()))
        .await;
    for at in [1, 2] {
        cluster.stop(at).await;
    }
    let dir_of_m1 = cluster.dir.path().join("m1");
    let mistaken =
        Options { data_dir: dir_of_m1.clone(), ..options(cluster.dir.path(), &cluster.members, 2, fresh_listener()) };
    let error = Store::start(mistaken).await.unwrap_err();
    assert!(matches!(error, StartError::Foreign { .. }), "{error}");
    let text = error.to_string();
    assert!(text.contains("member \"m1\"") && text.contains("\"m2\", which is another member"), "{text}");
    assert!(text.contains("correct --data-dir"), "{text}");
    // A member gets the name of another one, but runs at its own address. That is strange, but the directory is not
    // mistaken.
    let own = &cluster.members[1].peer_urls;
    let at_home = Options {
        data_dir: dir_of_m1,
        advertise_peer_urls: own.clone(),
        ..options(cluster.dir.path(), &cluster.members, 2, reopened(&own[0]).await)
    };
    let store = Store::start(at_home).await.unwrap();
    assert_eq!(read(&store, "a").await.as_deref(), Some("1"));
    store.stop().await;
    cluster.stop(0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_with_a_new_name_and_address_is_reached_by_the_others() {
    let mut cluster = Cluster::of(3).await;
    cluster.leader().await;
    cluster.store(0).propose(put("a", "1")).await.unwrap();
    cluster.stop(1).await;
    let listener = fresh_listener();
    let moved = Options {
        name: "other".into(),
        advertise_peer_urls: vec![url(&listener)],
        ..options(cluster.dir.path(), &cluster.members, 1, listener)
    };
    cluster.stores[1] = Some(Store::start(moved).await.unwrap());
    let all_know = async || cluster.store(2).members().iter().any(|member| member.name == "other");
    until("the new name is known", all_know).await;
    // Without the other member, nothing can be committed if the moved one is not reached.
    cluster.stop(0).await;
    until("it is reached", async || cluster.store(2).propose(put("a", "2")).await.is_ok()).await;
    for at in [1, 2] {
        cluster.stop(at).await;
    }
}

/// Adds a member to a cluster of one. `registered` is the form in which the cluster knows its URL.
async fn added(cluster: &Cluster, listener: &TcpListener, registered: &str) -> Vec<InitialMember> {
    let port = listener.local_addr().unwrap().port();
    let urls = vec![registered.replace("PORT", &port.to_string())];
    until("the first member says its name", async || !cluster.store(0).members()[0].name.is_empty()).await;
    cluster.store(0).member_add(urls, false).await.unwrap();
    vec![cluster.members[0].clone(), member("m1", &url(listener))]
}

fn lax(options: Options) -> Options {
    Options { membership: MembershipOptions { strict: false, ..MembershipOptions::default() }, ..options }
}

async fn votes(store: &Store) {
    until("it has joined", async || store.propose(put("b", "2")).await.is_ok() && store.members().len() == 2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_was_added_by_name_starts_by_address_and_the_other_way_round() {
    for (registered, started) in
        [("http://LocalHost:PORT", "http://127.0.0.1:PORT"), ("http://127.0.0.1:PORT", "http://LOCALHOST:PORT/")]
    {
        let mut cluster = Cluster::of(1).await;
        let listener = fresh_listener();
        let mut list = added(&cluster, &listener, registered).await;
        let port = listener.local_addr().unwrap().port().to_string();
        list[1].peer_urls = vec![started.replace("PORT", &port)];
        let options = Options { new_cluster: false, ..lax(options(cluster.dir.path(), &list, 1, listener)) };
        let store = Store::start(options).await.unwrap();
        votes(&store).await;
        store.stop().await;
        cluster.stop(0).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_added_member_that_was_started_as_new_can_be_corrected() {
    let mut cluster = Cluster::of(1).await;
    let first = fresh_listener();
    let address = url(&first);
    let list = added(&cluster, &first, "http://127.0.0.1:PORT").await;
    let store = Store::start(lax(options(cluster.dir.path(), &list, 1, first))).await.unwrap();
    let mut failed = store.failed();
    let reason = timeout(TIMEOUT, failed.wait_for(Option::is_some)).await.unwrap().unwrap().clone().unwrap();
    assert!(matches!(reason, StopReason::Disagreement { .. }), "{reason}");
    assert!(reason.to_string().contains("--initial-cluster-state=existing"), "{reason}");
    store.stop().await;
    drop((failed, store));
    let options = options(cluster.dir.path(), &list, 1, reopened(&address).await);
    let store = Store::start(Options { new_cluster: false, ..lax(options) }).await.unwrap();
    votes(&store).await;
    store.stop().await;
    cluster.stop(0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_first_member_that_starts_late_may_call_the_cluster_existing() {
    let dir = tempfile::tempdir().unwrap();
    let listeners: Vec<TcpListener> = (0..3).map(|_| fresh_listener()).collect();
    let list: Vec<InitialMember> =
        listeners.iter().enumerate().map(|(at, listener)| member(&format!("m{at}"), &url(listener))).collect();
    let mut stores = Vec::new();
    for (at, listener) in listeners.into_iter().enumerate() {
        if at == 2 {
            until("the two others have a leader", async || read_now(&stores).await).await;
        }
        let options = Options { new_cluster: at != 2, ..options(dir.path(), &list, at, listener) };
        stores.push(Store::start(options).await.unwrap());
    }
    until("it answers", async || stores[2].propose(put("a", "1")).await.is_ok()).await;
    assert_eq!(stores[2].members().len(), 3);
    for store in &stores {
        store.stop().await;
    }
}

async fn read_now(stores: &[Store]) -> bool {
    stores[0].read_barrier().await.is_ok()
}

/// Answers like etcd's peer port, and leaves connections open.
fn etcd(listener: TcpListener) {
    let mut open = Vec::new();
    for stream in listener.incoming() {
        let (mut stream, mut request) = (stream.unwrap(), [0; 1024]);
        let length = stream.read(&mut request).unwrap();
        let answer = match request[..length].starts_with(b"GET /version ") {
            true => "HTTP/1.1 200 OK\r\nContent-Length: 44\r\n\r\n{\"etcdserver\":\"3.5.1\",\"etcdcluster\":\"3.5.0\"}",
            false => "HTTP/1.1 400 Bad Request\r\nConnection: close\r\n\r\n400 Bad Request",
        };
        let _ = stream.write_all(answer.as_bytes()); // whoever has gone needs no answer
        open.push(stream);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_cluster_is_formed_beside_a_running_etcd() {
    let dir = tempfile::tempdir().unwrap();
    let (own, other) = (fresh_listener(), fresh_listener());
    let address = url(&own);
    let list = [member("m0", &address), member("m1", &url(&other))];
    std::thread::spawn(move || etcd(other)); // ends with the process
    let store = Store::start(options(dir.path(), &list, 0, own)).await.unwrap();
    let mut failed = store.failed();
    let reason =
        timeout(TIMEOUT, failed.wait_for(Option::is_some)).await.unwrap().unwrap().clone().unwrap().to_string();
    assert!(reason.contains(&format!("{}: etcd is running at that address", list[1].peer_urls[0])), "{reason}");
    assert!(reason.contains("kontiki import") && !reason.contains("rejected"), "{reason}");
    store.stop().await;
    drop((failed, store));
    let joins = Options { new_cluster: false, ..options(&dir.path().join("new"), &list, 0, reopened(&address).await) };
    let refused = Store::start(joins).await.unwrap_err().to_string();
    assert!(refused.contains("cannot join") && refused.contains("etcd is running at that address"), "{refused}");
    assert!(refused.contains("kontiki import"), "{refused}");
}

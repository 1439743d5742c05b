//! Runs `kontiki bench` against real members, and checks that its counts are right.

use std::process::{ExitStatus, Stdio};
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::Value;

use crate::effort;
use crate::support::{Cluster, PATIENCE, Process, kontiki, run};

/// Runs `kontiki bench` against all members of a cluster.
fn bench(cluster: &Cluster, line: &str) -> (ExitStatus, String, String) {
    let directory = tempfile::tempdir().unwrap();
    let endpoints = format!("--endpoints={}", cluster.endpoints().join(","));
    let words: Vec<&str> = ["bench", &endpoints].into_iter().chain(line.split(' ')).collect();
    run(directory.path(), &words)
}

/// The report of a run that must succeed.
fn report(cluster: &Cluster, line: &str) -> Value {
    let (status, out, err) = bench(cluster, &format!("{line} -w json --command-timeout 30s"));
    assert!(status.success(), "{line}: {err}");
    serde_json::from_str(&out).unwrap_or_else(|error| panic!("{line}: {error}: {out}"))
}

/// An integer from a report.
fn number(report: &Value, path: &str) -> i64 {
    report.pointer(path).and_then(Value::as_i64).unwrap_or_else(|| panic!("{path} of {report}"))
}

/// The newest revision that a member knows.
async fn revision(cluster: &Cluster) -> i64 {
    let request = kontiki_api::rpc::RangeRequest { key: "any".into(), ..Default::default() };
    let answer = cluster.kv(0).range(request).await.unwrap().into_inner();
    answer.header.unwrap().revision
}

/// Number of the runs' keys that exist.
async fn keys(cluster: &Cluster) -> i64 {
    let (key, range_end) = ("bench/".into(), "bench0".into());
    let request = kontiki_api::rpc::RangeRequest { key, range_end, count_only: true, ..Default::default() };
    cluster.kv(0).range(request).await.unwrap().into_inner().count
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_counted_is_what_the_members_did() {
    let cluster = Cluster::start(3, &[]).await;
    cluster.wait_leader().await;
    let before = revision(&cluster).await;
    let puts = report(&cluster, "put --clients 8 --keys 50 --seconds 2 --warmup 0.2");
    let done = number(&puts, "/result/operations") + number(&puts, "/result/warmup_operations");
    let moved = revision(&cluster).await - before;
    assert_eq!(number(&puts, "/result/errors") + number(&puts, "/result/warmup_errors"), 0, "{puts}");
    assert_eq!(moved, done, "each put is a revision of its own");
    assert_eq!(number(&puts, "/result/revision_after") - number(&puts, "/result/revision_before"), done);
    assert!(number(&puts, "/result/operations") > 0);
    assert_eq!((number(&puts, "/members/voters"), puts["servers"].as_array().unwrap().len()), (3, 3));
    let leaders = puts["servers"].as_array().unwrap().iter().filter(|server| server["leads"] == true).count();
    assert_eq!(leaders, 1, "{puts}");

    // Each operation makes three calls, of which one puts and one deletes a key. All operations of the open loop must
    // have been sent.
    let leases = report(&cluster, "lease --rate 100 --total 40 --arrivals poisson --clients 4 --keys 1000000");
    assert_eq!((number(&leases, "/result/operations"), number(&leases, "/result/open_loop/due")), (40, 40));
    assert_eq!(number(&leases, "/result/open_loop/not_sent"), 0);
    assert_eq!(number(&leases, "/result/revision_after") - number(&leases, "/result/revision_before"), 80);

    let watched = report(&cluster, "watch --total 50 --clients 2 --watchers 5 --target-leader --keys 50");
    assert_eq!(number(&watched, "/result/events/expected"), 250);
    assert_eq!(number(&watched, "/result/events/received"), 250, "{watched}");
}

#[tokio::test(flavor = "multi_thread")]
async fn every_operation_succeeds_and_leaves_nothing_where_that_is_asked() {
    let cluster = Cluster::start(1, &[]).await;
    for operation in ["get", "sget", "range", "list", "cas", "mixed", "put", "lease", "watch"] {
        let line = format!("{operation} --total 30 --clients 3 --keys 250 --watchers 2 --sequential --cleanup");
        let report = report(&cluster, &line);
        assert_eq!(number(&report, "/result/operations"), 30, "{report}");
        assert_eq!((number(&report, "/result/errors"), number(&report, "/result/keys_before")), (0, 0), "{report}");
        assert_eq!(keys(&cluster).await, 0, "{operation}");
        let deleted = number(&report, "/result/keys_deleted");
        let expected = match operation {
            "put" | "watch" => 30,
            "lease" => 0,
            _ => 250, // operations that read write their keys first
        };
        assert_eq!(deleted, expected, "{operation}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_find_values_of_the_length_that_was_asked_for() {
    let cluster = Cluster::start(1, &[]).await;
    for (value_size, written) in [(100, 30), (5_000, 30), (5_000, 0)] {
        let before = revision(&cluster).await;
        let line = format!("list --limit 7 --total 10 --clients 2 --keys 30 --value-size {value_size}");
        let report = report(&cluster, &line);
        assert_eq!((number(&report, "/result/operations"), number(&report, "/result/errors")), (10, 0), "{report}");
        let (key, range_end) = ("bench/".into(), "bench0".into());
        let all = kontiki_api::rpc::RangeRequest { key, range_end, ..Default::default() };
        let found = cluster.kv(0).range(all).await.unwrap().into_inner().kvs;
        assert!(found.len() == 30 && found.iter().all(|pair| pair.value.len() == value_size), "{value_size} bytes");
        let moved = found.iter().filter(|pair| pair.mod_revision > before).count();
        assert_eq!(moved, written, "{value_size} bytes");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_that_is_interrupted_tells_what_there_is_and_cleans_up() {
    let cluster = Cluster::start(1, &[]).await;
    let directory = tempfile::tempdir().unwrap();
    let out = directory.path().join("out");
    let endpoint = format!("--endpoints={}", cluster.client_url(0));
    let mut command = kontiki();
    command.args(["bench", "put", &endpoint, "--seconds=600", "--warmup=0", "--clients=2", "--cleanup", "-w=json"]);
    let mut process = Process::start(command.stdin(Stdio::null()).stdout(std::fs::File::create(&out).unwrap()));
    let deadline = Instant::now() + PATIENCE;
    while keys(&cluster).await < 20 {
        assert!(Instant::now() < deadline && process.exited().is_none(), "the load does not begin");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assert!(process.end(Signal::INT).success());
    let report: Value = serde_json::from_str(&std::fs::read_to_string(&out).unwrap()).unwrap();
    assert_eq!(report["interrupted"], true);
    assert!(number(&report, "/result/operations") >= 20);
    assert_eq!(keys(&cluster).await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn what_cannot_be_run_is_refused_before_anything_is_written() {
    let cluster = Cluster::start(1, &[]).await;
    let directory = tempfile::tempdir().unwrap();
    let gone = directory.path().join("gone");
    let disk = format!("put --disk {}", gone.display());
    let hgrm = format!("put --hgrm {}", gone.join("file").display());
    let before = revision(&cluster).await;
    let is_linux = kontiki_world::platform::current().is_linux();
    let unknown_process = if is_linux { "process 4294967295 does not exist" } else { "only on Linux" };
    for (line, code, text) in [
        ("put --clients 0", 128, "--clients is 0"),
        ("put -w table", 128, "simple or json"),
        ("put --pids 4294967295", 128, unknown_process),
        ("put --endpoints http://127.0.0.1:1 --dial-timeout 1s", 2, "cannot use http://127.0.0.1:1"),
        (&disk, 128, "specify a writable directory"),
        (&hgrm, 128, "specify a writable file"),
    ] {
        let words: Vec<&str> = ["bench"].into_iter().chain(line.split(' ')).collect();
        let own = line.contains("--endpoints");
        let (status, out, err) = if own { run(directory.path(), &words) } else { bench(&cluster, line) };
        assert_eq!((status.code(), out.as_str()), (Some(code), ""), "{line}: {err}");
        assert!(err.contains(text), "{line}: {err}");
    }
    assert_eq!(revision(&cluster).await, before);
}

/// With more than a thousand groups, each member begins the elections of its share.
#[test]
fn many_groups_find_leaders_and_rest() {
    let directory = tempfile::tempdir().unwrap();
    let groups = effort::size(300, 1_200);
    let line = format!("bench groups --groups {groups} --idle 1s --seconds 1 --clients 8 -w json");
    let (status, out, err) = run(directory.path(), &line.split(' ').collect::<Vec<_>>());
    assert!(status.success(), "{err}");
    let report: Value = serde_json::from_str(&out).unwrap();
    let led: Vec<i64> = (0..3).map(|member| number(&report, &format!("/led/{member}"))).collect();
    assert_eq!(led.iter().sum::<i64>(), groups, "{report}");
    let messages = report["idle"]["messages_per_second"].as_f64().unwrap();
    // On a busy machine a member can miss its heartbeats. The groups that it leads then wake up and elect another member.
    if effort::is_thorough() {
        assert!(led.iter().all(|led| *led > groups / 6), "leaders are spread: {report}");
        assert!(messages < 100.0, "idle groups send nothing: {report}");
    }
    assert!(number(&report, "/writes/operations") > 0 && report["first_writes"]["all"].is_f64(), "{report}");

    let (status, _, err) = run(directory.path(), &["bench", "groups", "--groups", "0"]);
    assert!(!status.success() && err.contains("--groups and --clients must be at least 1"), "{err}");
}

/// A member fails that leads its share of the groups, and returns.
#[test]
fn groups_survive_a_member_that_fails() {
    let directory = tempfile::tempdir().unwrap();
    let line = "bench groups --groups 30 --idle 200ms --seconds 0.5 --active 1,10 --transfers --fault kill,disk --away 400ms -w json";
    let (status, out, err) = run(directory.path(), &line.split(' ').collect::<Vec<_>>());
    assert!(status.success(), "{err}");
    let report: Value = serde_json::from_str(&out).unwrap();
    for (place, groups) in [1, 10, 30].into_iter().enumerate() {
        let active = &report["active"][place];
        assert!(active["groups"] == groups && number(active, "/operations") > 0, "{report}");
    }
    assert!(number(&report, "/transfers/transfers") > 0, "{report}");
    for (place, fault) in ["kill", "disk"].into_iter().enumerate() {
        let outage = &report["outages"][place];
        assert!(outage["fault"] == fault && number(outage, "/led") >= 10, "{report}");
        assert!(outage["away"]["seconds"].as_f64().unwrap() >= 0.4, "{report}");
        for times in ["undisturbed", "writable", "back"] {
            assert!(outage[times]["all"].is_f64(), "{fault}, {times}: {report}");
        }
    }

    let (status, _, err) = run(directory.path(), &["bench", "groups", "--groups", "5", "--active", "6"]);
    assert!(!status.success() && err.contains("--active must be between 1 and the number of groups (5)"), "{err}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_kubernetes_load_writes_what_it_reports_and_spares_the_history_of_others() {
    let cluster = Cluster::start(1, &[]).await;
    let before = revision(&cluster).await;
    let ran = report(&cluster, "kubernetes --nodes 30 --seconds 4 --compaction-interval 1s");
    let figure = |name: &str| {
        let figure = ran["figures"].as_array().unwrap().iter().find(|figure| figure["name"] == name);
        figure.unwrap_or_else(|| panic!("{name} of {ran}"))["value"].as_f64().unwrap() as i64
    };
    assert_eq!(["errors", "missing_events", "not_sent"].map(figure), [0; 3], "{ran}");
    // Twelve heartbeats, a status, and one pod with its five events.
    assert_eq!(figure("writes"), 12 + 1 + 12);
    assert_eq!(keys(&cluster).await, figure("objects") + 5 + 1);
    let compactions = revision(&cluster).await - before - 30 - figure("writes");
    assert!(figure("compactions") > 0 && (0..=1).contains(&(compactions - figure("compactions"))), "{ran}");

    report(&cluster, "kubernetes --nodes 1 --seconds 0.5 --cleanup");
    assert_eq!(keys(&cluster).await, 0);
    let other = kontiki_api::rpc::PutRequest { key: "other".into(), ..Default::default() };
    cluster.kv(0).put(other).await.unwrap();
    let (status, _, error) = bench(&cluster, "kubernetes --nodes 1 --seconds 1");
    assert!(!status.success() && error.contains(r#"outside --prefix, such as "other""#), "{error}");
}

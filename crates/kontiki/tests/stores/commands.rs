//! The commands that start stores: the demo and the benchmarks.

use std::net::TcpStream;
use std::path::Path;
use std::process::Stdio;

use serde_json::Value;

use crate::support::{Process, demo, run, try_out};

fn start_demo(place: &Path, arguments: &[&str]) -> Process {
    let usual = ["--sharded", "--no-tty", "--port=0", "--report-interval=50ms"];
    Process::start(demo(place).args(usual).args(arguments).stdin(Stdio::piped()))
}

fn quit(mut demo: Process) {
    demo.tell("quit");
    demo.read_until("stopped;");
    assert!(demo.ended().success());
}

#[test]
fn the_suggested_commands_work_and_nothing_is_left_behind() {
    let place = tempfile::tempdir().unwrap();
    let mut demo = start_demo(place.path(), &[]);
    let introduction = demo.read_until("Ctrl-C ends");
    assert_eq!(introduction.matches(" up ").count(), 3, "{introduction}");
    assert!(try_out(&introduction, " ranges ", place.path()).concat().contains("hello"));
    assert!(try_out(&introduction, " zones", place.path()).concat().contains("survives the loss of any one zone"));
    assert!(introduction.contains("Backups: "), "{introduction}");
    demo.tell("kill 2");
    demo.read_until("store2 was killed");
    assert!(try_out(&introduction, " get ", place.path()).concat().contains("hello"));
    quit(demo);
    let address = introduction.split_once("tikv://").unwrap().1.lines().next().unwrap();
    assert!(TcpStream::connect(address).is_err());
    assert_eq!(std::fs::read_dir(place.path()).unwrap().count(), 0);
}

#[test]
fn a_demo_continues_with_its_data() {
    let place = tempfile::tempdir().unwrap();
    let demo = start_demo(place.path(), &["--stores=1", "--data-dir=kept"]);
    try_out(&demo.read_until("Ctrl-C ends"), " put ", place.path());
    quit(demo);
    for (arguments, words) in [
        (&["demo", "--sharded", "--stores=3", "--data-dir=kept"][..], "use --stores 1"),
        (&["demo", "--range-bytes=1MiB"], "add --sharded"),
    ] {
        let (status, _, error) = run(place.path(), arguments);
        assert!(!status.success() && error.contains(words), "{error}");
    }
    let demo = start_demo(place.path(), &["--data-dir=kept"]);
    assert!(try_out(&demo.read_until("Ctrl-C ends"), " get ", place.path()).concat().contains("hello"));
    quit(demo);
}

fn bench(arguments: &[&str]) -> Value {
    let place = tempfile::tempdir().unwrap();
    let (status, report, error) = run(place.path(), &[&["bench", "--write-out=json"], arguments].concat());
    assert!(status.success(), "{error}");
    serde_json::from_str(&report).unwrap()
}

#[test]
fn a_short_run_with_faults_loses_nothing() {
    let report = bench(&["shard-faults", "--seconds=4"]);
    let count = |value: &Value| value.as_u64().unwrap();
    assert!(report["faults"].as_object().unwrap().values().map(count).sum::<u64>() > 0, "{report}");
    assert!(count(&report["changes"]["splits"]) > 0 && count(&report["writes"]["acknowledged"]) > 0, "{report}");
}

#[test]
fn a_running_cluster_is_measured() {
    let store = super::cluster::Store::ready(&[]);
    let endpoints = format!("--endpoints={}", store.address);
    let report =
        bench(&["shards", "--running", &endpoints, "--seconds=0.2", "--keys=1500", "--splits=20", "--clients=3"]);
    assert!(report["scan"]["rows_per_second"].as_f64().unwrap() > 0.0, "{report}");
    assert!(report["writer_with_splits"]["splits"].as_u64().unwrap() > 0, "{report}");
    assert_eq!((&report["splits"][0]["count"], &report["splits"][1]["at_once"]), (&20.into(), &1.into()));
}

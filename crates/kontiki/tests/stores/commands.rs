//! The commands that start stores: the demo and the benchmarks.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};

use serde_json::Value;

use crate::support::{PATIENCE, kontiki, run};

/// A sharded demo whose output is read line by line.
struct Demo {
    process: Child,
    lines: Receiver<String>,
}

impl Demo {
    fn start(place: &Path, arguments: &[&str]) -> Demo {
        let mut command = kontiki();
        command.args(["demo", "--sharded", "--no-tty", "--port=0", "--report-interval=50ms"]).args(arguments);
        // Cargo runs this test, but the demo should behave as if it was started without cargo.
        command.env_remove("CARGO_MANIFEST_DIR").env("TMPDIR", place).current_dir(place);
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let (output, (sender, lines)) = (BufReader::new(process.stdout.take().unwrap()), channel());
        std::thread::spawn(move || output.lines().map_while(Result::ok).try_for_each(|line| sender.send(line)));
        Demo { process, lines }
    }

    /// The next lines, up to one with these words.
    fn until(&self, words: &str) -> String {
        let mut text = String::new();
        while !text.contains(words) {
            text += &(self.lines.recv_timeout(PATIENCE).unwrap_or_else(|_| panic!("no {words:?} in {text}")) + "\n");
        }
        text
    }

    fn tell(&mut self, command: &str) {
        writeln!(self.process.stdin.as_mut().unwrap(), "{command}").unwrap();
    }

    fn quit(mut self) {
        self.tell("quit");
        self.until("stopped;");
        assert!(self.process.wait().unwrap().success());
    }
}

impl Drop for Demo {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Runs those of the suggested commands that have these words, and returns their output.
fn try_out(introduction: &str, words: &str, place: &Path) -> String {
    let outputs = introduction.lines().filter(|line| line.contains(words)).map(|command| {
        let output = Command::new("sh").args(["-c", command]).current_dir(place).output().unwrap();
        assert!(output.status.success(), "{command}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    });
    outputs.collect()
}

#[test]
fn the_suggested_commands_work_and_nothing_is_left_behind() {
    let place = tempfile::tempdir().unwrap();
    let mut demo = Demo::start(place.path(), &[]);
    let introduction = demo.until("Ctrl-C ends");
    assert_eq!(introduction.matches(" up ").count(), 3, "{introduction}");
    assert!(try_out(&introduction, " ranges ", place.path()).contains("hello"));
    demo.tell("kill 2");
    demo.until("store2 was killed");
    assert!(try_out(&introduction, " get ", place.path()).contains("hello"));
    demo.quit();
    let address = introduction.split_once("tikv://").unwrap().1.lines().next().unwrap();
    assert!(TcpStream::connect(address).is_err());
    assert_eq!(std::fs::read_dir(place.path()).unwrap().count(), 0);
}

#[test]
fn a_demo_continues_with_its_data() {
    let place = tempfile::tempdir().unwrap();
    let demo = Demo::start(place.path(), &["--stores=1", "--data-dir=kept"]);
    try_out(&demo.until("Ctrl-C ends"), " put ", place.path());
    demo.quit();
    for (arguments, words) in [
        (&["demo", "--sharded", "--stores=3", "--data-dir=kept"][..], "use --stores 1"),
        (&["demo", "--range-bytes=1MiB"], "add --sharded"),
    ] {
        let (status, _, error) = run(place.path(), arguments);
        assert!(!status.success() && error.contains(words), "{error}");
    }
    let demo = Demo::start(place.path(), &["--data-dir=kept"]);
    assert!(try_out(&demo.until("Ctrl-C ends"), " get ", place.path()).contains("hello"));
    demo.quit();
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

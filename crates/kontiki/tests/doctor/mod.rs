//! `kontiki doctor` finds planted problems, and none in a healthy cluster. The problems are real, except those in
//! `reported`, which a proxy writes into the responses of a real member.

mod bundle;
mod cluster;
mod load;
pub mod machine;
mod reported;

use std::process::Stdio;

use kontiki_api::rpc::PutRequest;
use serde_json::Value;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use crate::support::{Cluster, PATIENCE, kontiki};

/// Findings that a slow or busy machine can cause in any cluster.
const SLOWNESS: &str = "--ignore=slow-disk,slow-member,slow-network,leader-changes";

/// Runs the program. Returns its exit code, its output and its errors.
async fn program(arguments: &[&str]) -> (i32, String, String) {
    finished(kontiki().args(arguments)).await
}

async fn finished(command: &mut std::process::Command) -> (i32, String, String) {
    let mut command = tokio::process::Command::from(std::mem::replace(command, kontiki()));
    let output = timeout(PATIENCE, command.stdin(Stdio::null()).kill_on_drop(true).output()).await.unwrap().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (output.status.code().unwrap(), text(output.stdout), text(output.stderr))
}

/// Runs a command of `ctl` that must succeed.
async fn ctl(endpoints: &str, arguments: &[&str]) -> String {
    let (code, out, err) =
        program(&[&["ctl", endpoints, "--command-timeout=50s", "--dial-timeout=50s"], arguments].concat()).await;
    assert_eq!(code, 0, "{arguments:?}: {err}");
    out
}

fn endpoints(cluster: &Cluster) -> String {
    format!("--endpoints={}", cluster.endpoints().join(","))
}

/// A report in JSON.
#[derive(Debug)]
struct Report(Value);

impl Report {
    fn ids(&self) -> Vec<&str> {
        self.0["findings"].as_array().unwrap().iter().map(|finding| finding["id"].as_str().unwrap()).collect()
    }

    /// The finding of this kind whose description contains a text.
    fn find(&self, id: &str, text: &str) -> Option<&Value> {
        let mut findings = self.0["findings"].as_array().unwrap().iter();
        findings.find(|finding| finding["id"] == id && finding["what"].as_str().unwrap().contains(text))
    }

    fn commands(&self, id: &str) -> Vec<&str> {
        self.find(id, "").unwrap()["commands"].as_array().unwrap().iter().map(|line| line.as_str().unwrap()).collect()
    }

    fn did_not_check(&self, text: &str) -> bool {
        self.0["notChecked"].to_string().contains(text)
    }
}

/// Runs the doctor until its report is as wanted, because a busy machine can spoil a single run.
async fn until(arguments: &[&str], is_wanted: impl Fn(&Report) -> bool) -> Report {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let (code, out, err) = program(&[&["doctor", "-w", "json"], arguments].concat()).await;
        let report = Report(serde_json::from_str(&out).unwrap_or_else(|_| panic!("{out}{err}")));
        assert_eq!(code, i32::from(!report.ids().is_empty()), "{out}{err}");
        if is_wanted(&report) {
            return report;
        }
        assert!(Instant::now() < deadline, "{:#}", report.0);
    }
}

/// Runs the doctor until it reports all these kinds, each with its text.
async fn finds(arguments: &[&str], wanted: &[(&str, &str)]) -> Report {
    until(arguments, |report| wanted.iter().all(|(id, text)| report.find(id, text).is_some())).await
}

/// Pastes a command of the doctor into a shell. Returns its output.
async fn paste(line: &str) -> String {
    let mut shell = std::process::Command::new("sh");
    shell.env_clear().envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
    shell
        .env("PROGRAM", crate::support::program())
        .env("ETCDCTL_COMMAND_TIMEOUT", "50s")
        .env("ETCDCTL_DIAL_TIMEOUT", "50s");
    let (code, out, err) = finished(shell.arg("-c").arg(format!("kontiki() {{ \"$PROGRAM\" \"$@\"; }}; {line}"))).await;
    assert_eq!(code, 0, "{line}: {err}");
    out
}

fn put(key: &str, value: impl Into<bytes::Bytes>) -> PutRequest {
    PutRequest { key: key.to_owned().into(), value: value.into(), ..PutRequest::default() }
}

/// Clients that write one key again and again, until the result is dropped. They are so many that they reach the
/// doctor's limit even on a slow disk.
fn hammer(cluster: &Cluster, key: &'static str, value: &'static str) -> JoinSet<()> {
    let (mut clients, kv) = (JoinSet::new(), cluster.kv(0));
    for _ in 0..64 {
        let mut kv = kv.clone();
        clients.spawn(async move {
            loop {
                let _ = kv.put(put(key, value)).await; // a failed write is repeated like any other
                tokio::time::sleep(std::time::Duration::from_millis(100)).await;
            }
        });
    }
    clients
}

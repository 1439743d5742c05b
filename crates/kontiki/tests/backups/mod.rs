//! Backups: made by members and by `backup now`, in a folder and in a mock of S3, and restored to chosen moments.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use kontiki_api::rpc::{PutRequest, RangeRequest};
use serde_json::Value;

use crate::support::{Cluster, PATIENCE, http_get, run};

mod accounts;
mod archives;
mod credentials;
mod lineages;
pub mod mock;
mod moments;
mod s3;
mod schedule;

/// Changes are saved often, so that the tests wait little.
const OFTEN: &str = "--backup-changes-interval=100ms";

/// Flags of a client on a busy machine.
const PATIENT: [&str; 2] = ["--command-timeout=60s", "--dial-timeout=60s"];

/// Runs a command of `ctl` at the first member. Returns its output, or its errors if it fails.
fn ctl(cluster: &Cluster, line: &str) -> Result<String, String> {
    let (endpoint, words) = (cluster.client_url(0), line.split(' ').collect::<Vec<_>>());
    let (status, out, error) =
        run(cluster.directory(), &[&["ctl", "--endpoints", &endpoint], &PATIENT[..], &words].concat());
    if status.success() { Ok(out) } else { Err(error) }
}

/// Waits until `found` returns something.
async fn until<T>(what: &str, mut found: impl AsyncFnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + PATIENCE;
    loop {
        if let Some(found) = found().await {
            return found;
        }
        assert!(Instant::now() < deadline, "this did not happen: {what}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Writes a key, again if the leader changes meanwhile, and returns the revision.
async fn put(cluster: &Cluster, index: usize, key: &str, value: &str) -> i64 {
    let request = PutRequest { key: key.to_owned().into(), value: value.to_owned().into(), ..PutRequest::default() };
    let response = until("a put", async || cluster.kv(index).put(request.clone()).await.ok()).await;
    response.into_inner().header.unwrap().revision
}

/// All keys with their values, revisions, versions and leases, and the store's revision.
async fn state(cluster: &Cluster, index: usize) -> (Vec<String>, i64) {
    let all = RangeRequest { key: "\0".into(), range_end: "\0".into(), ..RangeRequest::default() };
    let found = until("a get", async || cluster.kv(index).range(all.clone()).await.ok()).await.into_inner();
    (found.kvs.iter().map(|kv| format!("{kv:?}")).collect(), found.header.unwrap().revision)
}

async fn metric(cluster: &Cluster, index: usize, name: &str) -> f64 {
    let text = http_get(cluster.client_port(index), "/metrics").await.unwrap();
    text.lines().find_map(|line| line.strip_prefix(&format!("kontiki_backup_{name} "))).unwrap().parse().unwrap()
}

/// The flags of a member that a restore needs, too.
fn member_flags(cluster: &Cluster, index: usize) -> Vec<String> {
    let wanted = |flag: &String| ["--name=", "--data-dir=", "--initial-"].iter().any(|start| flag.starts_with(start));
    cluster.flags(index).into_iter().filter(wanted).collect()
}

/// A folder for backups.
struct Folder {
    directory: tempfile::TempDir,
    path: PathBuf,
}

impl Folder {
    fn new() -> Folder {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("my backups");
        std::fs::create_dir(&path).unwrap();
        Folder { directory, path }
    }

    fn flag(&self) -> String {
        format!("--backup-to={}", self.path.display())
    }

    /// Runs a command of `backup`. Returns its output, or if it fails, its output and its errors.
    fn command(&self, command: &str, words: &[&str]) -> Result<String, String> {
        let flag = if command == "now" { "--to" } else { "--from" };
        let words = [&["backup", command, flag, self.path.to_str().unwrap()], words].concat();
        let (status, out, error) = run(self.directory.path(), &words);
        assert!(!error.contains("panicked"), "{error}");
        if status.success() { Ok(out) } else { Err(out + &error) }
    }

    /// Makes a backup of the first member.
    fn now(&self, cluster: &Cluster, extra: &[&str]) -> String {
        self.command("now", &[&["--endpoints", &cluster.client_url(0)], &PATIENT[..], extra].concat()).unwrap()
    }

    /// What `list` shows.
    fn histories(&self) -> Vec<Value> {
        let list: Value = serde_json::from_str(&self.command("list", &["-w", "json"]).unwrap()).unwrap();
        list["clusters"].as_array().unwrap().clone()
    }

    /// The same for the first history.
    fn list(&self) -> Value {
        self.histories().first().cloned().unwrap_or_default()
    }

    fn numbers(&self) -> Vec<u64> {
        let backups = self.list()["backups"].as_array().cloned().unwrap_or_default();
        backups.iter().map(|backup| backup["number"].as_u64().unwrap()).collect()
    }

    /// Waits until a revision can be restored, and returns its range.
    async fn reaches(&self, revision: i64) -> Value {
        let last = async || self.list()["restorable"].as_array()?.last().cloned();
        until("the changes are saved", async || last().await.filter(|range| range["to_revision"] == revision)).await
    }

    fn restore(&self, cluster: &Cluster, index: usize, extra: &[&str]) -> Result<String, String> {
        let flags = member_flags(cluster, index);
        self.command("restore", &flags.iter().map(String::as_str).chain(extra.iter().copied()).collect::<Vec<_>>())
    }

    /// The files of the first cluster in `backups` or `changes`, in order.
    fn files(&self, kind: &str) -> Vec<PathBuf> {
        files_in(&self.path.join(self.list()["folder"].as_str().unwrap()).join(kind))
    }
}

fn files_in(folder: &Path) -> Vec<PathBuf> {
    let mut files: Vec<_> = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    files.sort();
    files
}

#[track_caller]
fn has(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is not in:\n{text}");
}

/// Makes the retention of one second that a member has just been given apply at once, in the way that its log describes.
async fn apply_retention_now(records: &Path) {
    let is_short = |period: &PathBuf| period.to_str().unwrap().ends_with("-1000");
    let periods = || records.exists().then(|| files_in(records)).filter(|periods| periods.iter().any(is_short));
    let periods = until("the new period is recorded", async || periods()).await;
    periods.iter().filter(|it| it.is_file() && !is_short(it)).for_each(|it| std::fs::remove_file(it).unwrap());
}

//! A source and its standby, and the commands that connect them.

use std::path::PathBuf;

use serde_json::Value;

use crate::support::{Cluster, Process, eventually, kontiki, refused, run, told};

/// A cluster, or one of its tenants, and the user who works with it.
#[derive(Clone)]
pub struct Store {
    pub endpoints: String,
    pub tenant: Option<&'static str>,
    pub user: Option<&'static str>,
}

pub fn words(flags: &[String]) -> Vec<&str> {
    flags.iter().map(String::as_str).collect()
}

pub fn succeeds(flags: &[String]) -> String {
    told(tempfile::tempdir().unwrap().path(), &words(flags))
}

pub fn fails(flags: &[String]) -> String {
    refused(tempfile::tempdir().unwrap().path(), &words(flags))
}

/// The output of a command, or its errors.
pub fn attempt(flags: &[String]) -> Result<String, String> {
    let (status, out, errors) = run(tempfile::tempdir().unwrap().path(), &words(flags));
    if status.success() { Ok(out) } else { Err(out + &errors) }
}

/// Line breaks count as spaces, because `kontiki doctor` wraps its text.
#[track_caller]
pub fn assert_contains(text: &str, part: &str) {
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(text.contains(part), "{part:?} is not in: {text}");
}

impl Store {
    pub fn of(cluster: &Cluster) -> Store {
        let endpoints: Vec<String> = (0..cluster.size()).map(|index| cluster.client_url(index)).collect();
        Store { endpoints: endpoints.join(","), tenant: None, user: None }
    }

    pub fn new_tenant(&self, name: &'static str, flags: &str) -> Store {
        succeeds(&self.command(&format!("tenant create {name} {flags}")));
        Store { tenant: Some(name), ..self.clone() }
    }

    pub fn as_user(&self, user: &'static str) -> Store {
        Store { user: Some(user), ..self.clone() }
    }

    /// The line is split at spaces.
    pub fn command(&self, line: &str) -> Vec<String> {
        let mut flags: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        flags.push(format!("--endpoints={}", self.endpoints));
        flags.push("--command-timeout=30s".to_owned());
        flags.extend(self.tenant.map(|name| format!("--tenant={name}")));
        flags.extend(self.user.map(|user| format!("--user={user}")));
        flags
    }

    pub fn ctl(&self, line: &str) -> String {
        succeeds(&self.command(&format!("ctl {line}")))
    }

    pub fn refuses(&self, line: &str) -> String {
        fails(&self.command(&format!("ctl {line}")))
    }

    /// Waits until a command succeeds, and its output contains a text.
    pub fn shows(&self, line: &str, part: &str) {
        let command = self.command(&format!("ctl {line}"));
        eventually(|| attempt(&command).and_then(|out| if out.contains(part) { Ok(()) } else { Err(out) }));
    }

    /// The revision, and the keys with all their attributes.
    pub fn contents(&self, flags: &str) -> (Value, Value) {
        let response: Value = serde_json::from_str(&self.ctl(&format!("get / --prefix -w json {flags}"))).unwrap();
        (response["header"]["revision"].clone(), response["kvs"].clone())
    }

    pub fn grant(&self, ttl: u32) -> String {
        self.ctl(&format!("lease grant {ttl}")).split(' ').nth(1).unwrap().to_owned()
    }

    pub fn enable_auth(&self) -> Store {
        self.ctl("user add root:secret");
        self.ctl("auth enable");
        self.as_user("root:secret")
    }
}

/// A source and its standby.
pub struct Replication {
    pub source: Store,
    pub standby: Store,
    pub directory: tempfile::TempDir,
}

impl Replication {
    pub fn new(source: &Store, standby: &Store) -> Replication {
        Replication { source: source.clone(), standby: standby.clone(), directory: tempfile::tempdir().unwrap() }
    }

    pub fn command(&self, line: &str) -> Vec<String> {
        let mut flags: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        flags.extend([format!("--from={}", self.source.endpoints), format!("--to={}", self.standby.endpoints)]);
        flags.extend(self.source.tenant.map(|name| format!("--from-tenant={name}")));
        flags.extend(self.standby.tenant.map(|name| format!("--tenant={name}")));
        flags.extend(self.source.user.map(|user| format!("--from-user={user}")));
        flags
    }

    pub fn log(&self) -> PathBuf {
        self.directory.path().join("follower.log")
    }

    pub fn start_follower(&self, flags: &str) -> Process {
        Process::with_log(kontiki().args(self.command(&format!("standby follow {flags}"))), &self.log())
    }

    /// Starts a follower, and waits until the standby is up to date and verified.
    pub fn follow(&self, flags: &str) -> Process {
        let follower = self.start_follower(flags);
        let log = || std::fs::read_to_string(self.log()).unwrap();
        eventually(|| attempt(&self.command("standby status --wait=2s")).map_err(|status| status + &log()));
        follower
    }

    pub fn wait_until_equal(&self) {
        let (revision, keys) = self.source.contents("");
        self.standby.shows("get / -w fields", &format!("\"Revision\" : {revision}\n"));
        assert_eq!(self.standby.contents(""), (revision, keys));
    }

    pub fn promote(&self, flags: &str) -> String {
        succeeds(&self.command(&format!("standby promote {flags}")))
    }
}

pub async fn two_clusters(standby_flags: &[&str]) -> (Cluster, Cluster, Replication) {
    let (first, second) = (Cluster::start(1, &[]).await, Cluster::start(1, standby_flags).await);
    let replication = Replication::new(&Store::of(&first), &Store::of(&second));
    (first, second, replication)
}

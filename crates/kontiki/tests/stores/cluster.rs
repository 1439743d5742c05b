//! Store processes for tests.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::sync::Arc;

use kontiki_shards::{Client, ClusterStatus, Placement, Request, Response, Span};
use kontiki_tikv::Remote;
use kontiki_tls::Connector;
use kontiki_world::RealClock;
use rustix::process::Signal;

use crate::support::{PATIENCE, Process, eventually, free_ports, kontiki, run, wait_for};

/// A store with its own directory and ports. Its process is killed when this is dropped.
pub struct Store {
    process: Option<Process>,
    place: tempfile::TempDir,
    pub address: String,
    pub peer_address: String,
}

impl Store {
    /// A store that does not run yet.
    pub fn new() -> Store {
        let [address, peer_address] = [(); 2].map(|()| format!("127.0.0.1:{}", free_ports(1)[0]));
        Store { process: None, place: tempfile::tempdir().unwrap(), address, peer_address }
    }

    /// A new store that is ready.
    pub fn ready(extra: &[&str]) -> Store {
        let mut store = Store::new();
        store.start(extra);
        store.until_ready();
        store
    }

    /// The flag with which others join this store.
    pub fn join(&self) -> String {
        format!("--join={}", self.address)
    }

    pub fn data_dir(&self) -> PathBuf {
        self.place.path().join("data")
    }

    pub fn place(&self) -> &Path {
        self.place.path()
    }

    /// The command line. The usual flags are left out if `extra` has them.
    fn words(&self, extra: &[&str]) -> Vec<String> {
        let usual = [
            ("--data-dir=", self.data_dir().display().to_string()),
            ("--listen=", self.address.clone()),
            ("--peer-listen=", self.peer_address.clone()),
            ("--report-interval=", "50ms".to_owned()),
        ];
        let usual = usual.into_iter().filter(|(flag, _)| !extra.iter().any(|word| word.starts_with(flag)));
        let usual = usual.map(|(flag, value)| format!("{flag}{value}"));
        ["store"].iter().chain(extra).map(|word| (*word).to_owned()).chain(usual).collect()
    }

    pub fn start(&mut self, extra: &[&str]) {
        self.start_as(kontiki(), extra);
    }

    pub fn start_as(&mut self, mut command: Command, extra: &[&str]) {
        let log = File::create(self.place().join("log")).unwrap();
        let command = command.args(self.words(extra)).stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        assert!(self.process.replace(Process::start(command)).is_none());
    }

    /// Checks that the store does not start, and that its message has these words.
    #[track_caller]
    pub fn refuses(&self, extra: &[&str], expected: &str) {
        let words = self.words(extra);
        let (status, _, error) = run(self.place(), &words.iter().map(String::as_str).collect::<Vec<_>>());
        let message = error.lines().filter(|line| !line.starts_with('{')).collect::<Vec<_>>().join("\n");
        assert!(matches!(status.code(), Some(1 | 2)) && message.contains(expected), "{extra:?}: {status}: {error}");
    }

    pub fn log(&self) -> String {
        std::fs::read_to_string(self.place().join("log")).unwrap()
    }

    #[track_caller]
    pub fn until_logged(&mut self, words: &str) {
        eventually(|| {
            if self.log().contains(words) {
                return Ok(());
            }
            let ended = self.process.as_mut().unwrap().exited();
            assert!(ended.is_none(), "no {words:?}, {ended:?}: {}", self.log());
            Err(format!("no {words:?}: {}", self.log()))
        });
    }

    #[track_caller]
    pub fn until_ready(&mut self) {
        self.until_logged("ready to serve client requests");
    }

    pub fn signal(&self, signal: Signal) {
        self.process.as_ref().unwrap().signal(signal);
    }

    /// Sends a signal, and waits until the process has ended.
    pub fn end(&mut self, signal: Signal) -> ExitStatus {
        self.process.take().unwrap().end(signal)
    }
}

pub fn client(stores: &[Store], tls: Option<Connector>) -> Client {
    let endpoints: Vec<String> = stores.iter().map(|store| store.address.clone()).collect();
    let remote = Remote::new(&endpoints, tls.map(Arc::new)).unwrap();
    Client::new(Arc::new(remote), Arc::new(RealClock::default())).with_patience(PATIENCE)
}

pub async fn status(client: &Client) -> ClusterStatus {
    match client.call(Request::Placement(Placement::Cluster)).await.unwrap() {
        Response::Cluster(status) => *status,
        other => panic!("{other:?}"),
    }
}

/// Waits until placement and all ranges have exactly these voters.
pub async fn until_voters(client: &Client, voters: &[u64]) {
    wait_for(async || {
        let mut ranges = client.ranges(Span::default()).await.unwrap();
        ranges.push(status(client).await.placement);
        let has_them = ranges.iter().all(|range| range.descriptor.voters.iter().map(|store| &store.0).eq(voters));
        if has_them { Ok(()) } else { Err(format!("{ranges:?}")) }
    })
    .await;
}

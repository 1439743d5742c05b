//! Processes of any product, and what can happen to them.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;
use std::time::Duration;

use kontiki_lab_processes::links::{Door, Links};
use kontiki_tls::ConnectorFiles;
use rustix::process::Signal;
use tempfile::TempDir;
use tokio::runtime::Runtime;

use crate::support::{Process, build_trouble, eventually, free_ports, until};

/// A key begins with one of these. The products with several groups keep them in different ones.
pub const PREFIXES: [&str; 3] = ["a", "b", "c"];
/// Longer than any product lets a request wait.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(15);

pub static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| Runtime::new().unwrap());

/// What differs between the products.
pub trait Driver: Sync {
    /// The command that starts a member.
    fn command(&self, cluster: &Cluster, at: usize) -> Command;
    /// A client that knows the address of one member.
    fn client(&self, cluster: &Cluster, at: usize) -> Box<dyn Client>;
    /// The ID with which a member introduces itself to the others.
    fn id(&self, cluster: &Cluster, at: usize) -> u64;
    /// The ID of the leader, of the first group if there are several.
    fn leader(&self, cluster: &Cluster) -> Result<u64, String>;
    /// Succeeds if there is no other member than those that run, and all of them vote.
    fn is_whole(&self, cluster: &Cluster) -> Result<(), String>;
    /// Starts the members of a new cluster.
    fn found(&self, cluster: &mut Cluster) {
        cluster.all().for_each(|at| cluster.start(at));
    }
    /// What the manual demands before a member is started with other TLS.
    fn announce_tls(&self, _: &Cluster, _at: usize) {}
    /// What the manual says about a member that has lost its disk.
    fn replace(&self, cluster: &mut Cluster, at: usize);
    /// What the manual says if only the first member is left, and stopped. Returns what the operator was told beforehand.
    fn recover(&self, cluster: &mut Cluster) -> String;
    /// Adds an empty member.
    fn add(&self, cluster: &mut Cluster, at: usize);
    /// True for the files of the saved state.
    fn is_state(&self, path: &Path) -> bool;
    /// Asks a member for the value of a key again and again without reading the responses, until the result is dropped.
    fn hoard(&self, cluster: &Cluster, at: usize, key: &str) -> Box<dyn Send>;
    /// What the manual allows for the memory of a member under that load.
    fn memory_mib(&self) -> u64;
}

pub trait Client: Send {
    fn put(&mut self, key: &str, value: &str, limit: Duration) -> Result<(), String>;
    fn get(&mut self, key: &str) -> Result<Option<String>, String>;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tls {
    Off,
    /// The member has certificates, and accepts connections without TLS as well.
    Optional,
    Required,
}

pub struct Member {
    pub host: String,
    pub client_port: u16,
    pub peer_port: u16,
    /// Where the others are told to find `peer_port`.
    pub advertised_port: u16,
    pub tls: Tls,
    /// The ID, for a product that lets the operator choose it.
    pub number: u64,
    /// The commit of the release that it runs, if it does not run today's build.
    pub release: Option<&'static str>,
    /// True if today's build is told to hold the feature level.
    pub holds_level: bool,
    /// Further words for its command.
    pub extra: Vec<String>,
    /// Has its data, its log, its certificates and the files of `trouble.c`.
    pub machine: PathBuf,
    process: Option<Process>,
}

impl Member {
    pub fn client_address(&self) -> String {
        format!("{}:{}", self.host, self.client_port)
    }

    pub fn listen_address(&self) -> String {
        format!("{}:{}", self.host, self.peer_port)
    }

    pub fn peer_address(&self) -> String {
        format!("{}:{}", self.host, self.advertised_port)
    }

    pub fn path(&self, name: &str) -> String {
        self.machine.join(name).display().to_string()
    }

    /// A program of its release. `clients/upgrade` builds them.
    pub fn release(&self, name: &str) -> Option<Command> {
        let target = Path::new(env!("CARGO_TARGET_TMPDIR")).parent().unwrap();
        let program = target.join(format!("clients/released/{name}-{}", self.release?));
        assert!(program.exists(), "run `RELEASE={} clients/upgrade --only-build` first", self.release?);
        Some(Command::new(program))
    }

    /// The flags for TLS that both stores have.
    pub fn tls_flags(&self) -> Vec<String> {
        let files = [("cert-file", "own.crt"), ("key-file", "own.key"), ("trusted-ca-file", "ca.crt")];
        let flags = |prefix| files.map(|(flag, file)| format!("--{prefix}{flag}={}", self.path(file)));
        ["", "peer-"].into_iter().flat_map(flags).filter(|_| self.tls != Tls::Off).collect()
    }
}

pub struct Cluster {
    pub driver: &'static dyn Driver,
    /// Dropped first, so that no process writes to the directory while it is removed.
    pub members: Vec<Member>,
    pub links: Links,
    doors: Vec<Door>,
    /// True if clients use TLS, with the files in `place`.
    pub has_tls_clients: bool,
    pub place: TempDir,
}

impl Cluster {
    /// Three members, each with an IP address of its own.
    pub fn of_three(driver: &'static dyn Driver) -> Cluster {
        Cluster::prepare(driver, 3).founded()
    }

    /// Three members of a release.
    pub fn of_release(driver: &'static dyn Driver, release: &'static str) -> Cluster {
        let mut cluster = Cluster::prepare(driver, 3);
        cluster.members.iter_mut().for_each(|member| member.release = Some(release));
        cluster.founded()
    }

    /// Three members that hold the feature level from the start. All but the first have then released their hold.
    pub fn with_held_level(driver: &'static dyn Driver) -> Cluster {
        let mut cluster = Cluster::prepare(driver, 3);
        // Any store may found a sharded cluster, and would then be alone for a moment.
        cluster.members.iter_mut().for_each(|member| member.holds_level = true);
        let mut cluster = cluster.founded();
        for at in [1, 2] {
            cluster.members[at].holds_level = false;
            cluster.restart(at);
        }
        cluster
    }

    /// Members whose connections pass through [`Cluster::links`].
    pub fn with_links(driver: &'static dyn Driver, size: usize) -> Cluster {
        let mut cluster = Cluster::prepare(driver, size);
        for (at, member) in cluster.members.iter_mut().enumerate() {
            (member.host, member.advertised_port) = ("127.0.0.1".to_owned(), free_ports(1)[0]);
            let door = cluster.links.open(at, member.advertised_port, member.peer_port);
            cluster.doors.push(RUNTIME.block_on(door).unwrap());
        }
        let cluster = cluster.founded();
        cluster.all().for_each(|at| cluster.links.know(driver.id(&cluster, at), at));
        cluster
    }

    fn prepare(driver: &'static dyn Driver, size: usize) -> Cluster {
        let place = tempfile::tempdir().unwrap();
        build_trouble(&place.path().join("trouble.so"));
        let member = |at: usize| {
            let (ports, machine) = (free_ports(2), place.path().join(format!("m{at}")));
            std::fs::create_dir(&machine).unwrap();
            Member {
                host: format!("127.0.0.{}", at + 2),
                client_port: ports[0],
                peer_port: ports[1],
                advertised_port: ports[1],
                tls: Tls::Off,
                number: at as u64 + 1,
                release: None,
                holds_level: false,
                extra: Vec::new(),
                machine,
                process: None,
            }
        };
        let members = (0..size).map(member).collect();
        Cluster { driver, members, links: Links::new(size), doors: Vec::new(), has_tls_clients: false, place }
    }

    fn founded(mut self) -> Cluster {
        self.driver.found(&mut self);
        self.until_whole();
        self
    }

    pub fn all(&self) -> std::ops::Range<usize> {
        0..self.members.len()
    }

    pub fn running(&self) -> Vec<usize> {
        self.all().filter(|at| self.members[*at].process.is_some()).collect()
    }

    pub fn start(&mut self, at: usize) {
        let (mut command, member) = (self.driver.command(self, at), &mut self.members[at]);
        command.args(&member.extra).env("LD_PRELOAD", self.place.path().join("trouble.so"));
        let process = Process::with_log(command.env("MACHINE", &member.machine), &member.machine.join("output"));
        assert!(member.process.replace(process).is_none(), "m{at} runs already");
    }

    /// Stops a member in order.
    pub fn stop(&mut self, at: usize) {
        let status = self.members[at].process.take().unwrap().end(Signal::TERM);
        assert!(status.success(), "m{at} has ended with {status}");
    }

    /// Starts a member that must refuse to run. Returns its output.
    pub fn refused_start(&mut self, at: usize) -> String {
        let before = self.output(at).len();
        self.start(at);
        let status = self.members[at].process.take().unwrap().ended();
        assert!(!status.success(), "m{at} has ended with {status}");
        self.output(at).split_off(before)
    }

    /// What all processes of a member have logged.
    pub fn output(&self, at: usize) -> String {
        std::fs::read_to_string(self.members[at].path("output")).unwrap()
    }

    /// Ends a member's process, unless it has already exited.
    pub fn forget(&mut self, at: usize) {
        self.members[at].process = None;
    }

    pub fn has_raised_level(&self, at: usize) -> bool {
        self.output(at).contains("the cluster has committed a new feature level")
    }

    #[track_caller]
    pub fn until_level_is_committed(&self) {
        until("all members have raised the level", || self.all().all(|at| self.has_raised_level(at)));
    }

    pub fn kill(&mut self, at: usize) {
        self.assert_runs(at);
        self.members[at].process = None;
    }

    pub fn signal(&self, at: usize, signal: Signal) {
        self.members[at].process.as_ref().unwrap().signal(signal);
    }

    pub fn restart(&mut self, at: usize) {
        self.stop(at);
        self.start(at);
        self.until_serves(at);
    }

    pub fn lose_disk(&mut self, at: usize) {
        self.kill(at);
        std::fs::remove_dir_all(self.members[at].path("data")).unwrap();
    }

    #[track_caller]
    pub fn assert_runs(&mut self, at: usize) {
        assert_eq!(self.members[at].process.as_mut().unwrap().exited(), None, "m{at} has ended");
    }

    /// The most memory that a member has had.
    pub fn peak_mib(&self, at: usize) -> u64 {
        let id = self.members[at].process.as_ref().unwrap().id().as_raw_nonzero();
        let status = std::fs::read_to_string(format!("/proc/{id}/status")).unwrap();
        let kib = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.trim().strip_suffix(" kB"));
        kib.unwrap().parse::<u64>().unwrap() >> 10
    }

    /// Begins or ends a trouble of `trouble.c` on all machines.
    pub fn trouble(&self, name: &str, is_there: bool) {
        for path in self.members.iter().map(|member| member.path(name)) {
            if is_there { std::fs::write(path, "") } else { std::fs::remove_file(path) }.unwrap();
        }
    }

    pub fn client(&self, at: usize) -> Box<dyn Client> {
        self.driver.client(self, at)
    }

    /// The files of a client, if it uses TLS.
    pub fn client_files(&self) -> Option<ConnectorFiles> {
        let file = |name| Some(self.place.path().join(name));
        let (ca_file, cert_file, key_file) = (file("ca.crt"), file("own.crt"), file("own.key"));
        self.has_tls_clients.then(|| ConnectorFiles { ca_file, cert_file, key_file, ..ConnectorFiles::default() })
    }

    /// Runs a command of `kontiki ctl` or `kontiki ranges` at the members that run.
    pub fn tool(&self, tool: &str, words: &[&str]) -> Result<String, String> {
        let scheme = if self.has_tls_clients { "https" } else { "http" };
        let urls = self.running().into_iter().map(|at| format!("{scheme}://{}", self.members[at].client_address()));
        let mut command = crate::support::kontiki();
        command.current_dir(&self.place).args([tool, "--endpoints", &urls.collect::<Vec<_>>().join(",")]);
        if self.has_tls_clients {
            command.args(["--cacert=ca.crt", "--cert=own.crt", "--key=own.key"]);
        }
        let output = command.args(words).output().unwrap();
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        if output.status.success() { Ok(text) } else { Err(format!("{words:?}: {text}")) }
    }

    pub fn leader(&self) -> usize {
        eventually(|| {
            let id = self.driver.leader(self)?;
            self.running().into_iter().find(|at| self.driver.id(self, *at) == id).ok_or(format!("{id} leads"))
        })
    }

    #[track_caller]
    pub fn until_whole(&self) {
        eventually(|| self.driver.is_whole(self));
        self.running().into_iter().for_each(|at| self.until_serves(at));
    }

    /// Waits until a member takes writes for all groups.
    #[track_caller]
    pub fn until_serves(&self, at: usize) {
        for prefix in PREFIXES {
            eventually(|| self.client(at).put(&format!("{prefix}-probe"), "", CALL_TIMEOUT));
        }
    }

    /// Writes a key to each group. Its value is its name.
    #[track_caller]
    pub fn write(&self, at: usize, name: &str) {
        for key in PREFIXES.map(|prefix| format!("{prefix}-{name}")) {
            self.client(at).put(&key, &key, CALL_TIMEOUT).unwrap();
        }
    }

    #[track_caller]
    pub fn assert_has(&self, at: usize, name: &str) {
        for key in PREFIXES.map(|prefix| format!("{prefix}-{name}")) {
            assert_eq!(eventually(|| self.client(at).get(&key)), Some(key));
        }
    }
}

/// A test that fails shows the end of each member's log.
impl Drop for Cluster {
    fn drop(&mut self) {
        for (at, member) in self.members.iter().enumerate().filter(|_| std::thread::panicking()) {
            let log = std::fs::read_to_string(member.path("output")).unwrap_or_default();
            let lines: Vec<&str> = log.lines().filter(|line| !line.contains("connected to peer")).collect();
            eprintln!("--- m{at}\n{}", lines[lines.len().saturating_sub(25)..].join("\n"));
        }
    }
}

/// Waits for a call, but not longer than `limit`.
pub fn within<T, E: ToString>(limit: Duration, call: impl Future<Output = Result<T, E>>) -> Result<T, String> {
    match RUNTIME.block_on(async { tokio::time::timeout(limit, call).await }) {
        Ok(result) => result.map_err(|error| error.to_string()),
        Err(_) => Err(format!("no response in {limit:?}")),
    }
}

/// Sends the same gRPC messages on many streams of one connection, and reads nothing.
pub fn hoard_over_grpc(address: &str, path: &str, messages: Vec<Vec<u8>>, streams: usize) -> Box<dyn Send> {
    const CALLS_MIN: usize = 50;
    let frame = |message: Vec<u8>| [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat();
    let body = bytes::Bytes::from(messages.into_iter().flat_map(frame).collect::<Vec<u8>>());
    RUNTIME.block_on(async {
        let socket = tokio::net::TcpStream::connect(address).await.unwrap();
        let (mut sender, connection) = h2::client::handshake(socket).await.unwrap();
        let (mut tasks, mut calls) = (tokio::task::JoinSet::new(), Vec::new());
        tasks.spawn(connection);
        for _ in 0..streams {
            let request = http::Request::post(format!("http://{address}{path}"));
            let request = request.header("content-type", "application/grpc").body(()).unwrap();
            // A server may limit the streams of a connection, or close it.
            let timeout = if calls.len() < CALLS_MIN { CALL_TIMEOUT } else { Duration::from_secs(1) };
            let ready = std::future::poll_fn(|context| sender.poll_ready(context));
            let Ok(Ok(())) = tokio::time::timeout(timeout, ready).await else { break };
            let Ok((response, mut stream)) = sender.send_request(request, false) else { break };
            drop(stream.send_data(body.clone(), true));
            calls.push((response, stream));
        }
        assert!(calls.len() >= streams.min(CALLS_MIN), "the server has taken only {} calls", calls.len());
        Box::new((tasks, calls))
    })
}

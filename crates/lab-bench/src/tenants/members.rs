//! Members with their data in a temporary directory, and what they use.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use kontiki_etcd_client::http::Method;
use kontiki_lab_processes::plan::{MemberPorts, Plan};
use kontiki_lab_processes::process::Process;
use kontiki_lab_processes::tenants::ask;
use tempfile::TempDir;
use tokio::process::{Child, Command};

use crate::process;

/// The longest wait for anything.
const PATIENCE: Duration = Duration::from_secs(600);

pub struct Members {
    /// Dropped before the directory.
    pub processes: Vec<Process>,
    of_etcd: Vec<Child>,
    plan: Plan,
    extra_flags: Vec<String>,
    /// A second client port, with TLS.
    tls_port: Option<u16>,
    directory: TempDir,
}

/// The use of some processes together.
pub struct Use {
    pub resident_bytes: f64,
    pub cores: f64,
}

impl Members {
    /// Starts three members of this program, or of etcd.
    pub async fn start(etcd: Option<&Path>) -> Result<Members, String> {
        Members::launch(etcd, 3, &[], None).await
    }

    /// Starts a cluster of one member.
    pub async fn single(flags: &[String], tls_port: Option<u16>) -> Result<Members, String> {
        Members::launch(None, 1, flags, tls_port).await
    }

    async fn launch(
        etcd: Option<&Path>,
        count: usize,
        flags: &[String],
        tls_port: Option<u16>,
    ) -> Result<Members, String> {
        let directory = tempfile::Builder::new().prefix("kontiki-bench-").tempdir();
        let directory = directory.map_err(|error| format!("cannot create a temporary directory: {error}"))?;
        let plan = Plan::find(directory.path(), Some(count), Some(0)).map_err(|error| error.to_string())?;
        let mut extra_flags = flags.to_vec();
        extra_flags.extend(tls_port.map(|_| "--auto-tls".to_owned()));
        let mut members =
            Members { processes: Vec::new(), of_etcd: Vec::new(), plan, extra_flags, tls_port, directory };
        match etcd {
            None => members.spawn()?,
            Some(etcd) => {
                for assignment in &members.plan.assignments {
                    let mut command = Command::new(etcd);
                    command
                        .args(members.flags(assignment))
                        .stdout(Stdio::null())
                        .stderr(Stdio::null())
                        .kill_on_drop(true);
                    members
                        .of_etcd
                        .push(command.spawn().map_err(|error| format!("--etcd {}: {error}", etcd.display()))?);
                }
            }
        }
        for url in members.urls() {
            until(Duration::from_secs(30), async || ask(&url, Method::GET, "/health").await).await?;
        }
        Ok(members)
    }

    fn flags(&self, assignment: &MemberPorts) -> Vec<String> {
        let peers: Vec<_> = self
            .plan
            .assignments
            .iter()
            .map(|assignment| format!("{}={}", assignment.name, assignment.peer_url()))
            .collect();
        let tls_url = self.tls_port.map(|port| format!(",https://127.0.0.1:{port}")).unwrap_or_default();
        let mut flags = vec![
            format!("--name={}", assignment.name),
            format!("--data-dir={}", assignment.data_dir(self.directory.path()).display()),
            format!("--listen-client-urls={}{tls_url}", assignment.client_url()),
            format!("--advertise-client-urls={}", assignment.client_url()),
            format!("--listen-peer-urls={}", assignment.peer_url()),
            format!("--initial-advertise-peer-urls={}", assignment.peer_url()),
            format!("--initial-cluster={}", peers.join(",")),
        ];
        flags.extend_from_slice(&self.extra_flags);
        flags
    }

    /// Starts the members of this program that do not run, which are the last ones.
    pub fn spawn(&mut self) -> Result<(), String> {
        let missing = self.plan.assignments.iter().skip(self.processes.len());
        let started: Result<Vec<_>, _> = missing.map(|assignment| Process::start(&self.flags(assignment))).collect();
        self.processes.extend(started.map_err(|error| format!("cannot start a member: {error}"))?);
        Ok(())
    }

    pub fn urls(&self) -> Vec<String> {
        self.plan.assignments.iter().map(MemberPorts::client_url).collect()
    }

    /// The client port of a member.
    pub fn address(&self, index: usize) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.plan.assignments[index].client_port).into()
    }

    pub fn pids(&self) -> Vec<u32> {
        self.processes.iter().filter_map(Process::id).chain(self.of_etcd.iter().filter_map(Child::id)).collect()
    }

    /// Waits until the values of a metric at the members that run have this sum.
    pub async fn until_sum(&self, metric: &str, wanted: usize) -> Result<(), String> {
        let urls = self.urls();
        let check = async || {
            let mut sum = 0;
            for url in &urls[..self.processes.len()] {
                let text = ask(url, Method::GET, "/metrics").await?;
                let value =
                    text.lines().find_map(|line| line.strip_prefix(metric)?.strip_prefix(' ')?.parse::<usize>().ok());
                sum += value.ok_or_else(|| format!("{url} does not report {metric}"))?;
            }
            if sum == wanted {
                Ok(())
            } else {
                Err(format!("the sum of {metric} across members is {sum}; expected {wanted}"))
            }
        };
        until(PATIENCE, check).await
    }
}

/// Tries something until it succeeds. Slow attempts are followed by longer pauses, so that they do not disturb what is measured.
pub async fn until<T>(patience: Duration, attempt: impl AsyncFn() -> Result<T, String>) -> Result<T, String> {
    let began = Instant::now();
    loop {
        let tried = Instant::now();
        match attempt().await {
            Err(_) if began.elapsed() < patience => {
                let pause = (4 * tried.elapsed()).clamp(Duration::from_millis(20), Duration::from_millis(200));
                tokio::time::sleep(pause).await;
            }
            result => return result,
        }
    }
}

/// Watches processes for some time.
pub async fn watch_use(pids: &[u32], time: Duration) -> Result<Use, String> {
    let before = process::look_at(pids).map_err(|error| error.to_string())?;
    tokio::time::sleep(time).await;
    let used = process::usage(pids, &before);
    if used.iter().any(|used| used.ended) {
        return Err("a member exited".to_owned());
    }
    Ok(Use {
        resident_bytes: used.iter().map(|used| used.resident_bytes_after as f64).sum(),
        cores: used.iter().map(|used| used.user_seconds + used.system_seconds).sum::<f64>() / time.as_secs_f64(),
    })
}

pub fn names(prefix: &str, count: usize) -> Vec<String> {
    (0..count).map(|number| format!("{prefix}{number}")).collect()
}

//! Runs a temporary member for `--data-dir`: a second process of this program, on loopback, during the import.

use std::net::TcpListener;
use std::time::Duration;

use kontiki_cli::Failure;
use kontiki_etcd_client::Address;
use kontiki_etcd_client::http::Request;
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep, timeout};

use super::args::ImportArgs;

/// Longest time for the member to start or to stop.
const TIMEOUT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(50);

/// The member.
pub struct Host {
    process: Child,
    /// Its client URL.
    pub endpoint: String,
}

impl Host {
    /// Starts the member on free ports and waits until it is ready.
    pub async fn start(args: &ImportArgs) -> Result<Host, Failure> {
        let failed = |what: &str, error: std::io::Error| Failure::io(format!("cannot {what}: {error}"));
        let directory = args.data_dir.as_ref().expect("called for a directory");
        let port = || {
            let listener = TcpListener::bind("127.0.0.1:0")?;
            listener.local_addr().map(|address| address.port())
        };
        let client = port().map_err(|error| failed("find a free port", error))?;
        let peer = port().map_err(|error| failed("find a free port", error))?;
        let endpoint = format!("http://127.0.0.1:{client}");
        let program = std::env::current_exe().map_err(|error| failed("locate the kontiki binary", error))?;
        let process = Command::new(program)
            .arg("server")
            .arg(format!("--name={}", args.name))
            .arg(format!("--data-dir={}", directory.display()))
            .arg(format!("--listen-client-urls={endpoint}"))
            .arg(format!("--advertise-client-urls={endpoint}"))
            .arg(format!("--listen-peer-urls=http://127.0.0.1:{peer}"))
            .arg(format!("--initial-advertise-peer-urls={}", args.initial_advertise_peer_urls))
            .arg(format!("--initial-cluster={}={}", args.name, args.initial_advertise_peer_urls))
            .arg(format!("--initial-cluster-token={}", args.initial_cluster_token))
            .arg("--log-level=warn")
            .stdin(std::process::Stdio::null())
            .stdout(std::process::Stdio::null())
            .kill_on_drop(true)
            .spawn()
            .map_err(|error| failed("start a temporary member", error))?;
        let mut host = Host { process, endpoint };
        let deadline = Instant::now() + TIMEOUT;
        while !healthy(client).await {
            let ended =
                host.process.try_wait().map_err(|error| failed("check the status of the temporary member", error))?;
            if let Some(status) = ended {
                return Err(Failure::error(format!(
                    "the temporary member for {} exited unexpectedly ({status})",
                    directory.display()
                )));
            }
            if Instant::now() >= deadline {
                return Err(Failure::error(format!(
                    "timed out waiting for the temporary member for {} to become ready",
                    directory.display()
                )));
            }
            sleep(POLL).await;
        }
        Ok(host)
    }

    /// Stops the member and waits until everything is on disk.
    pub async fn stop(mut self) -> Result<(), Failure> {
        if let Some(pid) = self.process.id().and_then(|id| Pid::from_raw(i32::try_from(id).ok()?)) {
            let _ = kill_process(pid, Signal::TERM); // it may have ended by itself, which is checked next
        }
        match timeout(TIMEOUT, self.process.wait()).await {
            Ok(Ok(status)) if status.success() => Ok(()),
            Ok(Ok(status)) => Err(Failure::error(format!("the temporary member did not shut down cleanly ({status})"))),
            Ok(Err(error)) => Err(Failure::io(format!("cannot wait for the temporary member to exit: {error}"))),
            Err(_) => Err(Failure::error("timed out waiting for the temporary member to shut down")),
        }
    }
}

/// True if the member is healthy.
async fn healthy(port: u16) -> bool {
    let Ok(address) = Address::parse(&format!("127.0.0.1:{port}")) else { return false };
    let response = Request::get("/health", Duration::from_secs(1)).send(&address, None).await;
    response.is_ok_and(|response| response.status == 200)
}

//! A member of the demo. It is a process of its own, so that it can really be killed and paused.

use std::io;
use std::process::{ExitCode, ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;

use kontiki_etcd_member::server;
use kontiki_shards_tools::store;
use kontiki_sync::Mutex;
use kontiki_world::platform;
use rustix::process::{Pid, Signal, kill_process};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};
use tokio::time::timeout;

/// Longest time for a member to end by itself.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// The process of a running member.
pub struct Process {
    child: Child,
    /// The last line on its standard error, which says why it has ended.
    last_words: Arc<Mutex<String>>,
}

impl Process {
    /// Starts a member with these flags. It ends together with this process.
    pub fn start(flags: &[String]) -> io::Result<Process> {
        let mut command = Command::new(platform::current().own_executable()?);
        command.arg0("kontiki").args(["demo", &format!("--child-of={}", std::process::id()), "--"]).args(flags);
        let for_others = |name: &str| name.starts_with("ETCD_") || name == "NOTIFY_SOCKET";
        std::env::vars_os().filter(|(name, _)| for_others(&name.to_string_lossy())).for_each(|(name, _)| {
            command.env_remove(name);
        });
        // Ctrl-C is sent to the whole group of a terminal, and only the demo should handle it.
        command.process_group(0).kill_on_drop(true);
        let mut child = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn()?;
        let last_words = Arc::new(Mutex::new(String::new()));
        let (heard, stderr) = (Arc::clone(&last_words), child.stderr.take());
        tokio::spawn(async move {
            let Some(stderr) = stderr else { return };
            let mut lines = BufReader::new(stderr).lines();
            while let Ok(Some(line)) = lines.next_line().await {
                *heard.lock() = line;
            }
        });
        Ok(Process { child, last_words })
    }

    /// The number of the process.
    pub fn id(&self) -> Option<u32> {
        self.child.id()
    }

    /// Waits until the process has ended, and returns the reason. This function is cancel-safe.
    pub async fn ended(&mut self) -> String {
        let status = self.child.wait().await;
        tokio::time::sleep(Duration::from_millis(20)).await; // its last words may arrive a little later
        let words = self.last_words.lock().clone();
        match status {
            _ if !words.is_empty() => words.strip_prefix("kontiki: ").map(str::to_owned).unwrap_or(words),
            Ok(status) => describe(status),
            Err(error) => error.to_string(),
        }
    }

    /// Ends the process at once.
    pub async fn kill(mut self) {
        let _ = self.child.kill().await; // an error means that it has ended
    }

    /// Lets the member stop cleanly.
    pub async fn stop(mut self) {
        self.signal(Signal::TERM);
        self.signal(Signal::CONT);
        if timeout(STOP_TIMEOUT, self.child.wait()).await.is_err() {
            self.kill().await;
        }
    }

    /// Stops all threads of the process, until it is resumed.
    pub fn pause(&self) {
        self.signal(Signal::STOP);
    }

    /// Continues after a pause.
    pub fn resume(&self) {
        self.signal(Signal::CONT);
    }

    fn signal(&self, signal: Signal) {
        // There is no number after the process has ended, so that no other process can get the signal.
        let pid = self.child.id().and_then(|id| Pid::from_raw(id.cast_signed()));
        let _ = pid.map(|pid| kill_process(pid, signal));
    }
}

fn describe(status: ExitStatus) -> String {
    use std::os::unix::process::ExitStatusExt as _;
    match (status.signal(), status.code()) {
        (Some(9), _) => "the process was killed".to_owned(),
        (Some(signal), _) => format!("terminated by signal {signal}"),
        (None, code) => format!("exit code {}", code.unwrap_or_default()),
    }
}

/// Runs a member in this process, which is a child of the demo with the process number `parent`. If the first flag is the
/// word `store`, it is a store of a sharded cluster.
pub fn run(parent: u32, flags: &[String]) -> ExitCode {
    if !platform::current().exit_with_parent(parent) {
        return ExitCode::FAILURE;
    }
    if flags.first().is_some_and(|word| word == "store") { store::run_words(flags) } else { server::run(flags) }
}

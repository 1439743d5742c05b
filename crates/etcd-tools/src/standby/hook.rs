//! Runs `--switch` and `--switch-back`, and makes sure that no part of a command that was given up acts later.

use std::collections::BTreeSet;
use std::io;
use std::process::Stdio;
use std::time::Duration;

use kontiki_etcd_recovery::standby::HookError;
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::io::AsyncWriteExt as _;
use tokio::process::{Child, Command};

/// Leads the command's process group, and kills that group if its input ends without a line. So the group also ends if this
/// process is killed.
const WATCHDOG: &str = "read -r _ || kill -KILL 0";

/// The processes of a command. Those that it has left in the background are killed unless they are [released](Hook::release).
pub struct Hook {
    watchdog: Child,
    group: Pid,
}

/// Runs the operator's command, and lets whatever it has started go on if it succeeds.
pub async fn run(command: Option<&str>, timeout: Duration) -> Result<(), HookError> {
    if let Some(command) = command {
        Hook::run(command, timeout).await?.release().await;
    }
    Ok(())
}

impl Hook {
    /// Runs the operator's command. Its output goes to standard error.
    pub async fn run(command: &str, timeout: Duration) -> Result<Hook, HookError> {
        let not_started = |error: io::Error| HookError::NotStarted(error.kind());
        let mut watchdog = Command::new("sh");
        watchdog.args(["-c", WATCHDOG]).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        let watchdog = watchdog.process_group(0).spawn().map_err(not_started)?;
        let id = watchdog.id().and_then(|id| Pid::from_raw(id.cast_signed()));
        let hook = Hook { watchdog, group: id.expect("a process has an ID until it has been waited for") };

        let mut shell = Command::new("sh");
        shell.arg("-c").arg(command).stdin(Stdio::null()).stdout(io::stderr()).process_group(hook.group.as_raw_pid());
        let error = match tokio::time::timeout(timeout, shell.status()).await {
            Ok(Ok(status)) if status.success() => return Ok(hook),
            Ok(Ok(status)) => HookError::Exited(status),
            Ok(Err(error)) => not_started(error),
            Err(_) => HookError::TimedOut(timeout),
        };
        Err(error)
    }

    /// The command may have started a server, which must go on running.
    pub async fn release(mut self) {
        if let Some(input) = &mut self.watchdog.stdin {
            drop(input.write_all(b"\n").await); // this fails only if the command has killed its own group
        }
        drop(self.watchdog.wait().await);
    }
}

impl Drop for Hook {
    fn drop(&mut self) {
        // Until the watchdog has been waited for, no other group can have its ID.
        if self.watchdog.id().is_some() {
            for group in groups_below(self.group).into_iter().filter_map(Pid::from_raw) {
                let _ = kill_process_group(group, Signal::KILL); // this fails only if all have ended
            }
        }
    }
}

/// A process group, and the groups that its descendants have formed, as `timeout` does. Finding those needs `ps`.
fn groups_below(group: Pid) -> BTreeSet<i32> {
    let listing = std::process::Command::new("ps").args(["-A", "-o", "pid=", "-o", "ppid=", "-o", "pgid="]).output();
    let listing = listing.map(|output| output.stdout).unwrap_or_default();
    let describe = |line: &str| {
        let mut fields = line.split_whitespace().map(str::parse::<i32>);
        Some((fields.next()?.ok()?, fields.next()?.ok()?, fields.next()?.ok()?))
    };
    let processes: Vec<(i32, i32, i32)> = String::from_utf8_lossy(&listing).lines().filter_map(describe).collect();
    let mut groups = BTreeSet::from([group.as_raw_pid()]);
    loop {
        let is_member = |id: i32| processes.iter().any(|(other, _, group)| *other == id && groups.contains(group));
        let leader =
            processes.iter().find(|(id, parent, group)| id == group && !groups.contains(id) && is_member(*parent));
        let Some((id, ..)) = leader else { return groups };
        groups.insert(*id);
    }
}

//! The output of the demo: a table of the members, suggested commands, and a status line above the prompt.

use std::fmt::Write as _;
use std::io::{ErrorKind, IsTerminal as _, Write as _};
use std::path::Path;
use std::time::Duration;

use rustix::process::getpgrp;
use rustix::termios::{tcgetpgrp, tcgetwinsize};

use super::cluster::{Cluster, Summary};
use super::program;

/// Control codes that save the cursor, clear the status line, and restore the cursor.
const TO_STATUS_LINE: &str = "\x1b7\x1b[1A\r\x1b[2K";
const BACK: &str = "\x1b8";

/// The demo's output: a terminal with a status line, or plain lines.
pub struct Screen {
    lively: bool,
    reads_commands: bool,
    /// True if there are a status line and a prompt at the bottom.
    prompted: bool,
    last_status: String,
    closed: bool,
}

/// What the suggested commands depend on.
struct FirstSteps<'s> {
    /// The command that starts this program.
    program: &'s str,
    endpoints: &'s str,
    members: usize,
    /// True if commands can be typed while the demo runs.
    reads_commands: bool,
    directory: &'s Path,
    /// Width of the terminal, if there is one.
    width: Option<usize>,
}

impl Screen {
    /// The status line and the prompt need a terminal for input and output, and one that can move its cursor.
    pub fn new(no_tty: bool) -> Screen {
        let stdin = std::io::stdin();
        let person = stdin.is_terminal();
        // A process in the background would be stopped by the system as soon as it reads from the terminal.
        let in_front = person && tcgetpgrp(&stdin).is_ok_and(|group| group == getpgrp());
        let moves_cursor = std::env::var_os("TERM").is_some_and(|name| name != "dumb");
        let lively = !no_tty && in_front && moves_cursor && std::io::stdout().is_terminal();
        let reads_commands = lively || !person;
        Screen { lively, reads_commands, prompted: false, last_status: String::new(), closed: false }
    }

    /// True if there are a person, a status line and a prompt.
    pub fn is_lively(&self) -> bool {
        self.lively
    }

    /// True if commands are read from standard input.
    pub fn reads_commands(&self) -> bool {
        self.reads_commands
    }

    /// True if the reader has closed the output, as `head` does after its last line.
    pub fn is_closed(&self) -> bool {
        self.closed
    }

    /// Time between two updates of the status.
    pub fn status_interval(&self) -> Duration {
        if self.lively { Duration::from_millis(500) } else { Duration::from_secs(5) }
    }

    /// Prints the table of members and suggested commands.
    pub fn introduce(
        &mut self,
        cluster: &Cluster,
        temporary: bool,
        directory: &Path,
        taken: Option<u16>,
        console: Option<&str>,
        last_tenant: Option<&String>,
    ) {
        let mut text = format!("\n{}\n", table(cluster));
        if let Some(port) = taken {
            let _ = writeln!(text, "Port {port} is in use by another process, so m1 uses a different port.\n");
        }
        if let Some(url) = console {
            let _ = writeln!(text, "Web console, with buttons to inject failures:\n  {url}\n");
        }
        let fate = if temporary { "temporary, deleted on exit" } else { "kept for the next demo" };
        let _ = writeln!(text, "Data: {} ({fate})", directory.display());
        let _ = writeln!(text, "Log:  {}\n", directory.join("demo.log").display());
        let steps = FirstSteps {
            program: &program::command(),
            endpoints: &cluster.endpoints().join(","),
            members: cluster.rows().len(),
            reads_commands: self.reads_commands,
            directory,
            width: width(),
        };
        text.push_str(&steps.text());
        text.extend(last_tenant.map(|last| tenants(cluster, last)));
        text.push('\n');
        text.push_str(program::build_notice());
        if self.reads_commands {
            text.push_str("Type a command here, or help for a list. Ctrl-C ends the demo.\n");
        } else {
            text.push_str("Ctrl-C ends the demo.\n");
        }
        self.print(&text);
    }

    /// Shows the state of the cluster.
    pub fn status(&mut self, summary: &Summary, operations_per_second: Option<u64>) {
        let width = if self.lively { width() } else { None };
        self.status_text(&status_line(summary, operations_per_second, width));
    }

    /// Shows a line as the state of the cluster. It is cut if it would wrap.
    pub fn status_text(&mut self, line: &str) {
        let width = if self.lively { width() } else { None };
        let line: String = line.chars().take(width.map_or(usize::MAX, |width| width.saturating_sub(1))).collect();
        if !self.lively {
            self.print(&format!("{line}\n"));
        } else if self.prompted {
            self.print(&format!("{TO_STATUS_LINE}{line}{BACK}"));
        }
        self.last_status = line;
    }

    /// Prints a message.
    pub fn say(&mut self, text: &str) {
        self.prompted = false;
        self.print(&format!("{text}\n"));
    }

    /// Prints the prompt, below a status line.
    pub fn prompt(&mut self) {
        if self.lively {
            self.print(&format!("\n{}\n> ", self.last_status));
            self.prompted = true;
        }
    }

    /// Prints a last message below the line of the prompt.
    pub fn end(&mut self, text: &str) {
        if self.prompted {
            self.print("\n");
        }
        self.say(text);
    }

    /// Writes immediately. Only a closed pipe counts as an error, because a full disk must not end the members.
    fn print(&mut self, text: &str) {
        let mut out = std::io::stdout().lock();
        let written = out.write_all(text.as_bytes()).and_then(|()| out.flush());
        self.closed |= written.is_err_and(|error| error.kind() == ErrorKind::BrokenPipe);
    }
}

/// What can be tried with tenants, of which `last` is the last.
fn tenants(cluster: &Cluster, last: &str) -> String {
    let (program, endpoints) = (program::command(), cluster.endpoints().join(","));
    let commands = ["tenant list", &format!("ctl --tenant {last} get name"), &format!("tenant show {last}")];
    let commands = commands.map(|command| format!("  {program} {command} --endpoints {endpoints}\n")).concat();
    format!("\nTenants t1 to {last} have separate keyspaces. Idle tenants become dormant after 30 s. Try:\n{commands}")
}

/// Every member: role, term, client URL, data directory.
pub fn table(cluster: &Cluster) -> String {
    let mut text = format!("{:<8}{:<12}{:>4}  {:<24}{}\n", "MEMBER", "ROLE", "TERM", "CLIENT URL", "DATA DIRECTORY");
    for row in cluster.rows() {
        let data_dir = row.data_dir.display();
        let _ = writeln!(text, "{:<8}{:<12}{:>4}  {:<24}{data_dir}", row.name, row.role, row.term, row.client_url);
    }
    text
}

/// The state in one line. On a narrow terminal, the least important numbers are left out, because a line that wraps
/// could not be replaced by the next one.
fn status_line(summary: &Summary, operations_per_second: Option<u64>, width: Option<usize>) -> String {
    let mut parts = vec![
        format!("leader {}", summary.leader.as_deref().unwrap_or("none")),
        format!("term {}", summary.term),
        format!("commit {}", summary.commit),
        format!("applied {}", summary.applied),
        format!("{}/{} running", summary.running, summary.members),
    ];
    parts.extend(operations_per_second.map(|rate| format!("load {rate} ops/s")));
    let fits = |line: &str| width.is_none_or(|width| line.chars().count() < width);
    let mut line = parts.join(" · ");
    for least in [3, 2, 1] {
        if !fits(&line) {
            parts.remove(least);
            line = parts.join(" · ");
        }
    }
    if fits(&line) { line } else { line.chars().take(width.unwrap_or_default().saturating_sub(1)).collect() }
}

impl FirstSteps<'_> {
    /// Commands for another terminal, and ways to make members fail.
    fn text(&self) -> String {
        let FirstSteps { program, members, directory, .. } = self;
        let mut text = self.first_commands();
        if self.reads_commands && *members == 1 {
            text.push_str("\nTry a failure: type `stop 1`, then `start 1`. No data is lost.\n");
        } else if self.reads_commands {
            let _ = writeln!(
                text,
                "\nTry a failure: type `kill leader`, and the cluster elects a new leader. If\n{} of the {members} \
                 members are down, the cluster loses quorum and cannot accept writes.",
                members.div_ceil(2)
            );
        }
        let _ = writeln!(
            text,
            "\nTry a crash: `kill -9 {}` kills all members at once. To recover, run:\n  {program} demo --members \
             {members} --data-dir {}",
            std::process::id(),
            program::quoted(&directory.display().to_string())
        );
        text
    }

    /// The endpoints are part of each command or, if the lines would be too long for the terminal, in an environment
    /// variable.
    fn first_commands(&self) -> String {
        let FirstSteps { program, endpoints, width, .. } = self;
        let commands = |endpoints: &str| {
            format!(
                "  {program} ctl{endpoints} put greeting hello\n  {program} ctl{endpoints} get greeting\n  \
                 etcdctl{endpoints} get greeting\n"
            )
        };
        let whole = commands(&format!(" --endpoints {endpoints}"));
        if width.is_none_or(|width| whole.lines().all(|line| line.chars().count() <= width)) {
            return format!("In another terminal, in this directory:\n{whole}");
        }
        let short = endpoints.replace("http://", "");
        format!("In another terminal, in this directory:\n  export ETCDCTL_ENDPOINTS={short}\n{}", commands(""))
    }
}

/// The width of the terminal for the output.
fn width() -> Option<usize> {
    let size = tcgetwinsize(std::io::stdout()).ok()?;
    Some(usize::from(size.ws_col)).filter(|&columns| columns > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    const ENDPOINTS: &str = "http://127.0.0.1:2379,http://127.0.0.1:22379,http://127.0.0.1:32379";

    fn first_steps(width: Option<usize>) -> String {
        let program = "cargo run --release --";
        let directory = Path::new("/tmp/kontiki-demo-x7Gq2a");
        FirstSteps { program, endpoints: ENDPOINTS, members: 3, reads_commands: true, directory, width }.text()
    }

    #[test]
    fn the_first_steps_fit_into_a_terminal_of_80_columns() {
        let text = first_steps(Some(80));
        for line in text.lines() {
            assert!(line.chars().count() <= 80, "{line}");
        }
        assert!(text.contains("export ETCDCTL_ENDPOINTS=127.0.0.1:2379,127.0.0.1:22379,127.0.0.1:32379\n"), "{text}");
        assert!(text.contains("\n  cargo run --release -- ctl put greeting hello\n"), "{text}");
    }

    #[test]
    fn where_there_is_room_each_command_works_alone() {
        let command = format!("\n  cargo run --release -- ctl --endpoints {ENDPOINTS} put greeting hello\n");
        for width in [None, Some(200)] {
            assert!(first_steps(width).contains(&command));
        }
    }

    #[test]
    fn a_status_line_never_wraps() {
        let big = 123_456_789;
        let leader = Some("m1".to_owned());
        let summary = Summary { leader, term: 12, commit: big, applied: big, running: 3, members: 3 };
        let line = |width| status_line(&summary, Some(54_321), width);
        let whole = "leader m1 · term 12 · commit 123456789 · applied 123456789 · 3/3 running · load 54321 ops/s";
        assert_eq!(line(None), whole);
        assert_eq!(line(Some(80)), "leader m1 · term 12 · commit 123456789 · 3/3 running · load 54321 ops/s");
        assert_eq!(line(Some(40)), "leader m1 · 3/3 running · load 54321 op");
        assert_eq!(line(Some(40)).chars().count(), 39);
    }
}

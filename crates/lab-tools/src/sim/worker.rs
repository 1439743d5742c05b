//! Runs seeds in separate processes, so that a failed assertion ends only one run.

use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Child, ChildStdin, Command, ExitCode, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::Duration;

use kontiki_sim::{Failure, Order, Report};

/// Time after which a run counts as hanging. On a slow machine, a run of the profile storm takes minutes.
const TIMEOUT: Duration = Duration::from_secs(1_200);

/// The property of a failure that does not come from the run: no process could be started.
pub const NO_PROCESS: &str = "a process to run in";

/// Runs orders until there are no more.
pub fn run() -> ExitCode {
    let mut out = std::io::stdout().lock();
    for line in std::io::stdin().lock().lines().map_while(Result::ok) {
        let report = serde_json::from_str::<Order>(&line)
            .map_err(|error| error.to_string())
            .and_then(|order| kontiki_sim::run(&order, None).map_err(|error| error.to_string()))
            .and_then(|report| serde_json::to_string(&report).map_err(|error| error.to_string()));
        let written = match report {
            Ok(report) => writeln!(out, "{report}").and_then(|()| out.flush()),
            Err(error) => {
                eprintln!("kontiki: {error}");
                return ExitCode::FAILURE;
            }
        };
        if written.is_err() {
            break; // the supervisor has ended
        }
    }
    ExitCode::SUCCESS
}

/// A process that runs one order after the other. If it ends, a new one is started.
pub struct Worker(Option<Running>);

struct Running {
    child: Child,
    orders: ChildStdin,
    reports: Receiver<String>,
    words: Receiver<String>,
}

impl Worker {
    /// A worker whose process starts when it is needed.
    pub fn new() -> Worker {
        Worker(None)
    }

    /// Runs an order. If the process ends because of it, that is a failure.
    pub fn run(&mut self, order: &Order) -> Result<Report, Failure> {
        let lost = |what: String| Failure { property: "assertion".to_owned(), at: Duration::ZERO, what };
        let text = serde_json::to_string(order).map_err(|error| lost(error.to_string()))?;
        if self.0.is_none() {
            let no_process = |error| Failure {
                property: NO_PROCESS.to_owned(),
                at: Duration::ZERO,
                what: format!("cannot start a worker process: {error}"),
            };
            self.0 = Some(start().map_err(no_process)?);
        }
        let Some(running) = &mut self.0 else { return Err(lost("no worker process is running".to_owned())) };
        let asked = writeln!(running.orders, "{text}").and_then(|()| running.orders.flush());
        let answer =
            asked.map_err(|_| RecvTimeoutError::Disconnected).and_then(|()| running.reports.recv_timeout(TIMEOUT));
        match answer.map(|line| serde_json::from_str(&line)) {
            Ok(Ok(report)) => Ok(report),
            Ok(Err(error)) => Err(lost(format!("cannot parse the worker's report: {error}"))),
            Err(error) => {
                let mut words = String::new();
                if let Some(mut running) = self.0.take() {
                    let _ = running.child.kill(); // it may have ended
                    let _ = running.child.wait();
                    words = running.words.recv().unwrap_or_default();
                }
                Err(match error {
                    RecvTimeoutError::Timeout => Failure {
                        property: "ends".to_owned(),
                        at: Duration::ZERO,
                        what: format!("the run did not finish within {TIMEOUT:?}"),
                    },
                    RecvTimeoutError::Disconnected => lost(words.trim().to_owned()),
                })
            }
        }
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        if let Some(mut running) = self.0.take() {
            drop(running.orders);
            let _ = running.child.wait();
        }
    }
}

fn start() -> std::io::Result<Running> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["sim", "--worker"]).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn()?;
    let missing = || std::io::Error::other("the worker process has no pipes");
    let orders = child.stdin.take().ok_or_else(missing)?;
    let out = child.stdout.take().ok_or_else(missing)?;
    let mut errors = child.stderr.take().ok_or_else(missing)?;
    let (report, reports) = channel();
    std::thread::spawn(move || {
        for line in BufReader::new(out).lines().map_while(Result::ok) {
            if report.send(line).is_err() {
                break;
            }
        }
    });
    let (word, words) = channel();
    std::thread::spawn(move || {
        let mut text = Vec::new();
        let _ = errors.read_to_end(&mut text); // in case of an error, the part that was read is used
        let _ = word.send(String::from_utf8_lossy(&text).into_owned());
    });
    Ok(Running { child, orders, reports, words })
}

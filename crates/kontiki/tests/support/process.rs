//! A process that ends with its test, and waiting with a time limit.

use std::fs::File;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use super::{PATIENCE, POLL};

/// A process that is killed when this is dropped.
pub struct Process {
    child: Child,
    /// Its output, if that goes to a pipe.
    lines: Option<Receiver<String>>,
}

impl Process {
    pub fn start(command: &mut Command) -> Process {
        let mut child = command.spawn().unwrap();
        let lines = child.stdout.take().map(BufReader::new).map(|output| {
            let (sender, lines) = channel();
            std::thread::spawn(move || output.lines().map_while(Result::ok).try_for_each(|line| sender.send(line)));
            lines
        });
        Process { child, lines }
    }

    /// Starts a process without input. Its output and its errors are appended to a file.
    pub fn with_log(command: &mut Command, log: &Path) -> Process {
        let log = File::options().create(true).append(true).open(log).unwrap();
        Process::start(command.stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log))
    }

    pub fn id(&self) -> Pid {
        Pid::from_child(&self.child)
    }

    pub fn signal(&self, signal: Signal) {
        kill_process(self.id(), signal).unwrap();
    }

    /// The exit status, if the process has ended.
    pub fn exited(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().unwrap()
    }

    /// Waits until the process ends.
    #[track_caller]
    pub fn ended(&mut self) -> ExitStatus {
        eventually(|| self.exited().ok_or_else(|| "the process does not end".to_owned()))
    }

    /// Sends a signal, and waits until the process has ended.
    #[track_caller]
    pub fn end(&mut self, signal: Signal) -> ExitStatus {
        self.signal(signal);
        // Tests kill several processes in a row, and the others should have no time to react.
        if signal == Signal::KILL { self.child.wait().unwrap() } else { self.ended() }
    }

    /// Writes a line to its input, which must be a pipe.
    pub fn tell(&mut self, line: &str) {
        writeln!(self.child.stdin.as_mut().unwrap(), "{line}").unwrap();
    }

    /// The next lines of its output, up to one with these words.
    pub fn read_until(&self, words: &str) -> String {
        let (lines, mut text) = (self.lines.as_ref().expect("the output goes to a pipe"), String::new());
        while !text.contains(words) {
            text += &(lines.recv_timeout(PATIENCE).unwrap_or_else(|_| panic!("no {words:?} in {text}")) + "\n");
        }
        text
    }

    /// Closes the pipe of its output, as soon as the next line arrives.
    pub fn stop_reading(&mut self) {
        self.lines = None;
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill(); // also ends a paused process
        let _ = self.child.wait();
    }
}

/// Repeats an attempt until it succeeds. After [`PATIENCE`], the test fails with its last error.
#[track_caller]
pub fn eventually<T>(mut attempt: impl FnMut() -> Result<T, String>) -> T {
    let began = Instant::now();
    loop {
        match attempt() {
            Ok(result) => return result,
            Err(why) => assert!(began.elapsed() < PATIENCE, "{why}"),
        }
        std::thread::sleep(pause_after(began.elapsed()));
    }
}

/// The same for an attempt that is asynchronous.
pub async fn wait_for<T>(mut attempt: impl AsyncFnMut() -> Result<T, String>) -> T {
    let began = Instant::now();
    loop {
        match attempt().await {
            Ok(result) => return result,
            Err(why) => assert!(began.elapsed() < PATIENCE, "{why}"),
        }
        tokio::time::sleep(pause_after(began.elapsed())).await;
    }
}

/// The pause between two attempts grows with the wait. Many attempts start a process, and take CPU time from the members.
fn pause_after(waited: Duration) -> Duration {
    (waited / 8).clamp(POLL, Duration::from_millis(400))
}

/// Waits until a condition holds.
#[track_caller]
pub fn until(what: &str, mut holds: impl FnMut() -> bool) {
    eventually(|| if holds() { Ok(()) } else { Err(format!("this did not happen: {what}")) });
}

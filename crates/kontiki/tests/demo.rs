//! Tests of `kontiki demo`: its ports, the commands that it suggests, and how it ends.

use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use rustix::process::Signal;

use crate::support::{Process, consecutive_ports, demo, eventually, run, try_out};

/// A demo whose output is read line by line.
struct Demo {
    process: Process,
    /// Everything that was printed until the demo was ready.
    introduction: String,
    directory: tempfile::TempDir,
}

impl Demo {
    /// Starts a demo of one member and waits until it is ready.
    fn start(arguments: &[&str]) -> Demo {
        let directory = tempfile::tempdir().unwrap();
        let process = Process::start(demo(directory.path()).arg("--members=1").args(arguments).stdin(Stdio::null()));
        Demo { introduction: process.read_until("Ctrl-C ends"), process, directory }
    }

    /// The rest of the first line that begins like this.
    fn line(&self, start: &str) -> &str {
        self.introduction
            .lines()
            .find_map(|line| line.strip_prefix(start))
            .unwrap_or_else(|| panic!("{}", self.introduction))
    }

    fn data(&self) -> PathBuf {
        self.line("Data: ").split_once(" (temporary").unwrap().0.into()
    }

    /// Waits until the demo has ended without an error, and has deleted its data.
    fn has_ended(&mut self, data: &Path) {
        let status = self.process.ended();
        assert!(status.success(), "{status}");
        assert!(!data.exists());
    }
}

#[test]
fn the_suggested_commands_work_where_the_demo_was_started() {
    // The demo also takes the following ports: one for its member's peers, and one for its page.
    let port = consecutive_ports(3)[0];
    let mut demo = Demo::start(&[&format!("--port={port}")]);
    let commands = demo.introduction.lines().filter(|line| line.contains(" ctl ")).collect::<Vec<_>>();
    let expected = format!(" ctl --endpoints http://127.0.0.1:{port} put greeting hello");
    assert!(commands[0].ends_with(&expected), "{}", demo.introduction);
    assert_eq!(try_out(&demo.introduction, " ctl ", demo.directory.path()), ["OK\n", "greeting\nhello\n"]);
    let data = demo.data();
    assert!(data.exists());
    demo.process.signal(Signal::INT);
    demo.has_ended(&data);
}

#[test]
fn the_suggested_commands_show_the_tenants() {
    let demo = Demo::start(&["--port=0", "--tenants=5"]);
    let outputs = try_out(&demo.introduction, " tenant ", demo.directory.path());
    assert!(outputs[0].lines().count() == 5 && outputs[1].contains("t5"), "{outputs:?}");
    assert_eq!(try_out(&demo.introduction, " --tenant ", demo.directory.path()), ["name\nt5\n"]);
}

#[test]
fn a_demo_ends_with_its_terminal_its_reader_or_a_signal() {
    // Under `nohup`, a demo continues without its terminal. It inherits that from this test.
    let hangup = (!kontiki_world::platform::current().ignores_hangup()).then_some(Some(Signal::HUP));
    for signal in [Some(Signal::TERM), None].into_iter().chain(hangup) {
        let mut demo = Demo::start(&["--port=0", "--no-tty"]);
        let data = demo.data();
        match signal {
            Some(signal) => demo.process.signal(signal),
            None => demo.process.stop_reading(),
        }
        demo.has_ended(&data);
    }
}

/// The processes that this one has started.
#[cfg(target_os = "linux")]
fn children(parent: u32) -> Vec<u32> {
    let parent_of = |pid: u32| -> Option<u32> {
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
        stat.rsplit_once(") ")?.1.split(' ').nth(1)?.parse().ok()
    };
    let all = std::fs::read_dir("/proc").unwrap().flatten();
    let all = all.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    all.filter(|pid| parent_of(*pid) == Some(parent)).collect()
}

#[cfg(target_os = "linux")]
#[test]
fn members_end_with_a_demo_that_is_killed_and_a_new_one_continues() {
    let data = tempfile::tempdir().unwrap();
    let place = format!("--data-dir={}", data.path().display());
    let mut demo = Demo::start(&["--port=0", &place]);
    let members = children(demo.process.id().as_raw_pid().unsigned_abs());
    assert_eq!(members.len(), 1);
    demo.process.end(Signal::KILL);
    let again = Demo::start(&[&place]);
    assert_eq!(again.line("Data: "), demo.line("Data: "));
    let url =
        |demo: &Demo| demo.line("m1 ").split_whitespace().find(|word| word.starts_with("http:")).map(str::to_owned);
    assert_eq!(url(&again), url(&demo));
    // In a container there may be nobody who asks for the exit code, and the process remains as a zombie.
    let left = std::fs::read_to_string(format!("/proc/{}/stat", members[0]));
    assert!(left.as_ref().is_ok_and(|stat| stat.contains(") Z ")) || left.is_err(), "{left:?}");
}

/// The status and the body of the response to a request with these headers.
#[cfg(feature = "console")]
fn ask(port: &str, request: &str, headers: &str) -> (u16, String) {
    use std::io::{Read as _, Write as _};
    let mut stream = std::net::TcpStream::connect(format!("127.0.0.1:{port}")).unwrap();
    write!(stream, "{request} HTTP/1.1\r\nConnection: close\r\n{headers}\r\n").unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    (head.split(' ').nth(1).unwrap().parse().unwrap(), body.to_owned())
}

#[test]
#[cfg(feature = "console")]
fn only_the_page_with_the_key_can_make_members_fail() {
    let demo = Demo::start(&["--port=0", "--no-tty"]);
    let (port, key) = demo.line("  http://127.0.0.1:").split_once("/ui/#key=").unwrap();
    let host = format!("Host: 127.0.0.1:{port}\r\n");
    let with_key = format!("{host}Authorization: {key}\r\n");
    assert_eq!(ask(port, "GET /ui/", &host).0, 200);
    assert_eq!(ask(port, "GET /ui/", "Host: evil.example\r\n").0, 421, "a name that was pointed to this address");
    assert_eq!(ask(port, "POST /ui/demo/kill/m1", &host).0, 401);
    assert_eq!(ask(port, "GET /ui/demo/kill/m1", &with_key).0, 404, "reading changes nothing");
    // A member that is slow to respond has no role for the moment.
    eventually(|| {
        let (status, body) = ask(port, "GET /ui/demo/members", &with_key);
        assert_eq!(status, 200, "{body}");
        body.contains("\"role\":\"leader\"").then_some(()).ok_or(body)
    });
    let (status, body) = ask(port, "POST /ui/demo/kill/m1", &with_key);
    assert!(status == 200 && body.contains("m1 was killed"), "{body}");
    let (status, body) = ask(port, "POST /ui/demo/kill/m1", &with_key);
    assert!(status == 409 && body.contains("already stopped"), "{body}");
    assert!(ask(port, "GET /ui/demo/members", &with_key).1.contains("\"role\":\"stopped\""));
}

#[test]
fn a_port_that_is_taken_is_refused_with_a_way_out() {
    let directory = tempfile::tempdir().unwrap();
    let held = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = format!("--port={}", held.local_addr().unwrap().port());
    let (status, _, error) = run(directory.path(), &["demo", &port]);
    assert_eq!(status.code(), Some(1));
    assert!(error.contains("in use by another process; choose a different port"), "{error}");
}

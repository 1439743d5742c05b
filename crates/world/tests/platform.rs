//! The contract of [`Platform`]. Each test runs once for every implementation that this system has.
//!
//! This is a test program of its own because it starts child processes, which briefly inherit the file locks of other tests.
#![allow(clippy::unwrap_used)]

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::os::unix::fs::FileExt as _;
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, SystemTime};

use kontiki_world::platform::*;

const PLATFORMS: &[&dyn Platform] = &[
    #[cfg(target_os = "linux")]
    &Linux,
    &Portable,
];

macro_rules! contract {
    ($($test:ident),* $(,)?) => {
        #[cfg(target_os = "linux")]
        mod linux {
            $(#[test] fn $test() { super::$test(&super::Linux) })*
        }
        mod portable {
            $(#[test] fn $test() { super::$test(&super::Portable) })*
        }
    };
}

contract!(
    allocation_extends_with_zeros_and_never_shrinks,
    advice_leaves_the_content_unchanged,
    a_cached_read_is_complete_or_fails,
    a_reopened_file_has_its_own_offset,
    a_socket_is_reached_by_its_name,
    the_open_files_limit_is_raised_from_the_default_of_macos,
    other_threads_keep_their_priority,
    a_child_exits_with_its_parent,
    an_ignored_hangup_is_detected,
    own_usage_is_reported,
    detailed_statistics_exist_exactly_on_linux,
);

fn file_with(content: &[u8]) -> File {
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(content).unwrap();
    file
}

fn content_of(file: &File) -> Vec<u8> {
    let mut content = vec![0; file.metadata().unwrap().len() as usize];
    file.read_exact_at(&mut content, 0).unwrap();
    content
}

fn a_cached_read_is_complete_or_fails(platform: &dyn Platform) {
    let file = file_with(b"entries");
    let mut buffer = [0; 4];
    // Some file systems do not support such reads at all.
    if platform.read_cached_at(&file, &mut buffer, 2) {
        assert_eq!(&buffer, b"trie");
    }
    assert!(!platform.read_cached_at(&file, &mut buffer, 5));
}

fn allocation_extends_with_zeros_and_never_shrinks(platform: &dyn Platform) {
    let file = file_with(b"entries");
    platform.allocate(&file, 3).unwrap();
    assert_eq!(content_of(&file), b"entries");
    platform.allocate(&file, 10).unwrap();
    assert_eq!(content_of(&file), b"entries\0\0\0");
}

/// Only for the fallback, because `fallocate` would really fill the disk before it fails.
#[test]
fn the_fallback_refuses_to_allocate_more_than_is_free() {
    let file = file_with(b"entries");
    assert_eq!(Portable.allocate(&file, 1 << 62).unwrap_err().kind(), io::ErrorKind::StorageFull);
    assert_eq!(content_of(&file), b"entries");
}

fn advice_leaves_the_content_unchanged(platform: &dyn Platform) {
    let file = file_with(b"not synced yet");
    let beyond_the_end = Advice::WillNeed { offset: 4, len: u64::MAX };
    for advice in [Advice::Random, Advice::WillNeed { offset: 0, len: 0 }, beyond_the_end, Advice::DontNeed] {
        platform.advise(&file, advice);
        assert_eq!(content_of(&file), b"not synced yet", "{advice:?}");
    }
}

fn a_reopened_file_has_its_own_offset(platform: &dyn Platform) {
    let file = file_with(b"snapshot");
    let path = platform.reopen_path(&file);
    assert_eq!(path.is_some(), platform.is_linux());
    if let Some(path) = path {
        assert!(is_descriptor_path(&path));
        assert_eq!(fs::read(path).unwrap(), b"snapshot");
    }
}

fn a_socket_is_reached_by_its_name(platform: &dyn Platform) {
    let dir = tempfile::tempdir().unwrap();
    let address = platform.socket_address(dir.path().join("notify").as_os_str()).unwrap();
    let receiver = UnixDatagram::bind_addr(&address).unwrap();
    UnixDatagram::unbound().unwrap().send_to(b"READY=1", dir.path().join("notify")).unwrap();
    assert_eq!(receiver.recv(&mut [0; 16]).unwrap(), 7);

    let is_abstract = platform.socket_address("@notify".as_ref()).unwrap().as_pathname().is_none();
    assert_eq!(is_abstract, platform.is_linux());
    let too_long = platform.socket_address("x".repeat(200).as_ref());
    assert_eq!(too_long.unwrap_err().kind(), io::ErrorKind::InvalidInput);
}

/// Tests of process-wide state run this test program again, as `"$@"` in a shell script, and [`child`] performs `action` there.
fn in_child(platform: &dyn Platform, script: &str, action: &str) -> Command {
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", script, "sh"]).arg(std::env::current_exe().unwrap());
    shell.args(["--exact", "child", "--ignored", "--nocapture"]);
    shell.env("CHILD_PLATFORM", format!("{platform:?}")).env("CHILD_ACTION", action);
    shell.stdout(Stdio::null()).stderr(Stdio::piped());
    shell
}

fn answer_of(mut child: Command) -> String {
    let output = child.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stderr).unwrap().trim().to_owned()
}

#[test]
#[ignore = "other tests run it as a child process"]
fn child() {
    let Ok(name) = std::env::var("CHILD_PLATFORM") else { return };
    let platform = PLATFORMS.iter().find(|platform| format!("{platform:?}") == name).unwrap();
    match std::env::var("CHILD_ACTION").unwrap().as_str() {
        "raise" => {
            let limit = platform.raise_open_files_limit().unwrap();
            assert_eq!(limit, open_files_limit());
            assert_eq!(limit, platform.raise_open_files_limit().unwrap(), "a second call changes nothing");
            let files: Vec<File> = (0..300).map(|_| File::open("/dev/null").unwrap()).collect();
            eprintln!("{} files", files.len());
        }
        "priority" => {
            let before = rustix::process::getpriority_process(None).unwrap();
            std::thread::spawn(|| platform.lower_thread_priority(3)).join().unwrap();
            eprintln!("changed by {}", rustix::process::getpriority_process(None).unwrap() - before);
        }
        "hangup" => eprintln!("{}", platform.ignores_hangup()),
        "selected" => eprintln!("{:?}", current()),
        "outlive" => {
            assert!(!platform.exit_with_parent(std::process::id()), "a process is not its own parent");
            assert!(platform.own_executable().unwrap().is_file());
            eprintln!("{}", platform.exit_with_parent(std::os::unix::process::parent_id()));
            std::thread::sleep(Duration::from_secs(60));
            eprintln!("survived");
        }
        action => panic!("unknown action {action}"),
    }
}

fn the_open_files_limit_is_raised_from_the_default_of_macos(platform: &dyn Platform) {
    assert_eq!(answer_of(in_child(platform, r#"ulimit -S -n 256 && exec "$@""#, "raise")), "300 files");
}

fn other_threads_keep_their_priority(platform: &dyn Platform) {
    assert_eq!(answer_of(in_child(platform, r#"exec "$@""#, "priority")), "changed by 0");
}

fn a_child_exits_with_its_parent(platform: &dyn Platform) {
    let mut parent = in_child(platform, r#""$@" & wait"#, "outlive").spawn().unwrap();
    let mut output = BufReader::new(parent.stderr.take().unwrap());
    let mut is_watching = String::new();
    output.read_line(&mut is_watching).unwrap();
    parent.kill().unwrap();
    parent.wait().unwrap();
    assert_eq!(is_watching, "true\n");
    // The pipe is closed when the child has exited too.
    let mut rest = String::new();
    output.read_to_string(&mut rest).unwrap();
    assert_eq!(rest, "");
}

fn an_ignored_hangup_is_detected(platform: &dyn Platform) {
    assert_eq!(answer_of(in_child(platform, r#"trap '' HUP; exec "$@""#, "hangup")), "true");
    // This test may itself run under `nohup`. A signal with a handler is reset to its default action in a child.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build().unwrap();
    let _context = runtime.enter();
    let _handler = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::hangup()).unwrap();
    assert_eq!(answer_of(in_child(platform, r#"exec "$@""#, "hangup")), "false");
}

fn own_usage_is_reported(platform: &dyn Platform) {
    while thread_cpu_time() < Duration::from_millis(30) {
        std::hint::spin_loop();
    }
    let _open: Vec<File> = (0..20).map(|_| File::open("/dev/null").unwrap()).collect();
    let usage = platform.own_usage();
    assert!(usage.cpu_seconds.unwrap() >= 0.01, "{usage:?}");
    assert!(usage.descriptors.unwrap() >= 20, "{usage:?}");
    assert_eq!(usage.descriptors_max, open_files_limit());
    let age = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs_f64() - usage.start_seconds.unwrap();
    assert!((-2.0..86_400.0).contains(&age), "{usage:?}");
}

fn detailed_statistics_exist_exactly_on_linux(platform: &dyn Platform) {
    let is_linux = platform.is_linux();
    assert_eq!(platform.own_usage().resident_bytes.is_some_and(|bytes| bytes > 0), is_linux);
    assert_eq!(platform.process_usage(std::process::id()).is_some_and(|usage| usage.resident_bytes > 0), is_linux);
    assert_eq!(platform.process_usage(u32::MAX), None);
    assert_eq!(platform.threads().iter().any(|thread| thread.state == "R"), is_linux);
    assert_eq!(platform.machine().memory_bytes.is_some(), is_linux);
    assert_eq!(platform.mount_table().is_ok(), is_linux);
    assert_eq!(platform.diagnostic_files().iter().any(|path| Path::new(path).exists()), is_linux);
    let has_schedstat = Path::new("/proc/thread-self/schedstat").exists(); // a kernel build option
    assert_eq!(platform.thread_queued().is_some(), is_linux && has_schedstat);
}

#[test]
fn the_environment_selects_the_fallback_only_with_debug_assertions() {
    let native = format!("{:?}", PLATFORMS[0]);
    let selected = |value: &str| {
        let mut child = in_child(&Portable, r#"exec "$@""#, "selected");
        child.env("KONTIKI_TEST_PLATFORM", value);
        answer_of(child)
    };
    assert_eq!(selected(""), native);
    assert_eq!(selected("portable"), if cfg!(debug_assertions) { "Portable" } else { &native });
}

#[test]
#[cfg(any(target_os = "linux", target_vendor = "apple"))]
fn two_directories_are_exchanged() {
    let dir = tempfile::tempdir().unwrap();
    let old = dir.path().join("old");
    let new = dir.path().join("new");
    fs::create_dir_all(old.join("from-old")).unwrap();
    fs::create_dir_all(new.join("from-new")).unwrap();
    exchange(&old, &new).unwrap();
    assert!(old.join("from-new").exists() && new.join("from-old").exists());
    assert_eq!(exchange(&old, &dir.path().join("missing")).unwrap_err().kind(), io::ErrorKind::NotFound);
}

#[test]
#[cfg(not(target_os = "macos"))]
fn a_browser_is_opened_only_in_a_graphical_session() {
    assert_eq!(browser_opener(|name| name == "DISPLAY"), Some("xdg-open"));
    assert_eq!(browser_opener(|name| name == "WAYLAND_DISPLAY"), Some("xdg-open"));
    assert_eq!(browser_opener(|name| name == "HOME"), None);
}

//! Why the demo cannot run.

use std::io::ErrorKind;
use std::path::PathBuf;
use std::time::Duration;

use kontiki_cli::logging::LogError;
use kontiki_cli::process::SystemError;

/// Longest time for the first election.
pub const ELECTION_TIMEOUT: Duration = Duration::from_secs(30);

/// Why the demo cannot run.
#[derive(Debug, thiserror::Error)]
pub enum DemoError {
    #[error("{path}: {problem} ({source})", path = path.display())]
    Directory { path: PathBuf, problem: &'static str, source: std::io::Error },
    #[error(
        "{path}: this directory contains a demo with {found} {kind}; use --{kind} {found}, or a different --data-dir",
        path = path.display()
    )]
    OtherSize { path: PathBuf, found: usize, kind: &'static str },
    #[error(
        "{path}: this data directory belongs to a regular member or store, not to a demo; use a different --data-dir",
        path = path.display()
    )]
    RealData { path: PathBuf },
    #[error("{flag} applies only to the sharded store: add --sharded")]
    NotSharded { flag: String },
    #[error("{0}")]
    Stores(String),
    #[error(
        "{path}: this is not a valid demo configuration file ({source}); use a different --data-dir",
        path = path.display()
    )]
    Plan { path: PathBuf, source: serde_json::Error },
    #[error(
        "{path}: another demo{holder} is running in this directory; stop that demo first, or use a different \
         --data-dir",
        path = path.display()
    )]
    Taken { path: PathBuf, holder: String },
    #[error("--port {port}: {}; choose a different port, or omit --port to use any free port", reason(source))]
    Port { port: u16, source: std::io::Error },
    #[error(
        "port {port}, the peer port of {name}, is in use by another process; stop that process, or start a new demo \
         with a different --data-dir"
    )]
    PeerPort { port: u16, name: String },
    #[error("cannot find a free port ({0})")]
    NoPort(std::io::Error),
    #[error("cannot create the tenants: {0}")]
    Tenants(String),
    #[error("member {name}: {problem}")]
    Member { name: String, problem: String },
    #[error(
        "the members did not elect a leader within {} s; see the log in {log}",
        ELECTION_TIMEOUT.as_secs(),
        log = log.display()
    )]
    NoLeader { log: PathBuf },
    #[error(transparent)]
    Log(#[from] LogError),
    #[error(transparent)]
    System(#[from] SystemError),
}

fn reason(error: &std::io::Error) -> String {
    match error.kind() {
        ErrorKind::AddrInUse => "this port is in use by another process".to_owned(),
        ErrorKind::PermissionDenied => "permission to listen on this port was denied".to_owned(),
        _ => format!("cannot listen on this port ({error})"),
    }
}

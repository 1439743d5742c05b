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
    #[error("{path}: this directory contains a demo of {found} {kind}; use --{kind} {found}, or another --data-dir", path = path.display())]
    OtherSize { path: PathBuf, found: usize, kind: &'static str },
    #[error("{path}: this is the data directory of a member or a store, not of a demo; use another --data-dir", path = path.display())]
    RealData { path: PathBuf },
    #[error("{flag} is for the sharded store: add --sharded")]
    NotSharded { flag: String },
    #[error("{0}")]
    Stores(String),
    #[error("{path}: this is not the plan of a demo ({source}); use another --data-dir", path = path.display())]
    Plan { path: PathBuf, source: serde_json::Error },
    #[error("{path}: another demo{holder} is running in this directory; end it first, or use another --data-dir", path = path.display())]
    Taken { path: PathBuf, holder: String },
    #[error("--port {port}: {}; choose another port, or leave --port out to use any free one", reason(source))]
    Port { port: u16, source: std::io::Error },
    #[error(
        "port {port}, where the other members reach {name}, is in use by another process; end that process, or start a \
         new demo with another --data-dir"
    )]
    PeerPort { port: u16, name: String },
    #[error("the system has no free port ({0})")]
    NoPort(std::io::Error),
    #[error("cannot create the tenants: {0}")]
    Tenants(String),
    #[error("member {name}: {problem}")]
    Member { name: String, problem: String },
    #[error("the members elected no leader within {} s; their log is {log}", ELECTION_TIMEOUT.as_secs(), log = log.display())]
    NoLeader { log: PathBuf },
    #[error(transparent)]
    Log(#[from] LogError),
    #[error(transparent)]
    System(#[from] SystemError),
}

fn reason(error: &std::io::Error) -> String {
    match error.kind() {
        ErrorKind::AddrInUse => "this port is in use by another process".to_owned(),
        ErrorKind::PermissionDenied => "this user may not open the port".to_owned(),
        _ => format!("the port cannot be opened ({error})"),
    }
}

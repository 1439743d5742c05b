//! `kontiki server`: runs one member.

use std::process::ExitCode;
use std::time::Duration;

use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::config::ServerConfig;
use crate::config::report::report;
use crate::discovery::DiscoveryError;
use crate::flags::{self, ConfigError, FlagError, Request};
use crate::logging::LogError;
use crate::url::joined;
use crate::version;

pub mod member;
pub mod notify;
pub mod panics;
pub mod ports;

use member::{Member, MemberError};
use ports::Ports;

/// Why a member did not start, or why it stopped.
#[derive(Debug, thiserror::Error)]
enum ServerError {
    #[error(transparent)]
    Flag(#[from] FlagError),
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error(transparent)]
    Discovery(#[from] DiscoveryError),
    #[error(transparent)]
    Log(#[from] LogError),
    #[error(transparent)]
    Start(#[from] MemberError),
    #[error("{0}")]
    Failed(String),
    #[error(transparent)]
    System(#[from] SystemError),
}

/// Runs a member until a signal or a failure ends it.
pub fn run(words: &[String]) -> ExitCode {
    match start(words) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("kontiki: {error}");
            ExitCode::FAILURE
        }
    }
}

fn start(words: &[String]) -> Result<(), ServerError> {
    let settings = match flags::read(words, &environment())? {
        Request::Serve(settings) => settings,
        Request::Help => {
            print!("{}", flags::help());
            return Ok(());
        }
        Request::Version => {
            print!("{}", version::text());
            return Ok(());
        }
    };
    panics::report();
    let mut config = ServerConfig::settle(&settings)?;
    config.log.start()?;
    for warning in &config.warnings {
        tracing::warn!("{warning}");
    }
    let runtime = runtime()?;
    let ended = runtime.block_on(serve(&mut config));
    // A thread may wait for a disk that does not respond. It must not keep the process running.
    runtime.shutdown_timeout(THREADS_PATIENCE);
    ended
}

/// Longest time for a clean stop, in which a member completes running calls, hands over its leadership and saves its
/// state. Service managers kill a process after 10 seconds or later.
const STOP_PATIENCE: Duration = Duration::from_secs(8);
/// Longest time for threads to end after that.
const THREADS_PATIENCE: Duration = Duration::from_millis(500);

/// Time after which an idle thread for blocking work ends. Such a thread frees the memory that a checkpoint replaces.
/// When it ends, the allocator returns memory to the system that has been free for a second.
const IDLE_THREADS: Duration = Duration::from_millis(1_200);

/// The runtime for the network. It has as many threads as half of the cores, or as `TOKIO_WORKER_THREADS` says. The
/// store has its own threads for consensus and disk. Fewer threads handle more events at a time and wake each other
/// less often; docs/internals/performance.md has the figures.
pub fn runtime() -> Result<tokio::runtime::Runtime, SystemError> {
    let cores = std::thread::available_parallelism().map_or(2, usize::from);
    let told = std::env::var("TOKIO_WORKER_THREADS").ok().and_then(|threads| threads.parse().ok());
    let threads = told.filter(|&threads| threads > 0).unwrap_or_else(|| (cores / 2).clamp(1, 8));
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let built = builder.worker_threads(threads).thread_keep_alive(IDLE_THREADS).enable_all().build();
    built.map_err(|source| SystemError { what: "threads for the network", source })
}

/// The operating system refused something that does not depend on a flag.
#[derive(Debug, thiserror::Error)]
#[error("the operating system refused {what}: {source}")]
pub struct SystemError {
    what: &'static str,
    source: std::io::Error,
}

/// Finds the other members of a new cluster if the flags do not contain them. A member with data knows them already.
async fn discover(config: &mut ServerConfig) -> Result<(), ServerError> {
    let wanted = !config.has_data() && !config.force_new_cluster;
    let Some(discovery) = config.discovery.clone().filter(|_| wanted) else { return Ok(()) };
    // The other members rely on a member that has registered, so its directory is checked first.
    kontiki_store::prepare_directory(&config.data_dir, config.wal_dir.as_deref()).map_err(MemberError::from)?;
    let found = discovery.find(&config.name, &config.advertise_peer).await?;
    Ok(config.found(&found)?)
}

async fn serve(config: &mut ServerConfig) -> Result<(), ServerError> {
    let mut signals = Signals::listen()?;
    if let Err(error) = kontiki_server::raise_open_files_limit() {
        tracing::warn!(%error, "cannot raise the limit of open files; every connection needs one");
    }
    let ports = Ports::open(config)?;
    tokio::select! {
        found = discover(config) => found?,
        name = signals.next() => {
            tracing::info!(signal = name, "stopping before the other members were found");
            return Ok(());
        }
    }
    let config = &*config;
    tracing::info!(
        name = config.name,
        data_dir = %config.data_dir.display(),
        listen_peer_urls = joined(&config.listen_peer),
        listen_client_urls = joined(&config.listen_client),
        advertise_client_urls = joined(&config.advertise_client),
        version = version::NUMBER,
        "starting a member"
    );
    report(config);
    check_file_limit().map_err(ServerError::Failed)?;
    let member = tokio::select! {
        member = Member::start(config, ports) => member?,
        name = signals.next() => {
            tracing::info!(signal = name, "stopping before the start was complete");
            return Ok(());
        }
    };
    crate::ctl::restore::end_repetition(&config.data_dir);
    let announced = async {
        member.until_ready().await;
        tracing::info!(address = joined(&config.listen_client), "ready to serve client requests");
        tracing::info!("serving client traffic");
        notify::ready();
        std::future::pending::<()>().await;
    };
    let failure = tokio::select! {
        () = announced => None,
        reason = member.failed() => Some(reason),
        name = signals.next() => {
            tracing::info!(signal = name, "stopping");
            None
        }
    };
    if let Some(reason) = failure {
        // Nothing can be saved any more, and the member's threads may wait for the failed disk.
        std::mem::forget(member);
        return Err(ServerError::Failed(reason));
    }
    tokio::select! {
        () = member.stop() => tracing::info!("stopped"),
        name = signals.next() => {
            tracing::warn!(signal = name, "received a second signal: ending the process now");
            std::process::exit(1); // everything acknowledged is on disk; the next start replays the log
        }
        () = tokio::time::sleep(STOP_PATIENCE) => {
            tracing::warn!(
                after = ?STOP_PATIENCE,
                "this member cannot stop cleanly, perhaps because its disk is full or does not respond: ending the \
                 process now. No acknowledged write is lost"
            );
            std::process::exit(1);
        }
    }
    Ok(())
}

/// Smallest file size limit for a member, because a segment of its log can be that large.
const FILE_BYTES_MIN: u64 = 20 << 20;

/// Checks the system's limit for the size of files.
pub fn check_file_limit() -> Result<(), String> {
    let Some(bytes) = rustix::process::getrlimit(rustix::process::Resource::Fsize).current else { return Ok(()) };
    if bytes < FILE_BYTES_MIN {
        return Err(format!(
            "the largest file that this process may write has {bytes} bytes, but a member needs {FILE_BYTES_MIN}: \
             raise the limit (ulimit -f unlimited, or LimitFSIZE=infinity in a systemd unit)"
        ));
    }
    tracing::warn!(
        bytes,
        "the size of this process's files is limited (ulimit -f): when the state file reaches the limit, writes are \
         refused"
    );
    Ok(())
}

/// The signals that stop the process cleanly.
pub struct Signals {
    interrupt: Signal,
    terminate: Signal,
    /// Sent if a file would exceed the size limit. It is caught and ignored, so that the write fails as on a full disk
    /// instead of ending the process.
    _too_long: Signal,
}

impl Signals {
    /// From now on, these signals no longer end the process, but are returned by [`Signals::next`].
    pub fn listen() -> Result<Signals, SystemError> {
        let hear = |kind| signal(kind).map_err(|source| SystemError { what: "to deliver signals", source });
        Ok(Signals {
            interrupt: hear(SignalKind::interrupt())?,
            terminate: hear(SignalKind::terminate())?,
            _too_long: hear(SignalKind::from_raw(rustix::process::Signal::XFSZ.as_raw()))?,
        })
    }

    /// Waits for the next signal. This function is cancel-safe.
    pub async fn next(&mut self) -> &'static str {
        tokio::select! {
            _ = self.interrupt.recv() => "SIGINT",
            _ = self.terminate.recv() => "SIGTERM",
        }
    }
}

fn environment() -> Vec<(String, String)> {
    std::env::vars_os()
        .map(|(key, value)| (key.to_string_lossy().into_owned(), value.to_string_lossy().into_owned()))
        .collect()
}

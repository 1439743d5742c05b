//! What a process that serves needs from the operating system: threads, signals and limits.

use std::time::Duration;

pub use kontiki_world::{configured_cores, cores};
use rustix::process::{Resource, getrlimit};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Longest time for a clean stop, in which a member completes running calls, hands over its leadership and saves its
/// state. Service managers kill a process after 10 seconds or later.
pub const STOP_TIMEOUT: Duration = Duration::from_secs(8);
/// Longest time for threads to end after that.
pub const THREADS_TIMEOUT: Duration = Duration::from_millis(500);

/// Time after which an idle thread for blocking work ends. Such a thread frees the memory that a checkpoint replaces.
/// When it ends, the allocator returns memory to the system that has been free for a second.
const IDLE_THREADS: Duration = Duration::from_millis(1_200);

const NETWORK_THREADS_MAX: usize = 32;

/// The runtime for the network. It has three threads for every four cores, unless `TOKIO_WORKER_THREADS` is set. The
/// store has its own threads for consensus and disk. Fewer threads handle more events at a time and wake each other
/// less often; docs/benchmarks.md has the figures.
pub fn runtime() -> Result<tokio::runtime::Runtime, SystemError> {
    if let Err(invalid) = configured_cores() {
        return Err(SystemError { what: "choose the number of threads", source: std::io::Error::other(invalid) });
    }
    let cores = cores();
    let told = std::env::var("TOKIO_WORKER_THREADS").ok().and_then(|threads| threads.parse().ok());
    let threads = told.filter(|&threads| threads > 0).unwrap_or_else(|| (cores * 3 / 4).clamp(1, NETWORK_THREADS_MAX));
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let built = builder.worker_threads(threads).thread_keep_alive(IDLE_THREADS).enable_all().build();
    built.map_err(|source| SystemError { what: "start the network threads", source })
}

/// Shuts the runtime down just before the process exits, and waits at most [`THREADS_TIMEOUT`] for its threads.
///
/// After a failure, the store has not been stopped, and its threads may still use the runtime's timers. A shutdown would
/// make them panic, which would hide the reason for the failure. So the runtime then keeps running until the exit.
pub fn end_runtime(runtime: tokio::runtime::Runtime, has_failed: bool) {
    if has_failed {
        std::mem::forget(runtime);
    } else {
        // A thread may wait for a disk that does not respond. It must not keep the process running.
        runtime.shutdown_timeout(THREADS_TIMEOUT);
    }
}

/// The operating system refused something that does not depend on a flag.
#[derive(Debug, thiserror::Error)]
#[error("cannot {what}: {source}")]
pub struct SystemError {
    what: &'static str,
    source: std::io::Error,
}

/// Smallest file size limit for a member, because a segment of its log can be that large.
const FILE_BYTES_MIN: u64 = 20 << 20;

/// Checks the system's limit for the size of files.
pub fn check_file_limit() -> Result<(), String> {
    let Some(bytes) = getrlimit(Resource::Fsize).current else { return Ok(()) };
    if bytes < FILE_BYTES_MIN {
        return Err(format!(
            "this process's file size limit is {bytes} bytes, but at least {FILE_BYTES_MIN} are required: raise the \
             limit (ulimit -f unlimited, or LimitFSIZE=infinity in a systemd unit)"
        ));
    }
    tracing::warn!(
        bytes,
        "this process has a file size limit (ulimit -f): writes will be rejected when the state file reaches the limit"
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
        let hear = |kind| signal(kind).map_err(|source| SystemError { what: "install signal handlers", source });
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

//! `kontiki store`: runs one store of a sharded cluster.
//!
//! The flags ([`args`], with their [`units`]) become open [`ports`] and the options of a node. A new store reaches its
//! cluster through [`join`].

use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use kontiki_shards::{Node, NodeError, NodeOptions};
use kontiki_tikv::ServerOptions;
use tokio::sync::oneshot;

use crate::server::{Signals, check_file_limit, notify, panics, runtime};
use crate::version;

mod args;
mod join;
mod ports;
mod tls;
pub mod units;

pub use args::{RangeArgs, StoreArgs};
use ports::Ports;

/// Why a store did not start, or why it stopped: a text that says what is wrong, where, and what to do.
type Problem = Box<dyn std::error::Error>;

/// Longest time for a clean stop. Service managers kill a process after 10 seconds or later.
const STOP_PATIENCE: Duration = Duration::from_secs(8);
/// Longest time for threads to end after that.
const THREADS_PATIENCE: Duration = Duration::from_millis(500);
/// A store that is not ready after this time says why.
const READY_PATIENCE: Duration = Duration::from_secs(10);

const AFTER_PANIC: &str = "All acknowledged writes are on disk: start the store again. If the error returns, replace \
                           it by a new store with an empty data directory, and report this line";

/// Runs a store until a signal or a failure ends it.
pub fn run(args: &StoreArgs) -> ExitCode {
    match start(args) {
        Ok(()) => ExitCode::SUCCESS,
        Err(problem) => {
            eprintln!("kontiki: {problem}");
            ExitCode::FAILURE
        }
    }
}

/// The same with flags that are not read yet. The first word is the name of the command.
pub fn run_words(words: &[String]) -> ExitCode {
    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: StoreArgs,
    }
    run(&Line::parse_from(words).args)
}

fn start(args: &StoreArgs) -> Result<(), Problem> {
    panics::report_with(AFTER_PANIC);
    args.log.start()?;
    let runtime = runtime()?;
    let ended = runtime.block_on(serve(args));
    // A thread may wait for a disk that does not respond. It must not keep the process running.
    runtime.shutdown_timeout(THREADS_PATIENCE);
    ended
}

async fn serve(args: &StoreArgs) -> Result<(), Problem> {
    let mut signals = Signals::listen()?;
    if let Err(error) = kontiki_server::raise_open_files_limit() {
        tracing::warn!(%error, "cannot raise the limit of open files; every connection needs one");
    }
    check_file_limit()?;
    let (options, server) = prepare(args)?;
    let address = options.client_url.clone();
    tracing::info!(
        data_dir = %options.dir.display(),
        client_url = address,
        peer_url = options.peer_url,
        version = version::NUMBER,
        "starting a store"
    );
    let node = tokio::select! {
        node = Node::start(options) => node?,
        name = signals.next() => {
            tracing::info!(signal = name, "stopping before the start was complete");
            return Ok(());
        }
    };
    let (close, closing) = oneshot::channel::<()>();
    let mut serving = tokio::spawn(kontiki_tikv::serve(node.store().clone(), server, async { drop(closing.await) }));
    let outcome = tokio::select! {
        () = announce(&node, &address) => unreachable!("it never returns"),
        name = signals.next() => {
            tracing::info!(signal = name, "stopping");
            Ok(())
        }
        error = node.failed() => Err(error),
        ended = &mut serving => {
            let reason = ended.unwrap_or_else(|error| Err(error.into())).err().map(|error| format!(": {error}"));
            std::mem::forget(node);
            return Err(format!("clients can no longer be served at {address}{}", reason.unwrap_or_default()).into());
        }
    };
    if !matches!(outcome, Ok(()) | Err(NodeError::Removed { .. })) {
        // Nothing can be saved any more, and the store's threads may wait for the failed disk.
        std::mem::forget(node);
        return Ok(outcome?);
    }
    let stopping = async {
        // While the port is still open, clients are told who leads now, and need not search.
        if outcome.is_ok() {
            node.store().hand_over().await;
        }
        drop(close);
        let _ = serving.await; // the store stops, however its server has ended
        node.stop().await;
    };
    stop(stopping, &mut signals).await;
    Ok(outcome?)
}

/// Checks all flags, reads the certificates and opens the ports. The data directory is not changed yet.
fn prepare(args: &StoreArgs) -> Result<(NodeOptions, ServerOptions), Problem> {
    let settings = args.settings()?;
    let (client_tls, peer_tls) = (args.tls.for_clients()?, args.tls.for_peers()?);
    let ports = Ports::open(args, client_tls.is_some(), peer_tls.is_some())?;
    let (tls, connector) = client_tls.unzip();
    let join = match (args.join.is_empty(), Node::is_new(&args.data_dir)) {
        (true, _) => None,
        (false, true) => Some(join::service(&args.join, &ports, connector.clone())?),
        (false, false) => {
            tracing::info!("--join is ignored, because this store belongs to a cluster already");
            None
        }
    };
    let mut options = NodeOptions::new(&args.data_dir, ports.client.url.to_string(), ports.peer.listener)?;
    (options.peer_url, options.peer_tls) = (ports.peer.url.to_string(), peer_tls);
    (options.join, options.settings) = (join, settings);
    let console = cfg!(feature = "console") && !args.no_console;
    Ok((options, ServerOptions { listener: ports.client.listener, tls, connector, console }))
}

/// Reports when the store is ready. Never returns.
async fn announce(node: &Node, address: &str) {
    let (store, cluster) = (node.store().id().0, node.store().cluster());
    while tokio::time::timeout(READY_PATIENCE, node.until_ready()).await.is_err() {
        tracing::warn!(
            store,
            "not ready yet, because placement does not answer. Check that the other stores run, and that they reach \
             this one at its --peer-advertise"
        );
    }
    tracing::info!(store, cluster, address, "ready to serve client requests");
    notify::ready();
    std::future::pending().await
}

/// Waits for a clean stop, and ends the process if there is none.
async fn stop(stopping: impl Future<Output = ()>, signals: &mut Signals) {
    // It must not be dropped half-way, because that waits for the threads.
    let mut stopping = std::pin::pin!(stopping);
    tokio::select! {
        () = &mut stopping => return tracing::info!("stopped"),
        name = signals.next() => tracing::warn!(signal = name, "received a second signal: ending the process now"),
        () = tokio::time::sleep(STOP_PATIENCE) => tracing::warn!(
            after = ?STOP_PATIENCE,
            "this store cannot stop cleanly, perhaps because its disk does not respond: ending the process now. No \
             acknowledged write is lost"
        ),
    }
    std::process::exit(1); // everything acknowledged is on disk; the next start replays the log
}

//! `kontiki server`: runs one member.

use std::process::ExitCode;

use kontiki_cli::logging::LogError;
use kontiki_cli::process::{STOP_TIMEOUT, Signals, SystemError, check_file_limit, end_runtime, runtime};
use kontiki_cli::url::joined;
use kontiki_cli::version;
use kontiki_cli::{notify, panics};
use kontiki_store::StopReason;

use crate::config::ServerConfig;
use crate::config::report::report;
use crate::discovery::DiscoveryError;
use crate::flags::{self, ConfigError, FlagError, Request};

mod first_users;
pub mod member;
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
    /// Its peers have refused its first start.
    #[error(transparent)]
    Refused(StopReason),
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
            print!("{}", crate::version::text());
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
    let is_first_start = !config.has_data();
    let ended = runtime.block_on(serve(&mut config, is_first_start));
    end_runtime(runtime, matches!(ended, Err(ServerError::Failed(_))));
    match &ended {
        Err(ServerError::Refused(reason)) => undo_first_start(&config, Some(reason)),
        // A member that has registered for discovery cannot register again, so it needs its identity.
        Err(ServerError::Start(_)) if is_first_start && config.discovery.is_none() => undo_first_start(&config, None),
        Ok(()) | Err(_) => {}
    }
    ended
}

/// Leaves the data directory as empty as it was, so that the next start follows its flags.
fn undo_first_start(config: &ServerConfig, reason: Option<&StopReason>) {
    if let Err(error) = kontiki_store::undo_first_start(&config.data_dir, config.wal_dir.as_deref(), reason) {
        tracing::warn!(%error, "could not remove the files created by this failed startup");
    }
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

async fn serve(config: &mut ServerConfig, is_first_start: bool) -> Result<(), ServerError> {
    let mut signals = Signals::listen()?;
    let _ = kontiki_server::raise_open_files_limit(); // a failure is logged, and the member can run with the old limit
    let ports = Ports::open(config)?;
    tokio::select! {
        found = discover(config) => found?,
        name = signals.next() => {
            tracing::info!(signal = name, "received a signal during cluster discovery; shutting down");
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
            tracing::info!(signal = name, "received a signal during startup; shutting down");
            return Ok(());
        }
    };
    crate::restore_mark::end_repetition(&config.data_dir);
    let announced = async {
        member.until_ready().await;
        if config.identity.enables_auth {
            first_users::enable_auth(member.store(), &config.identity.administrators).await;
        }
        tracing::info!(address = joined(&config.listen_client), "ready to serve client requests");
        tracing::info!("serving client traffic");
        let needs_certificate =
            config.client_tls.trusted_ca_file.is_some() && config.listen_client.iter().all(|url| url.is_secure());
        if !needs_certificate && !member.store().auth_enabled() {
            tracing::warn!(
                "authentication is disabled and no client certificate is required: anyone who can connect, including \
                 web pages that --cors allows, can read and write the default tenant's keys and list the other tenants"
            );
        }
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
        if let Some(refusal) = member.refusal().filter(|_| is_first_start) {
            // A member that does not stop in time keeps its lock, and therefore its files.
            let _ = tokio::time::timeout(STOP_TIMEOUT, member.stop()).await;
            return Err(ServerError::Refused(refusal));
        }
        // Nothing can be saved any more, and the member's threads may wait for the failed disk.
        std::mem::forget(member);
        return Err(ServerError::Failed(reason));
    }
    tokio::select! {
        () = member.stop() => tracing::info!("stopped"),
        name = signals.next() => {
            tracing::warn!(signal = name, "received a second signal; exiting immediately");
            std::process::exit(1); // everything acknowledged is on disk; the next start replays the log
        }
        () = tokio::time::sleep(STOP_TIMEOUT) => {
            tracing::warn!(
                after = ?STOP_TIMEOUT,
                "graceful shutdown timed out, possibly because the disk is full or unresponsive; exiting immediately. \
                 All acknowledged writes are already on disk"
            );
            std::process::exit(1);
        }
    }
    Ok(())
}

fn environment() -> Vec<(String, String)> {
    std::env::vars_os()
        .map(|(key, value)| (key.to_string_lossy().into_owned(), value.to_string_lossy().into_owned()))
        .collect()
}

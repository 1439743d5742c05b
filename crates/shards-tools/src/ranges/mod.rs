//! `kontiki ranges`: the commands with which operators inspect and administer a sharded store.
//!
//! - [`status`] shows the cluster, and [`administration`] changes its ranges and stores;
//! - [`data`] reads and writes keys, and [`locks`] shows and ends transactions;
//! - [`backup`] saves and restores everything, and [`recover`] goes on after a lost majority;
//! - [`copy`] imports keys from TiKV, and exports them to it.
//!
//! Each command returns an [`Answer`], which has both forms of the output.

mod access;
mod administration;
mod answer;
mod args;
mod backup;
mod backups;
mod cluster;
mod copy;
mod data;
mod doctor;
mod keyspaces;
mod locks;
mod progress;
mod recover;
mod status;
mod watch;
mod zones;

use std::process::ExitCode;

use kontiki_shards::{RangeId, StoreId};

use answer::Answer;
pub use args::RangesArgs;
use args::{AccessCommand, Command, KeyspaceCommand, Switch};
use cluster::Cluster;
use copy::Direction;
pub use doctor::SPECIALIST;
use kontiki_cli::Failure;

/// Runs a command. Returns the exit code.
pub fn run(args: &RangesArgs) -> ExitCode {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    let runtime = runtime.map_err(|error| Failure::error(format!("cannot start threads: {error}")));
    let answer = runtime.and_then(|runtime| {
        let answer = runtime.block_on(answer(args));
        runtime.shutdown_background(); // the lookup of a name may still be running
        answer
    });
    match answer.and_then(|answer| answer.print(args.connection.write_out)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure.report(),
    }
}

async fn answer(args: &RangesArgs) -> Result<Answer, Failure> {
    let open = async || Cluster::open(&args.connection).await;
    match args.command.as_ref().unwrap_or(&Command::Status) {
        Command::Status => status::overview(&open().await?).await,
        Command::List { store } => status::list(&open().await?, store.map(StoreId)).await,
        Command::Stores => Ok(status::stores(&open().await?).await),
        Command::Zones { accept_fewer: true, .. } => zones::accept_fewer(&open().await?).await,
        Command::Zones { prefer, prefer_none: false, .. } if prefer.is_empty() => zones::list(&open().await?).await,
        Command::Zones { prefer, .. } => zones::prefer(&open().await?, prefer).await,
        Command::Locate { key, form } => status::locate(&open().await?, key, form).await,
        Command::Split { keys, form } => administration::split(&open().await?, keys, form).await,
        Command::Merge { range, wait } => administration::merge(&open().await?, RangeId(*range), *wait).await,
        Command::Move { range, from, to, wait } => {
            administration::move_replica(&open().await?, RangeId(*range), StoreId(*from), StoreId(*to), *wait).await
        }
        Command::Lead { range, store, wait } => {
            administration::lead(&open().await?, RangeId(*range), StoreId(*store), *wait).await
        }
        Command::Drain { store, wait } => administration::drain(&open().await?, StoreId(*store), *wait).await,
        Command::Undrain { store } => administration::undrain(&open().await?, StoreId(*store)).await,
        Command::Remove { store, wait } => administration::remove(&open().await?, StoreId(*store), *wait).await,
        Command::Recover { stores, accept_loss } => {
            recover::run(&open().await?, &stores.iter().copied().map(StoreId).collect(), *accept_loss).await
        }
        Command::Balance { switch } => administration::balance(&open().await?, *switch == Switch::On).await,
        Command::Replicas { number } => administration::replicas(&open().await?, *number).await,
        Command::Keyspace(KeyspaceCommand::List) => keyspaces::list(&open().await?).await,
        Command::Keyspace(KeyspaceCommand::Create { name, limits }) => {
            keyspaces::create(&open().await?, name, limits).await
        }
        Command::Keyspace(KeyspaceCommand::Delete { name, keep }) => {
            keyspaces::delete(&open().await?, name, *keep).await
        }
        Command::Keyspace(KeyspaceCommand::Undelete { name }) => keyspaces::undelete(&open().await?, name).await,
        Command::Keyspace(KeyspaceCommand::AbortRestore { name }) => {
            keyspaces::abort_restore(&open().await?, name).await
        }
        Command::Keyspace(KeyspaceCommand::Set { name, limits }) => keyspaces::set(&open().await?, name, limits).await,
        Command::Access(AccessCommand::List) => access::list(&open().await?).await,
        Command::Access(AccessCommand::Grant(rights)) => access::grant(&open().await?, rights).await,
        Command::Access(AccessCommand::Revoke(rights)) => access::revoke(&open().await?, rights).await,
        Command::Access(AccessCommand::Off) => access::turn_off(&open().await?).await,
        Command::Get { key, form } => data::get(&open().await?, key, form).await,
        Command::Put { key, value, ttl, form } => data::write(&open().await?, key, Some(value), *ttl, form).await,
        Command::Delete { key, form } => data::write(&open().await?, key, None, None, form).await,
        Command::Scan { keys, form } => data::scan(&open().await?, keys, form).await,
        Command::Watch { keys, form } => watch::run(&open().await?, keys, form, args.connection.write_out).await,
        Command::Locks { keys, form } => locks::list(&open().await?, keys, form).await,
        Command::Unlock { transaction: Some(start), force, .. } => locks::unlock(&open().await?, *start, *force).await,
        Command::Unlock { transaction: None, .. } => locks::unlock_expired(&open().await?).await,
        Command::Gc { keep, by_timestamps } => locks::collect_garbage(&open().await?, *keep, *by_timestamps).await,
        Command::Backups(command) => backups::run(command, &args.connection).await,
        Command::Backup { file } => backup::save(&open().await?, file).await,
        Command::Restore { file, allow_open_access } => {
            let checked = backup::Checked::open(file)?;
            backup::restore(&open().await?, checked, *allow_open_access).await
        }
        Command::Check { file } => backup::check(file),
        Command::Import { from, copy } => copy::run(Direction::Import, from, copy, &args.connection).await,
        Command::Export { to, copy } => copy::run(Direction::Export, to, copy, &args.connection).await,
    }
}

/// The endpoints and the certificates in a store's configuration file, by the names of the clients' flags.
pub fn connection_in(path: &str) -> Result<Vec<(&'static str, String)>, kontiki_cli::Failure> {
    let file = crate::store::read_file(path).map_err(kontiki_cli::Failure::arguments)?;
    let connection = args::Connection {
        endpoints: Vec::new(),
        config_file: Some(std::sync::Arc::new(file)),
        cacert: None,
        cert: None,
        key_file: None,
        command_timeout: std::time::Duration::ZERO,
        write_out: kontiki_cli::output::Form::Simple,
    };
    let tls = connection.tls_files();
    let files = [("cacert", tls.ca_file), ("cert", tls.cert_file), ("key", tls.key_file)];
    let files = files.into_iter().filter_map(|(flag, path)| Some((flag, path?.display().to_string())));
    Ok(files.chain([("endpoints", connection.addresses().join(","))]).collect())
}

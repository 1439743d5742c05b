//! `kontiki import`: copies the data of a running etcd (3.4 or later), through the API of both clusters.
//! Without `--from`, it takes over the files of a stopped one instead: see [`takeover`]. With `--tenant`, it
//! makes a [`tenant`] of a snapshot.
//!
//! 1. [`spool`]: reads all keys at one revision, page by page, into a temporary file.
//! 2. [`leases`]: grants the leases with the same IDs, and renews them as long as they exist in the source.
//! 3. [`write`](mod@write): writes the keys in the order of their revisions, with one transaction for each revision.
//! 4. [`access`]: copies roles, permissions and users.
//! 5. [`sum`]: compares the number of keys and a hash of both clusters. [`report`] lists what was copied and what could
//!    not be.
//!
//! With `--follow` or `--prefix`, the target becomes a [`replica`] instead. If it cannot, because it has data or is an etcd,
//! `--follow` repeats the first three steps.

mod access;
mod args;
mod host;
mod leases;
mod pages;
mod passwords;
mod replica;
mod report;
mod spool;
mod sum;
mod switch;
mod takeover;
mod takeover_report;
mod target;
mod tenant;
mod write;

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::time::Duration;

use kontiki_api::rpc::StatusRequest;
use tokio::time::{Instant, sleep};

use kontiki_cli::Failure;
use kontiki_cli::output::{Form, print};
use kontiki_cli::owner::NewDirectory;
use kontiki_etcd_client::session::asked_to_end;
use kontiki_etcd_client::{Connection, Context};

use access::{Access, Brought};
pub use args::ImportArgs;
use host::Host;
use leases::Leases;
use pages::{Pages, present_revision};
use report::{Auth, Report};
use spool::Spool;
use write::{Cut, Written};

use crate::runtime::runtime;

/// The pause before a copy through the API is repeated.
const REPEAT_EVERY: Duration = Duration::from_secs(1);

/// Runs the import, and reports an error on standard error.
pub fn run(args: &ImportArgs) -> ExitCode {
    let outcome = match &args.data_dir {
        Some(dir) if args.from.is_empty() => takeover::run(args, dir),
        Some(_) | None => runtime().and_then(|runtime| match &args.tenant {
            Some(name) if args.prefix.is_none() => runtime.block_on(tenant::run(args, name)),
            Some(_) | None => runtime.block_on(Box::pin(import(args))),
        }),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure.report(),
    }
}

async fn import(args: &ImportArgs) -> Result<(), Failure> {
    let source = args.source()?;
    let directory = args.data_dir.as_deref().map(NewDirectory::at);
    let host = match &args.data_dir {
        Some(_) => Some(Host::start(args).await?),
        None => None,
    };
    let endpoints = host.as_ref().map_or(args.to.clone(), |host| vec![host.endpoint.clone()]);
    let report = copy(args, &source, &endpoints).await;
    if let Some(host) = host {
        host.stop().await?;
    }
    directory.iter().for_each(|directory| directory.hand_over(None));
    let report = report?;
    let text = match args.write_out {
        Form::Simple => report.text(),
        Form::Json => format!("{}\n", report.json()),
    };
    print(text.as_bytes()).map_err(Failure::io)?;
    if report.same() {
        Ok(())
    } else {
        Err(Failure::error("verification failed: the data in the target cluster differs from the data in etcd"))
    }
}

async fn copy(args: &ImportArgs, source: &Context, endpoints: &[String]) -> Result<Report, Failure> {
    let start = Instant::now();
    let target = args.target(endpoints)?;
    if let Some(name) = &args.tenant {
        tenant::create_if_missing(args, name).await?;
    }
    let report = match replica::prepare(args, endpoints).await? {
        Some(pair) => replica::import(args, &pair, endpoints).await?,
        None => bring(args, source, &target).await?,
    };
    Ok(Report {
        source: args.from.join(","),
        source_version: version(source).await?,
        target: args.data_dir.as_ref().map_or(args.to.join(","), |directory| directory.display().to_string()),
        took: start.elapsed(),
        ..report
    })
}

/// Copies through the API of both clusters.
async fn bring(args: &ImportArgs, source: &Context, target: &Context) -> Result<Report, Failure> {
    let passwords = passwords(args)?;
    let going_on = args.resume || args.force;
    if !going_on {
        target::refuse_data(target).await?;
    }
    let mut spool = Spool::fill(source).await?;
    let extra = if going_on { target::compare(target, &mut spool).await? } else { Vec::new() };
    let deleted = target::settle_extra(target, extra, args.force).await?;
    let leases = Leases::bring(source, target).await?;
    let work = async {
        let cut = Cut { revisions: args.batch, operations: args.max_txn_ops };
        let written = write::write(target, &spool, &leases, cut).await?;
        let access = access::read(source).await?;
        for name in passwords.keys().filter(|name| !access.users.contains_key(*name)) {
            eprintln!("WARNING: --passwords lists the user {name}, who does not exist in etcd");
        }
        let brought = access::write(target, &access, &passwords).await?;
        let followed =
            if args.follow { Some(repeat(source, target, &leases, spool.revision, cut).await?) } else { None };
        Ok::<_, Failure>((written, access, brought, followed))
    };
    let (written, access, brought, followed) = tokio::select! {
        done = work => done?,
        failure = leases.keep() => return Err(failure),
    };
    let (revision, changes_followed) = followed.unwrap_or((spool.revision, 0));
    let source_sum = match followed {
        Some(_) => sum::of(Pages::new(source, revision)).await?,
        None => spool.sum(|pair| pair.lease != 0 && !leases.contains(pair.lease))?,
    };
    let target_sum = sum::of(Pages::new(target, 0)).await?;
    let auth = enable_access(target, &access, &brought).await?;
    let Written { keys, transactions, split, expired } = written;
    Ok(Report {
        revision,
        revision_at_end: present_revision(source).await?,
        keys_written: keys,
        keys_there_already: (spool.len() as u64).saturating_sub(keys + expired),
        keys_deleted: deleted,
        bytes: spool.bytes,
        transactions,
        split,
        expired,
        changes_followed,
        leases: leases.len() as u64,
        roles: access.roles.len() as u64,
        users: access.users.len() as u64,
        users_without_password: brought.without_password,
        auth,
        access_changed: access::read(source).await?.revision != access.revision,
        source_sum,
        target_sum,
        ..Report::default()
    })
}

/// Copies the keys that differ, again and again until a signal arrives, and then once more. Returns the source's revision
/// and the number of keys that were written or deleted.
async fn repeat(
    source: &Context,
    target: &Context,
    leases: &Leases<'_>,
    mut revision: i64,
    cut: Cut,
) -> Result<(i64, u64), Failure> {
    eprintln!("copying changes from etcd after revision {revision}; press Ctrl-C once etcd's clients have stopped");
    let mut stop = std::pin::pin!(asked_to_end());
    let mut changes = 0;
    let mut is_last = false;
    while !is_last {
        tokio::select! {
            biased;
            () = &mut stop => is_last = true,
            () = sleep(REPEAT_EVERY) => {}
        }
        if present_revision(source).await? == revision {
            continue;
        }
        let mut spool = Spool::fill(source).await?;
        leases.add_new().await?;
        let extra = target::compare(target, &mut spool).await?;
        changes += target::settle_extra(target, extra, true).await?;
        changes += write::write(target, &spool, leases, cut).await?.keys;
        revision = spool.revision;
    }
    Ok((revision, changes))
}

/// The passwords of the file, and the one from the login to etcd.
fn passwords(args: &ImportArgs) -> Result<BTreeMap<String, String>, Failure> {
    let mut known: BTreeMap<String, String> = args.known_login().into_iter().collect();
    if let Some(path) = &args.passwords {
        let file = passwords::read(path)?;
        file.warnings.iter().for_each(|warning| eprintln!("WARNING: {}: {warning}", path.display()));
        known.extend(file.of);
    }
    Ok(known)
}

async fn version(source: &Context) -> Result<String, Failure> {
    let status = async |from: &Connection| Ok(from.maintenance().status(StatusRequest {}).await?.into_inner());
    Ok(source.read(status).await?.version)
}

/// Enables authentication. This is the last step, because every later request needs a login.
async fn enable_access(target: &Context, access: &Access, brought: &Brought) -> Result<Auth, Failure> {
    match (access.enabled, brought.root_can_log_in) {
        (false, _) => Ok(Auth::Off),
        (true, false) => Ok(Auth::LeftOff),
        (true, true) => access::enable(target).await.map(|()| Auth::On),
    }
}

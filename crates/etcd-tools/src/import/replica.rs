//! `--follow` and `--prefix`: the target is a standby during the import, and is then promoted without a fence.

use std::cell::Cell;
use std::time::Duration;

use bytes::Bytes;
use kontiki_cli::Failure;
use kontiki_etcd_client::session::asked_to_end;
use kontiki_etcd_recovery::standby::cutover::{self, Terms};
use kontiki_etcd_recovery::standby::{self, FollowOptions, Pair, Remote as _, Side, StandbyError, status_of};
use kontiki_kv::standby::{Phase, Record};
use tokio::time::{Instant, sleep};

use super::args::ImportArgs;
use super::pages::{Pages, present_revision};
use super::report::{Auth, Report};
use super::sum;
use crate::remote::{self, GrpcRemote, failure};

const POLL: Duration = Duration::from_millis(100);
/// The import is given up if the initial copy makes no progress for this long because of an error.
const TROUBLE_MAX: Duration = Duration::from_secs(30);
/// The limit for catching up at the end. Nobody waits behind a fence meanwhile.
const CATCH_UP_MAX: Duration = Duration::from_secs(3_600);

/// Connects to both sides if this import can replicate. Otherwise, it must copy through the API.
pub async fn prepare(args: &ImportArgs, endpoints: &[String]) -> Result<Option<Pair<GrpcRemote>>, Failure> {
    let is_required = args.prefix.is_some();
    if !(is_required || args.follow || args.resume) || args.force || args.passwords.is_some() {
        return Ok(None);
    }
    let status = match status_of(&GrpcRemote::new(args.standby(endpoints)?)).await {
        Ok(status) => status,
        Err(error) if is_required => return Err(failure(StandbyError::Call(Side::Standby, error))),
        Err(_) => return Ok(None),
    };
    let is_interrupted = status.record.as_ref().is_some_and(Record::is_standby);
    // An import would make it writable next to its source.
    if status.record.as_ref().is_some_and(|record| record.is_standby() && !record.peer.is_import) {
        return Err(Failure::error("the target is a standby: use `kontiki standby promote`, which fences the source"));
    }
    if is_interrupted && !args.resume && args.tenant.is_none() {
        return Err(Failure::arguments("the target holds an interrupted import: continue it with --resume"));
    }
    if !(is_interrupted || status.is_empty && (is_required || args.follow)) {
        return if is_required { Err(failure(StandbyError::NotEmpty)) } else { Ok(None) };
    }
    let mut pair = remote::pair(args.source()?, args.standby(endpoints)?).await?;
    pair.is_import = true;
    match remote::check_access(&pair).await {
        Err(_) if !is_required && !is_interrupted => Ok(None),
        checked => checked.map(|()| Some(pair)),
    }
}

/// The report has only what depends on the way of copying.
pub async fn import(args: &ImportArgs, pair: &Pair<GrpcRemote>, endpoints: &[String]) -> Result<Report, Failure> {
    let prefix = Bytes::from(args.prefix.clone().unwrap_or_default());
    // The target is a fresh copy, and is compared with the source at the end.
    let options = FollowOptions {
        prefix: prefix.clone(),
        etcd_is_isolated: false,
        compare_interval: None,
        reverses: false,
        assumes_same_source: true,
    };
    let copied = Cell::new(Ok(0));
    let stop = async {
        let revision = until_copied(pair).await;
        let keeps_following = args.follow && revision.is_ok();
        copied.set(revision);
        if keeps_following {
            eprintln!("replicating changes from etcd; press Ctrl-C once etcd's clients have stopped");
            asked_to_end().await;
        }
    };
    standby::follow(pair, &options, stop).await.map_err(failure)?;
    let copied = copied.into_inner()?;

    let terms = Terms { timeout: CATCH_UP_MAX, ignores_clients: true, fences: false };
    let revision =
        cutover::promote(pair, terms, async || Ok(())).await.map_err(|failed| failure(failed.error))?.revision;
    let source = args.source()?;
    let target = args.standby(endpoints)?;
    let source_sum = sum::of(Pages::with_prefix(&source, revision, prefix)).await?;
    let target_sum = sum::of(Pages::new(&target, revision)).await?;
    let at_target = |error| failure(StandbyError::Call(Side::Standby, error));
    let accounts = pair.standby.listed_accounts().await.map_err(at_target)?;
    let followed = if args.follow { (revision - copied).unsigned_abs() } else { 0 };
    Ok(Report {
        revision,
        // The other customers of a shared etcd go on writing.
        revision_at_end: if args.prefix.is_some() { revision } else { present_revision(&source).await? },
        is_replica: true,
        keys_written: target_sum.keys,
        changes_followed: followed,
        leases: pair.standby.lease_ids().await.map_err(at_target)?.len() as u64,
        roles: accounts.roles.len() as u64,
        users: accounts.users.len() as u64,
        auth: if accounts.enabled { Auth::On } else { Auth::Off },
        source_sum,
        target_sum,
        ..Report::default()
    })
}

/// Waits for the end of the initial copy, and returns its revision.
async fn until_copied(pair: &Pair<GrpcRemote>) -> Result<i64, Failure> {
    let mut untroubled = Instant::now();
    loop {
        // The follower must have its turn first, because it checks that an existing standby belongs to this import.
        sleep(POLL).await;
        let Ok(status) = pair.status().await else { continue };
        let Some(record) = status.record.as_ref().filter(|_| standby::is_followed(&status) || is_cutting_over(&status))
        else {
            continue;
        };
        match &record.report.trouble {
            _ if !matches!(record.phase, Phase::Copying { .. }) => return Ok(status.revision),
            Some(_) if untroubled.elapsed() > TROUBLE_MAX => {
                return Err(Failure::error(
                    "the import is not making progress: fix the problem, and continue with --resume",
                ));
            }
            Some(_) => {}
            None => untroubled = Instant::now(),
        }
    }
}

/// An import that was interrupted during its last step is in this state.
fn is_cutting_over(status: &kontiki_kv::standby::Status) -> bool {
    status.record.as_ref().is_some_and(|record| matches!(record.phase, Phase::Fencing | Phase::Drained))
}

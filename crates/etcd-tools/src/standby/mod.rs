//! `kontiki standby`: follows a running etcd or Kontiki, and switches over. The protocol is in
//! [`kontiki_etcd_recovery::standby`].

mod args;
mod certificates;
mod force;
mod hook;
mod promote;
mod proxy;
mod record;
mod status;

use std::process::ExitCode;
use std::time::Duration;

use kontiki_cli::Failure;
use kontiki_cli::output::print_text;
use kontiki_etcd_client::session::asked_to_end;
use kontiki_etcd_recovery::standby::{
    self, CallError, Ending, FollowOptions, ForcedEtcd, Pair, Remote as _, StandbyError, cutover,
};
use kontiki_kv::standby::{Action, Phase, Request, Response, Role, StandbyCommand as Change};
use kontiki_world::RealClock;

pub use self::args::StandbyArgs;
use self::args::{AbortArgs, FollowArgs, Sides, StandbyCommand};
use self::record::Stores;
use crate::remote::{self, GrpcRemote, failure};
use crate::runtime::runtime;
use crate::scope::note_cluster;

const REVERSAL_RETRY: Duration = Duration::from_secs(1);
const SOURCE_DETACHED: &str = "Detached. Nothing will fence the former source: make sure that it never runs again.\n";

/// Runs a subcommand, and reports an error on standard error.
pub fn run(args: &StandbyArgs) -> ExitCode {
    let command = async {
        match &args.command {
            StandbyCommand::Follow(args) => follow(args).await,
            StandbyCommand::Status(args) => status::run(args).await,
            StandbyCommand::Promote(args) => promote::run(args).await,
            StandbyCommand::Abort(args) => abort(args).await,
            StandbyCommand::Detach(sides) => detach(sides).await,
            StandbyCommand::Proxy(args) => proxy::run(args).await,
        }
    };
    match runtime().and_then(|runtime| runtime.block_on(Box::pin(command))) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure.report(),
    }
}

async fn follow(args: &FollowArgs) -> Result<(), Failure> {
    let advice = "For each other tenant, run a follower with --from-tenant NAME";
    note_cluster(&args.sides.source()?, "standby follow", advice).await;
    let options = FollowOptions {
        prefix: args.prefix.clone().unwrap_or_default().into(),
        etcd_is_isolated: args.isolated_etcd,
        compare_interval: Some(args.compare_interval).filter(|interval| !interval.is_zero()),
        assumes_same_source: args.assume_same_source,
        reverses: args.keep_way_back,
    };
    let mut stop = std::pin::pin!(asked_to_end());
    let mut is_reversed = false;
    let ending = loop {
        let pair = connect_follower(args, is_reversed).await?;
        match standby::follow(&pair, &options, &mut stop).await {
            Ok(Ending::Reversed) if args.keep_way_back => is_reversed = !is_reversed,
            // In the other direction, the follower reports those clients until they have left.
            Err(StandbyError::EtcdHasClients(clients)) if is_reversed => {
                remote::say(&format!("WARNING: etcd still has clients ({clients}), so it cannot become a standby yet"));
                tokio::time::sleep(REVERSAL_RETRY).await;
                is_reversed = false;
                continue;
            }
            ending => break ending.map_err(failure)?,
        }
        remote::say(if is_reversed {
            "changing direction: from Kontiki to etcd"
        } else {
            "changing direction: from etcd to Kontiki"
        });
    };
    print_text(match ending {
        Ending::Promoted => "The standby has been promoted, so there is nothing left to follow.\n",
        Ending::Replaced | Ending::Reversed => {
            "This replication has been detached or reversed, so there is nothing left to follow.\n"
        }
        Ending::Stopped => "Stopped. Run the same command to continue.\n",
    })
}

async fn connect_follower(args: &FollowArgs, is_reversed: bool) -> Result<Pair<GrpcRemote>, Failure> {
    let from = args.sides.source()?;
    let to = args.sides.standby()?;
    let pair = if is_reversed { remote::pair(to, from).await? } else { remote::pair(from, to).await? };
    if args.keep_way_back
        && !is_reversed
        && (pair.role != Role::Standby || standby::status_of(&pair.source).await.is_ok())
    {
        return Err(failure(StandbyError::NotFromEtcd("--keep-way-back")));
    }
    // The follower reports a store that does not respond.
    if pair.status().await.is_ok_and(|status| status.record.is_none_or(|record| record.role != pair.role)) {
        remote::check_access(&pair).await?;
    }
    Ok(pair)
}

async fn abort(AbortArgs { standby_is_gone, sides }: &AbortArgs) -> Result<(), Failure> {
    if *standby_is_gone {
        return print_text(match cutover::unfence(&GrpcRemote::new(sides.source()?)).await.map_err(failure)? {
            true => "Lifted the fence: the source accepts writes again. Never start the standby again.\n",
            false => {
                "The source has no alarm from a cutover. If the standby had a --prefix, grant the permissions within \
                 that prefix again, and delete the source's role kontiki-fence-ID-PREFIX.\n"
            }
        });
    }
    let pair = remote::pair(sides.source()?, sides.standby()?).await?;
    print_text(match cutover::abort(&pair).await.map_err(failure)? {
        true => "Aborted the cutover: the source accepts writes again. Move any switched clients back to it.\n",
        false => "No cutover is in progress.\n",
    })
}

async fn detach(sides: &Sides) -> Result<(), Failure> {
    let etcd = GrpcRemote::new(sides.standby()?);
    if standby::status_of(&etcd).await == Err(CallError::Unsupported)
        && let Ok(forced @ ForcedEtcd { is_promoted: true, .. }) = ForcedEtcd::prepare(&etcd).await
    {
        forced.forget_source(&etcd, &RealClock::default()).await.map_err(failure)?;
        return print_text(SOURCE_DETACHED);
    }
    let stores = Stores::of(sides)?;
    let found = stores.find().await?;
    let (action, done) = match found.record.phase {
        _ if found.record.is_contested() => (Action::Settle, SOURCE_DETACHED),
        _ if found.record.role != Role::SourceOfEtcd || found.record.is_promoted() => {
            return Err(Failure::error(
                "only an etcd standby, or the unfenced source of a forced promotion, can be detached. To stop \
                 replicating to a Kontiki standby, promote it or delete it",
            ));
        }
        Phase::Following => {
            (Action::Forget, "Detached. etcd is no longer kept up to date, and may accept writes: stop it.\n")
        }
        _ => return Err(failure(StandbyError::CutoverInProgress)),
    };
    let request = Request::Apply(Change { epoch: found.record.epoch, action });
    match found.keeper.standby(&request).await.map_err(Failure::caused_by)? {
        Response::Apply(Err(refusal)) => Err(failure(refusal.into())),
        _ => print_text(done),
    }
}

//! `kontiki standby`: follows a running etcd or Kontiki, and switches over. The protocol is in
//! [`kontiki_etcd_recovery::standby`].

mod args;
mod promote;
mod record;
mod status;

use std::process::ExitCode;

use kontiki_cli::Failure;
use kontiki_cli::output::print_text;
use kontiki_etcd_client::session::asked_to_end;
use kontiki_etcd_recovery::standby::{self, Ending, FollowOptions, Remote as _, cutover};
use kontiki_kv::standby::{Action, Phase, Request, Response, Role, StandbyCommand as Change};

pub use self::args::StandbyArgs;
use self::args::{FollowArgs, Sides, StandbyCommand};
use self::record::Stores;
use crate::remote::{self, failure};
use crate::runtime::runtime;
use crate::scope::note_cluster;

/// Runs a subcommand, and reports an error on standard error.
pub fn run(args: &StandbyArgs) -> ExitCode {
    let command = async {
        match &args.command {
            StandbyCommand::Follow(args) => follow(args).await,
            StandbyCommand::Status(args) => status::run(args).await,
            StandbyCommand::Promote(args) => promote::run(args).await,
            StandbyCommand::Abort(sides) => abort(sides).await,
            StandbyCommand::Detach(sides) => detach(sides).await,
        }
    };
    match runtime().and_then(|runtime| runtime.block_on(Box::pin(command))) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure.report(),
    }
}

async fn follow(args: &FollowArgs) -> Result<(), Failure> {
    let source = args.sides.source()?;
    note_cluster(&source, "standby follow", "For each other tenant, run a follower with --from-tenant NAME").await;
    let pair = remote::pair(source, args.sides.standby()?).await?;
    if !pair.status().await.map_err(failure)?.record.is_some_and(|record| record.role == pair.role) {
        remote::check_access(&pair).await?;
    }
    let options = FollowOptions {
        prefix: args.prefix.clone().unwrap_or_default().into(),
        etcd_is_isolated: args.isolated_etcd,
        compare_interval: Some(args.compare_interval).filter(|interval| !interval.is_zero()),
    };
    print_text(match standby::follow(&pair, &options, asked_to_end()).await.map_err(failure)? {
        Ending::Promoted => "The standby has been promoted, so there is nothing left to follow.\n",
        Ending::Replaced => "This replication has been detached or reversed, so there is nothing left to follow.\n",
        Ending::Stopped => "Stopped. Run the same command to continue.\n",
    })
}

async fn abort(sides: &Sides) -> Result<(), Failure> {
    let pair = remote::pair(sides.source()?, sides.standby()?).await?;
    print_text(match cutover::abort(&pair).await.map_err(failure)? {
        true => "Aborted the cutover: the source accepts writes again. Move any switched clients back to it.\n",
        false => "No cutover is in progress.\n",
    })
}

async fn detach(sides: &Sides) -> Result<(), Failure> {
    let stores = Stores::of(sides)?;
    let found = stores.find().await?;
    if found.record.role != Role::SourceOfEtcd || found.record.is_promoted() {
        return Err(Failure::error(
            "only an etcd that is a standby can be detached. To end a Kontiki standby, promote it or delete it",
        ));
    }
    if found.record.phase != Phase::Following {
        return Err(failure(standby::StandbyError::CutoverInProgress));
    }
    let request = Request::Apply(Change { epoch: found.record.epoch, action: Action::Forget });
    match found.keeper.standby(&request).await.map_err(Failure::caused_by)? {
        Response::Apply(Err(refusal)) => Err(failure(refusal.into())),
        _ => print_text("Detached. etcd is no longer kept up to date, and may accept writes: stop it.\n"),
    }
}

//! `lease grant`, `revoke`, `timetolive`, `list` and `keep-alive`.

use clap::{Args, Subcommand};
use kontiki_api::rpc::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveResponse, LeaseLeasesRequest, LeaseLeasesResponse,
    LeaseRevokeRequest, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use kontiki_cli::Failure;
use kontiki_etcd_client::Context;
use kontiki_etcd_client::session::{next_renewal, renew_at};

use super::lease_show::{Revoked, TimeToLive};
use super::show::{self, Format, print};

/// Commands about leases.
#[derive(Subcommand, Debug)]
pub enum LeaseCommand {
    /// Create a lease that expires after TTL seconds unless it is renewed.
    Grant {
        /// Time to live in seconds
        #[arg(num_args = 0..)]
        ttl: Vec<String>,
    },
    /// Revoke a lease and delete the keys attached to it.
    Revoke {
        /// ID of the lease, in hexadecimal
        #[arg(num_args = 0..)]
        id: Vec<String>,
    },
    /// Show the remaining time to live of a lease.
    Timetolive(TimeToLiveArgs),
    /// List all leases.
    List,
    /// Keep a lease alive by renewing it until interrupted.
    KeepAlive(KeepAliveArgs),
}

/// Arguments and flags of `lease timetolive`.
#[derive(Args, Debug)]
pub struct TimeToLiveArgs {
    /// ID of the lease, in hexadecimal
    #[arg(num_args = 0..)]
    id: Vec<String>,
    /// Also list the keys attached to the lease
    #[arg(long)]
    keys: bool,
}

/// Arguments and flags of `lease keep-alive`.
#[derive(Args, Debug)]
pub struct KeepAliveArgs {
    /// ID of the lease, in hexadecimal
    #[arg(num_args = 0..)]
    id: Vec<String>,
    /// Renew the lease once and exit
    #[arg(long)]
    once: bool,
}

/// Runs one of the commands.
pub async fn run(context: &Context, command: LeaseCommand) -> Result<(), Failure> {
    match command {
        LeaseCommand::Grant { ttl } => grant(context, &ttl).await,
        LeaseCommand::Revoke { id } => revoke(context, &id).await,
        LeaseCommand::Timetolive(args) => time_to_live(context, args).await,
        LeaseCommand::List => list(context).await,
        LeaseCommand::KeepAlive(args) => keep_alive(context, args).await,
    }
}

/// Reads a lease ID in hexadecimal, as it is printed.
pub fn parse_lease(word: &str, complaint: &str) -> Result<i64, Failure> {
    i64::from_str_radix(word, 16)
        .map_err(|_| Failure::arguments(format!("{complaint} ({word:?} is not a number), expecting ID in Hex")))
}

/// Reads the only argument of a command as a lease ID.
fn only_lease(command: &str, words: &[String]) -> Result<i64, Failure> {
    match words {
        [word] => parse_lease(word, "bad lease ID arg"),
        _ => Err(Failure::arguments(format!("lease {command} command needs lease ID as argument"))),
    }
}

async fn grant(context: &Context, words: &[String]) -> Result<(), Failure> {
    let printer = show::printer::<LeaseGrantResponse>(context)?;
    let [word] = words else {
        return Err(Failure::arguments("lease grant command needs TTL argument"));
    };
    let ttl = word.parse().map_err(|_| Failure::arguments(format!("bad TTL ({word:?} is not a number of seconds)")))?;
    let request = LeaseGrantRequest { ttl, id: 0 };
    // As in etcdctl, a grant is repeated. At worst, that leaves a lease without keys, which expires.
    let answer = context.read(async |to| Ok(to.lease().lease_grant(request).await?.into_inner())).await;
    printer.print(&answer.map_err(|failure| failure.within("failed to grant lease").blaming_connection())?)
}

async fn revoke(context: &Context, words: &[String]) -> Result<(), Failure> {
    let printer = show::printer::<Revoked>(context)?;
    let id = only_lease("revoke", words)?;
    let request = LeaseRevokeRequest { id };
    let answer = context.read(async |to| Ok(to.lease().lease_revoke(request).await?.into_inner())).await;
    let answer = answer.map_err(|failure| failure.within("failed to revoke lease"))?;
    printer.print(&Revoked { id, answer })
}

async fn time_to_live(context: &Context, args: TimeToLiveArgs) -> Result<(), Failure> {
    let printer = show::printer::<TimeToLive>(context)?;
    let id = only_lease("timetolive", &args.id)?;
    let request = LeaseTimeToLiveRequest { id, keys: args.keys };
    let answer = context.read(async |from| Ok(from.lease().lease_time_to_live(request).await?.into_inner())).await;
    let answer: LeaseTimeToLiveResponse = answer.map_err(Failure::blaming_connection)?;
    printer.print(&TimeToLive { answer, keys_asked: args.keys })
}

async fn list(context: &Context) -> Result<(), Failure> {
    let printer = show::printer::<LeaseLeasesResponse>(context)?;
    let request = LeaseLeasesRequest {};
    let answer = context.read(async |from| Ok(from.lease().lease_leases(request).await?.into_inner())).await;
    printer.print(&answer.map_err(Failure::blaming_connection)?)
}

async fn keep_alive(context: &Context, args: KeepAliveArgs) -> Result<(), Failure> {
    let printer = show::printer::<LeaseKeepAliveResponse>(context)?;
    let id = only_lease("keep-alive", &args.id)?;
    let mut answer = renew(context, id).await.map_err(Failure::blaming_connection)?;
    loop {
        if answer.ttl <= 0 {
            return if args.once {
                Err(Failure::error("etcdserver: requested lease not found").blaming_connection())
            } else if printer.format == Format::Simple {
                print(format!("lease {id:016x} expired or revoked.\n").as_bytes())
            } else {
                Ok(())
            };
        }
        printer.print(&answer)?;
        if args.once {
            return Ok(());
        }
        answer = next_renewal(context, id, answer.ttl).await.map_err(Failure::blaming_connection)?;
    }
}

/// Renews a lease once. Each renewal uses a new stream, so that it does not matter whether the member of the last one
/// is still available.
async fn renew(context: &Context, id: i64) -> Result<LeaseKeepAliveResponse, Failure> {
    context.read(async |from| renew_at(from, id).await).await
}

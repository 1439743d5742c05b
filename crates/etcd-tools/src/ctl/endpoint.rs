//! `endpoint health`, `status` and `hashkv`: each endpoint is asked separately.

use std::time::Duration;

use clap::{Args, Subcommand};
use futures_util::future::join_all;
use kontiki_api::rpc::{HashKvRequest, StatusRequest};
use kontiki_cli::Failure;
use kontiki_etcd_client::Context;
use kontiki_etcd_client::calls;
use kontiki_etcd_client::calls::confirmed_read;
use kontiki_etcd_client::trouble::status_hint;
use tokio::time::Instant;

use super::endpoint_show::{Hash, Hashes, Health, Healths, State, States};
use super::member;
use super::show::{self, Format};

/// Commands about endpoints.
#[derive(Args, Debug)]
pub struct EndpointArgs {
    /// Query every member of the cluster, not only those in --endpoints
    #[arg(long, global = true)]
    cluster: bool,
    #[command(subcommand)]
    command: EndpointCommand,
}

#[derive(Subcommand, Debug)]
enum EndpointCommand {
    /// Check that each endpoint can reach a quorum.
    Health,
    /// Show the version, database size and Raft status of each endpoint.
    Status,
    /// Show a hash of the key history of each endpoint.
    Hashkv {
        /// Last revision to include in the hash. 0 means the current revision
        #[arg(long, default_value_t = 0, hide_default_value = true)]
        rev: i64,
    },
}

/// Runs one of the commands.
pub async fn run(context: &Context, args: EndpointArgs) -> Result<(), Failure> {
    let endpoints = if args.cluster { of_cluster(context).await? } else { context.settings.endpoints.clone() };
    match args.command {
        EndpointCommand::Health => health(context, &endpoints).await,
        EndpointCommand::Status => status(context, &endpoints).await,
        EndpointCommand::Hashkv { rev } => hashkv(context, &endpoints, rev).await,
    }
}

/// The client addresses of all members.
pub async fn of_cluster(context: &Context) -> Result<Vec<String>, Failure> {
    let members =
        member::members(context, true).await.map_err(|failure| failure.within("failed to fetch endpoints"))?;
    let mut endpoints: Vec<String> = members.members.into_iter().flat_map(|member| member.client_urls).collect();
    endpoints.dedup();
    Ok(endpoints)
}

async fn health(context: &Context, endpoints: &[String]) -> Result<(), Failure> {
    let printer = show::printer::<Healths>(context)?;
    let healths = Healths(join_all(endpoints.iter().map(|endpoint| health_of(context, endpoint))).await);
    printer.print(&healths)?;
    let mut sick = healths.0.iter().filter(|health| !health.error.is_empty()).peekable();
    if sick.peek().is_none() {
        return Ok(());
    }
    if printer.format == Format::Simple {
        sick.for_each(|health| {
            eprintln!("{} is unhealthy: failed to commit proposal: {}", health.endpoint, health.error);
        });
    }
    Err(Failure::error("unhealthy cluster").advising(Some(status_hint(context.settings.names))))
}

/// An endpoint is healthy if a linearizable read succeeds and no alarm is active.
async fn health_of(context: &Context, endpoint: &str) -> Health {
    let start = Instant::now();
    let outcome = context.read_endpoint(endpoint, confirmed_read).await;
    let took = start.elapsed();
    let error = match outcome {
        Err(error) => error,
        Ok(()) => match context.read_endpoint(endpoint, calls::alarms).await {
            Err(error) => format!("Unable to fetch the alarm list: {error}"),
            Ok(answer) if answer.alarms.is_empty() => String::new(),
            Ok(answer) => {
                let names = answer.alarms.iter().map(|alarm| format!("{} ", alarm.alarm().as_str_name()));
                format!("Active Alarm(s): {}", names.collect::<String>())
            }
        },
    };
    Health { endpoint: endpoint.to_string(), took: round(took), error }
}

/// Rounds to microseconds, which are precise enough for a reader.
fn round(duration: Duration) -> Duration {
    Duration::from_micros(u64::try_from(duration.as_micros()).unwrap_or(u64::MAX))
}

async fn status(context: &Context, endpoints: &[String]) -> Result<(), Failure> {
    let printer = show::printer::<States>(context)?;
    let ask = |endpoint: &String| {
        let endpoint = endpoint.clone();
        async move {
            let answer = context
                .read_endpoint(&endpoint, async |member| {
                    Ok(member.maintenance().status(StatusRequest {}).await?.into_inner())
                })
                .await;
            (endpoint, answer)
        }
    };
    let mut states = Vec::new();
    let mut outcome = Ok(());
    for (endpoint, answer) in join_all(endpoints.iter().map(ask)).await {
        match answer {
            Ok(answer) => states.push(State { endpoint, answer }),
            Err(error) => {
                eprintln!("Failed to get the status of endpoint {endpoint} ({error})");
                outcome = Err(Failure::silent());
            }
        }
    }
    printer.print(&States(states))?;
    outcome
}

async fn hashkv(context: &Context, endpoints: &[String], revision: i64) -> Result<(), Failure> {
    let printer = show::printer::<Hashes>(context)?;
    let request = HashKvRequest { revision };
    let ask = |endpoint: &String| {
        let endpoint = endpoint.clone();
        async move {
            let answer = context
                .read_endpoint(&endpoint, async |member| Ok(member.maintenance().hash_kv(request).await?.into_inner()))
                .await;
            (endpoint, answer)
        }
    };
    let mut hashes = Vec::new();
    let mut outcome = Ok(());
    for (endpoint, answer) in join_all(endpoints.iter().map(ask)).await {
        match answer {
            Ok(answer) => hashes.push(Hash { endpoint, answer }),
            Err(error) => {
                eprintln!("Failed to get the hash of endpoint {endpoint} ({error})");
                outcome = Err(Failure::error(error));
            }
        }
    }
    printer.print(&Hashes(hashes))?;
    outcome
}

//! `defrag`: each member frees unused space in its files.

use clap::Args;
use kontiki_api::rpc::DefragmentRequest;
use kontiki_cli::Failure;
use kontiki_cli::output::gotext;
use kontiki_etcd_client::Context;
use tokio::time::Instant;

use super::endpoint::of_cluster;
use super::show::print;

/// Flags of `defrag`.
#[derive(Args, Debug)]
pub struct DefragArgs {
    /// Defragment every member of the cluster, not only those in --endpoints
    #[arg(long)]
    pub cluster: bool,
}

/// Asks one member after the other, so that not all are busy at the same time.
pub async fn run(context: &Context, args: &DefragArgs) -> Result<(), Failure> {
    let endpoints = if args.cluster { of_cluster(context).await? } else { context.settings.endpoints.clone() };
    let mut failures = 0;
    for endpoint in &endpoints {
        let start = Instant::now();
        let ask = async |member: &kontiki_etcd_client::Connection| {
            Ok(member.maintenance().defragment(DefragmentRequest {}).await?.into_inner())
        };
        let outcome = context.read_endpoint(endpoint, ask).await;
        let took = gotext::duration(start.elapsed());
        match outcome {
            Ok(_) => print(format!("Finished defragmenting etcd member[{endpoint}]. took {took}\n").as_bytes())?,
            Err(error) => {
                eprintln!("Failed to defragment etcd member[{endpoint}]. took {took}. ({error})");
                failures += 1;
            }
        }
    }
    if failures > 0 { Err(Failure::silent()) } else { Ok(()) }
}

//! `compaction`.

use clap::Args;
use kontiki_api::rpc::CompactionRequest;
use kontiki_cli::Failure;
use kontiki_etcd_client::Context;

use super::show::print;

/// Arguments and flags of `compaction`.
#[derive(Args, Debug)]
pub struct CompactionArgs {
    /// Oldest revision to keep
    #[arg(num_args = 0..)]
    revision: Vec<String>,
    /// Wait until the compacted revisions have been removed from disk
    #[arg(long)]
    physical: bool,
}

/// Deletes history. The output is the same in every format.
pub async fn run(context: &Context, args: CompactionArgs) -> Result<(), Failure> {
    let [word] = args.revision.as_slice() else {
        return Err(Failure::arguments("compaction command needs 1 argument: the oldest revision to keep"));
    };
    let revision = word.parse().map_err(|_| Failure::arguments(format!("{word:?} is not a valid revision number")))?;
    let request = CompactionRequest { revision, physical: args.physical };
    context.write(async |to| Ok(to.kv().compact(request).await?.into_inner())).await?;
    print(format!("compacted revision {revision}\n").as_bytes())
}

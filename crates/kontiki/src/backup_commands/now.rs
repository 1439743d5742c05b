//! `backup now`: saves a snapshot of a running cluster in a place.

use std::num::NonZeroUsize;

use clap::Args;
use kontiki_api::rpc::SnapshotRequest;
use kontiki_store::SnapshotHeader;

use super::{S3Flags, list, print};
use crate::backup::retention::{self, Retention};
use crate::backup::shelf::Shelf;
use crate::backup::{save, time};
use crate::client::Context;
use crate::client::failure::Failure;
use crate::client::settings::Settings;
use crate::progress::Progress;

/// The flags of `backup now`.
#[derive(Args, Debug)]
pub struct NowArgs {
    /// The place for the backup: a folder, or s3://BUCKET/PREFIX
    #[arg(long, value_name = "PLACE")]
    to: String,
    /// Then keep only the N newest backups that this command has made of the cluster [default: all]
    #[arg(long, value_name = "N")]
    keep: Option<NonZeroUsize>,
    #[command(flatten)]
    s3: S3Flags,
    #[command(flatten)]
    settings: Settings,
}

/// Makes the backup.
pub fn run(args: NowArgs) -> Result<(), Failure> {
    let NowArgs { to, keep, s3, mut settings } = args;
    let place = s3.open("to", &to)?;
    let as_json = match settings.write_out.as_str() {
        "simple" | "table" => false,
        "json" => true,
        other => return Err(Failure::feature(format!("backup now has no format {other:?}: use simple or json"))),
    };
    // The connection has a thread of its own, so that it stays alive while this one waits for the place.
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
    let runtime = runtime.map_err(|error| Failure::io(format!("cannot start the program's threads: {error}")))?;
    let (connection, mut blobs, mut first) = runtime.block_on(async {
        settings.discover().await?;
        let connection = Context::new(settings)?.connect(0).await?;
        let failed = |status: tonic::Status| connection.failure(&status);
        let mut blobs = connection.maintenance().snapshot(SnapshotRequest {}).await.map_err(failed)?.into_inner();
        let first = blobs.message().await.map_err(failed)?;
        Ok::<_, Failure>((connection, blobs, first))
    })?;
    let header = first.as_ref().and_then(|first| SnapshotHeader::at_start_of(&first.blob)).ok_or_else(|| {
        Failure::error("the endpoint is not a member of Kontiki. For an etcd, use `kontiki snapshot save`")
    })?;
    let progress = Progress::of_bytes("saving", first.as_ref().map_or(0, |first| first.remaining_bytes));
    let mut source = || {
        let next = first.take().map_or_else(|| runtime.block_on(blobs.message()), |first| Ok(Some(first)));
        let blob = next.map_err(|status| connection.failure(&status).in_one_line())?.map(|next| next.blob);
        Ok(blob.inspect(|blob| progress.advance(blob.len() as u64)))
    };
    let shelf = Shelf { place, cluster: header.cluster_id };
    let backup = save::save(&shelf, &header, None, &mut source).map_err(Failure::error)?;
    drop(progress);
    let file = save::shown(&shelf, &backup.name);
    if as_json {
        let mut json = list::backup_json(&backup);
        (json["cluster"], json["file"]) = (format!("{:x}", shelf.cluster).into(), file.into());
        print(&format!("{json}\n"))?;
    } else {
        print(&format!(
            "Saved and verified a backup of revision {} ({} bytes): {file}\n",
            header.revision, backup.bytes
        ))?;
    }
    let tidy = || {
        retention::clean(&shelf, &shelf.backups()?, None, time::now())?;
        let rule = keep.map(|keep| Retention { scheduled: false, count: keep.get(), age: 0 });
        rule.map_or(Ok(0), |rule| rule.apply(&shelf, &backup.name, time::now()))
    };
    tidy().map(drop).map_err(|problem| Failure::error(format!("the backup is good, but old files remain: {problem}")))
}

//! `backup now`: saves a snapshot of a running cluster at a destination.

use std::num::NonZeroUsize;
use std::sync::Arc;

use clap::Args;
use kontiki_api::rpc::SnapshotRequest;
use kontiki_backups::destination::{Destination, Subdirectory};
use kontiki_backups::heads::Ownership;
use kontiki_backups::retention::Retention;
use kontiki_backups::time;
use kontiki_cli::Failure;
use kontiki_cli::output::print_text;
use kontiki_cli::progress::Progress;
use kontiki_etcd_client::Context;
use kontiki_etcd_client::settings::Settings;
use kontiki_etcd_recovery::names::{Branch, RepositoryName};
use kontiki_etcd_recovery::repository::Repository;
use kontiki_etcd_recovery::retention::{self, Expiry};
use kontiki_etcd_recovery::save::Snapshot;
use kontiki_etcd_recovery::{BackupError, keys, save, tenants};
use kontiki_server::{BACKUP_BRANCH_HEADER, HISTORY_HEADER, TIMELINES_HEADER};
use kontiki_store::{SnapshotHeader, SnapshotOrigin};
use tonic::metadata::MetadataMap;

use super::list;
use super::location::LocationFlags;
use super::timelines::RemoteHistory;

/// The flags of `backup now`.
#[derive(Args, Debug)]
pub struct NowArgs {
    /// Backup destination: a directory or s3://BUCKET/PREFIX
    #[arg(long, value_name = "DESTINATION", required_unless_present = "config_file")]
    to: Option<String>,
    /// After the backup, keep only the N newest on-demand backups of this cluster. Scheduled backups are not affected
    /// [default: keep all]
    #[arg(long, value_name = "N")]
    keep: Option<NonZeroUsize>,
    #[command(flatten)]
    flags: LocationFlags,
    #[command(flatten)]
    settings: Settings,
}

/// Makes the backup.
pub fn run(args: NowArgs) -> Result<(), Failure> {
    let NowArgs { to, keep, flags, mut settings } = args;
    let location = flags.settle("to", to.as_ref())?;
    let mut destination = location.open(&location.address)?;
    if let Some(name) = &settings.tenant {
        destination = Arc::new(Subdirectory::new(&destination, &tenants::directory(name)));
    }
    if let Some(file) = &location.file {
        reach_member(&mut settings, file);
    }
    let as_json = match settings.write_out.as_str() {
        "simple" | "table" => false,
        "json" => true,
        other => {
            return Err(Failure::feature(format!(
                "`kontiki backup now` does not support the output format {other:?}: use simple or json"
            )));
        }
    };
    // The connection has a thread of its own, so that it stays alive while this one waits for the destination.
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
    let runtime = runtime.map_err(|error| Failure::io(format!("cannot start the async runtime: {error}")))?;
    let (context, connection, headers, mut blobs, mut first) = runtime.block_on(async {
        settings.discover().await?;
        let context = Context::new(settings)?;
        let connection = context.connect(0).await?;
        let failed = |status: tonic::Status| connection.failure(&status);
        let (headers, mut blobs, _) =
            crate::download::with_notice(connection.maintenance().snapshot(SnapshotRequest {}).await.map_err(failed)?)
                .into_parts();
        let first = blobs.message().await.map_err(failed)?;
        Ok::<_, Failure>((context, connection, headers, blobs, first))
    })?;
    let header = first.as_ref().and_then(|first| SnapshotHeader::at_start_of(&first.blob)).ok_or_else(|| {
        Failure::error("the endpoint is not a Kontiki member. To back up etcd, use `kontiki snapshot save`")
    })?;
    let estimate = first.as_ref().map_or(0, |first| first.remaining_bytes);
    let progress = Progress::of_bytes("saving", estimate);
    let mut source = || {
        let next = first.take().map_or_else(|| runtime.block_on(blobs.message()), |first| Ok(Some(first)));
        let blob = next
            .map_err(|status| BackupError::Source(connection.failure(&status).in_one_line().into()))?
            .map(|next| next.blob);
        Ok(blob.inspect(|blob| progress.advance(blob.len() as u64)))
    };
    let history =
        RemoteHistory { runtime: &runtime, context: headers.contains_key(TIMELINES_HEADER).then_some(&context) };
    let repository = repository_for(&destination, &header, &headers, &history).map_err(Failure::caused_by)?;
    let snapshot = Snapshot { header, estimate, timeline: None, last_change: None, token: None };
    let backup = save::save(&repository, &snapshot, &mut source).map_err(Failure::caused_by)?;
    drop(progress);
    let file = save::shown(&repository, &backup.name);
    if as_json {
        let mut json = list::backup_json(&backup);
        (json["cluster"], json["file"]) = (format!("{:x}", repository.name.cluster).into(), file.into());
        print_text(&format!("{json}\n"))?;
    } else {
        print_text(&format!(
            "Saved and verified a backup of revision {} ({} bytes): {file}\n",
            header.revision, backup.bytes
        ))?;
    }
    if keep.is_some() && repository.name.branch.is_none() {
        eprintln!(
            "Warning: --keep deleted no backups: this version of the server does not report its cluster lineage, so \
             the older backups may belong to another cluster with the same ID. Upgrade the members"
        );
    }
    let tidy = || {
        retention::clean(&repository, &repository.backups()?, None, time::now())?;
        let rule = keep.map(|keep| Expiry { rule: Retention::newest(keep.get()), scheduled: false, by_all: false });
        rule.map_or(Ok(0), |rule| rule.apply(&repository, &backup.name, &[], time::now()))
    };
    tidy().map(drop).map_err(|problem| {
        Failure::error(format!("the backup succeeded, but old backup files could not be deleted: {problem}"))
    })
}

/// Takes the address and the certificates from a member's settings, unless flags or variables have changed them.
fn reach_member(settings: &mut Settings, file: &kontiki_etcd_member::flags::Settings) {
    let key = ["advertise-client-urls", "listen-client-urls"].into_iter().find(|key| file.is_set(key));
    if let Some(url) = key.and_then(|key| file.list(key).first()).filter(|_| settings.endpoints == ["127.0.0.1:2379"]) {
        settings.endpoints = vec![url.clone()];
    }
    if !settings.endpoints.iter().all(|endpoint| endpoint.starts_with("https://")) {
        return;
    }
    let path = |key| Some(file.text(key).to_owned()).filter(|path| !path.is_empty());
    let tls = &mut settings.tls;
    tls.cacert = tls.cacert.take().or_else(|| path("trusted-ca-file"));
    // With authorities for its clients, the member asks for a certificate.
    if tls.cert.is_none() && tls.key.is_none() && path("trusted-ca-file").is_some() {
        (tls.cert, tls.key) = (path("cert-file"), path("key-file"));
    }
}

/// The directory for a snapshot: the branch of its lineage whose files are from its own past, or else a new one.
fn repository_for(
    destination: &Arc<dyn Destination>,
    snapshot: &SnapshotHeader,
    headers: &MetadataMap,
    history: &RemoteHistory<'_>,
) -> Result<Repository, BackupError> {
    if snapshot.origin == SnapshotOrigin::Alone {
        return Err(BackupError::NoLeader);
    }
    let cluster = snapshot.cluster_id;
    let number = |name: &str| u64::from_str_radix(headers.get(name)?.to_str().ok()?, 16).ok();
    let Some(lineage) = number(HISTORY_HEADER) else {
        let repository = Repository::new(destination, RepositoryName { cluster, branch: None });
        return keys::check_command(&repository).map(|()| repository);
    };
    let accepts = |repository: &Repository| -> Result<bool, BackupError> {
        keys::check_command(repository)?;
        Ok(repository.heads().advance(history)? != Ownership::Foreign)
    };
    let mut names = Repository::branches(destination, cluster, lineage)?;
    // The member knows best which directory is its own. Otherwise it is probably the newest.
    names.sort_by_key(|name| name.branch.map(|branch| u64::from(branch.number)) == number(BACKUP_BRANCH_HEADER));
    for name in names.iter().rev() {
        let repository = Repository::open(destination, *name)?;
        let backups = repository.backups()?.good;
        // Files without heads can only be compared by their revisions.
        let is_ahead =
            backups.iter().any(|it| it.name.revision > snapshot.revision && it.name.time < snapshot.taken_ms);
        if !is_ahead && accepts(&repository)? {
            return Ok(repository);
        }
    }
    let new = Repository::new(destination, RepositoryName { cluster, branch: Some(Branch::after(lineage, &names)) });
    if accepts(&new)? { Ok(new) } else { Err(BackupError::OtherWriter(new.show())) }
}

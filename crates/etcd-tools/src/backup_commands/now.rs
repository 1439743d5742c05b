//! `backup now`: saves a snapshot of a running cluster at a destination, or one of each of its tenants.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;
use std::sync::Arc;

use clap::Args;
use kontiki_backups::destination::{Destination, Subdirectory};
use kontiki_backups::heads::Ownership;
use kontiki_backups::retention::Retention;
use kontiki_backups::time;
use kontiki_cli::Failure;
use kontiki_cli::output::print_text;
use kontiki_cli::progress::Progress;
use kontiki_etcd_client::Context;
use kontiki_etcd_client::settings::Settings;
use kontiki_etcd_recovery::names::{BackupName, Branch, RepositoryName};
use kontiki_etcd_recovery::repository::{Backup, Repository};
use kontiki_etcd_recovery::retention::{self, Expiry};
use kontiki_etcd_recovery::save::Snapshot;
use kontiki_etcd_recovery::tenants::manual::{ManualSettings, directories_of_others, is_own_manual};
use kontiki_etcd_recovery::tenants::manual_sets::ManualSets;
use kontiki_etcd_recovery::tenants::settings::{SettingsDirectory, SettingsName};
use kontiki_etcd_recovery::{BackupError, keys, save, tenants};
use kontiki_server::{BACKUP_BRANCH_HEADER, HISTORY_HEADER, SETTINGS_NONCE_HEADER, TENANTS_HEADER, TIMELINES_HEADER};
use kontiki_store::tenants::{Host, ManualBackups, SavedTenant, check_name};
use kontiki_store::{SnapshotHeader, SnapshotOrigin};
use serde_json::{Value, json};

use super::list;
use super::location::LocationFlags;
use crate::member_file;
use crate::remote_store::RemoteStore;

/// The flags of `backup now`.
#[derive(Args, Debug)]
pub struct NowArgs {
    /// Backup destination: a directory or s3://BUCKET/PREFIX
    #[arg(long, value_name = "DESTINATION", required_unless_present = "config_file")]
    to: Option<String>,
    /// Back up the whole cluster: the default tenant, every other tenant, and their settings
    #[arg(long)]
    all: bool,
    /// After the backup, keep only the N newest on-demand backups of this cluster. Scheduled backups are not affected,
    /// and only --all deletes the backups of an earlier --all [default: keep all]
    #[arg(long, value_name = "N")]
    keep: Option<NonZeroUsize>,
    #[command(flatten)]
    flags: LocationFlags,
    #[command(flatten)]
    settings: Settings,
}

/// The store of which a backup is taken.
#[derive(Clone, Copy)]
enum Subject<'s> {
    /// The one that the endpoints lead to.
    Default,
    /// `--tenant`.
    Named(&'s str),
    /// A tenant that is reached through the default tenant, and the directories of other clusters.
    Listed(&'s SavedTenant, &'s BTreeSet<RepositoryName>),
}

/// A backup that has been verified.
struct Saved {
    repository: Repository,
    backup: Backup,
    has_timelines: bool,
    omits_tenants: bool,
}

/// Makes the backup.
pub fn run(args: NowArgs) -> Result<(), Failure> {
    let NowArgs { to, all, keep, flags, mut settings } = args;
    let location = flags.settle("to", to.as_ref())?;
    let destination = location.open(&location.address)?;
    let tenant = settings.tenant.clone();
    if all && tenant.is_some() {
        return Err(Failure::arguments("--all backs up every tenant: omit --tenant"));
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
    let context = runtime.block_on(async {
        settings.discover().await?;
        Context::new(settings)
    })?;
    let store = RemoteStore { runtime: &runtime, context: &context, tenant: None, has_timelines: false };
    if all {
        return back_up_all(&destination, store, keep, as_json);
    }
    let saved = back_up(&destination, store, tenant.as_deref().map_or(Subject::Default, Subject::Named))?;
    if saved.omits_tenants {
        crate::download::warn_of_missing_tenants();
    }
    print_text(&if as_json { format!("{}\n", saved.json()) } else { saved.line() })?;
    expire(&destination, tenant.is_none().then_some(saved.repository.name.cluster), &[&saved], keep)
}

/// The settings come last, so that they never list a tenant whose backup is still missing.
fn back_up_all(
    destination: &Arc<dyn Destination>,
    store: RemoteStore<'_>,
    keep: Option<NonZeroUsize>,
    as_json: bool,
) -> Result<(), Failure> {
    let say = |text: String| if as_json { Ok(()) } else { print_text(&text) };
    let settings = store.settings()?;
    let default = back_up(destination, store, Subject::Default)?;
    say(format!("(default): {}", default.line()))?;
    let mut failed = BTreeMap::new();
    let mut made = BTreeMap::new();
    let mut saved_settings = None;
    if let Some(mut backup) = settings {
        let RepositoryName { cluster, branch } = default.repository.name;
        let no_lineage = || Failure::error("the cluster has not agreed on its lineage ID yet: run the command again");
        let branch = branch.ok_or_else(no_lineage)?;
        let has_timelines = default.has_timelines;
        let history = RemoteStore { tenant: Some(Host::SETTINGS_ID), has_timelines, ..store };
        let own =
            ManualSettings::open(destination, (cluster, branch), &backup, &history).map_err(Failure::caused_by)?;
        let others = directories_of_others(destination, |directory, _| Ok(directory.name == own.directory.name));
        let others = others.map_err(Failure::caused_by)?;
        for tenant in backup.settings.tenants.iter_mut().filter(|tenant| tenant.deleted_ms.is_none()) {
            let name = tenant.name.clone();
            check_name(&name).map_err(Failure::caused_by)?;
            let remote = RemoteStore { tenant: Some(tenant.id), ..store };
            match back_up(destination, remote, Subject::Listed(tenant, &others)) {
                Ok(saved) => {
                    tenant.branch = saved.repository.name.branch.map_or(1, |branch| branch.number);
                    say(format!("{name}: {}", saved.line()))?;
                    made.insert(name, saved);
                }
                Err(failure) => {
                    eprintln!("Cannot back up tenant {name}: {}", failure.in_one_line());
                    failed.insert(name, failure.in_one_line());
                    tenant.branch = own.earlier_branch(destination, tenant, &RemoteStore { has_timelines, ..remote });
                }
            }
        }
        let tenants = made.iter().map(|(name, saved)| (name.clone(), saved.backup.name.to_string())).collect();
        backup.settings.manual = Some(ManualBackups { default: default.backup.name.to_string(), tenants });
        let file = own.save(backup, &history, time::now()).map_err(Failure::caused_by)?;
        say(format!("Saved and verified the settings of the tenants: {file}\n"))?;
        saved_settings = Some((own, file));
    }
    if as_json {
        let tenants: BTreeMap<&String, Value> = made.iter().map(|(name, saved)| (name, saved.json())).collect();
        let settings = saved_settings.as_ref().map(|(_, file)| file);
        let report = json!({ "default": default.json(), "tenants": tenants, "settings": settings, "failed": failed });
        print_text(&format!("{report}\n"))?;
    }
    if !failed.is_empty() {
        let names = failed.into_keys().collect::<Vec<_>>().join(",");
        let advice = "Check them with `kontiki tenant list`, and repeat the command".to_owned();
        return Err(Failure::error(format!("these tenants were not backed up: {names}")).advising(Some(advice)));
    }
    if let Some(((own, _), keep)) = saved_settings.zip(keep) {
        own.expire(keep).map_err(not_deleted)?;
    }
    expire(
        destination,
        Some(default.repository.name.cluster),
        &made.values().chain([&default]).collect::<Vec<_>>(),
        keep,
    )
}

/// A backup of a whole cluster stays complete for as long as its settings are kept. A tenant does not know the ID of
/// its `cluster`.
fn expire(
    destination: &Arc<dyn Destination>,
    cluster: Option<u64>,
    made: &[&Saved],
    keep: Option<NonZeroUsize>,
) -> Result<(), Failure> {
    let read_sets = |_| {
        let mut directories = SettingsDirectory::all(destination)?;
        directories.retain(|directory| cluster.is_none_or(|id| id == directory.name.cluster));
        ManualSets::of(&directories, u64::MAX)
    };
    let sets = keep.map(read_sets).transpose().map_err(not_deleted)?.unwrap_or_default();
    if let Some(file) = &sets.unreadable {
        return Err(Failure::error(format!(
            "the backup succeeded, but --keep deleted no older backups, because {file} cannot be read and may depend \
             on them. Delete that file, or provide its encryption key"
        )));
    }
    made.iter().try_for_each(|saved| saved.expire(keep, &sets))
}

fn not_deleted(problem: BackupError) -> Failure {
    Failure::error(format!("the backup succeeded, but old backup files could not be deleted: {problem}"))
}

/// Saves one store.
fn back_up(whole: &Arc<dyn Destination>, store: RemoteStore<'_>, subject: Subject<'_>) -> Result<Saved, Failure> {
    let (connection, response) = store.snapshot()?;
    let (headers, mut blobs, _) = response.into_parts();
    let mut first = store.runtime.block_on(blobs.message()).map_err(|status| connection.failure(&status))?;
    let header = first.as_ref().and_then(|first| SnapshotHeader::at_start_of(&first.blob)).ok_or_else(|| {
        Failure::error("the endpoint is not a Kontiki member. To back up etcd, use `kontiki snapshot save`")
    })?;
    if store.tenant.is_some_and(|id| id != header.cluster_id) {
        return Err(Failure::error("a member sent another tenant's snapshot: upgrade all members in --endpoints"));
    }
    let estimate = first.as_ref().map_or(0, |first| first.remaining_bytes);
    let progress = Progress::of_bytes("saving", estimate);
    let mut source = || {
        let next = first.take().map_or_else(|| store.runtime.block_on(blobs.message()), |first| Ok(Some(first)));
        let blob = next
            .map_err(|status| BackupError::Source(connection.failure(&status).in_one_line().into()))?
            .map(|next| next.blob);
        Ok(blob.inspect(|blob| progress.advance(blob.len() as u64)))
    };
    let numbers = |name| headers.get_all(name).iter().filter_map(|it| u64::from_str_radix(it.to_str().ok()?, 16).ok());
    let number = |name: &'static str| numbers(name).next();
    let reported = number(HISTORY_HEADER).map(|lineage| Branch {
        lineage,
        number: number(BACKUP_BRANCH_HEADER).and_then(|number| number.try_into().ok()).unwrap_or(0),
    });
    let of_tenant =
        |name: &str| -> Arc<dyn Destination> { Arc::new(Subdirectory::new(whole, &tenants::directory(name))) };
    let has_timelines = headers.contains_key(TIMELINES_HEADER);
    let mut others = &BTreeSet::new();
    let found;
    let (destination, own) = match subject {
        Subject::Default => (Arc::clone(whole), reported),
        Subject::Named(name) => {
            // Without this header, the member is of a release that cannot say which settings are its own.
            if headers.contains_key(SETTINGS_NONCE_HEADER) {
                let nonces: Vec<u64> = numbers(SETTINGS_NONCE_HEADER).filter(|nonce| *nonce != 0).collect();
                let has_nonce = |file: &SettingsName| nonces.contains(&u64::from(file.token.nonce));
                let history = RemoteStore { tenant: Some(Host::SETTINGS_ID), has_timelines, ..store };
                found = directories_of_others(whole, |directory, files| {
                    Ok(files.whole.iter().any(has_nonce) || is_own_manual(directory, files, &history)?)
                })
                .map_err(Failure::caused_by)?;
                others = &found;
            }
            (of_tenant(name), reported)
        }
        Subject::Listed(tenant, known) => {
            others = known;
            (of_tenant(&tenant.name), Some(Branch { lineage: tenant.id, number: tenant.branch }))
        }
    };
    let choice = Choice { own, others, is_named_tenant: !matches!(subject, Subject::Default) };
    let repository = repository_for(&destination, &header, choice, &RemoteStore { has_timelines, ..store });
    let repository = repository.map_err(Failure::caused_by)?;
    let snapshot =
        Snapshot { header, estimate, timeline: None, last_change: None, token: None, is_recorded: has_timelines };
    let backup = save::save(&repository, &snapshot, &mut source).map_err(Failure::caused_by)?;
    Ok(Saved { repository, backup, has_timelines, omits_tenants: headers.contains_key(TENANTS_HEADER) })
}

impl Saved {
    fn line(&self) -> String {
        let Backup { name, bytes, .. } = &self.backup;
        let file = save::shown(&self.repository, name);
        format!("Saved and verified a backup of revision {} ({bytes} bytes): {file}\n", name.revision)
    }

    fn json(&self) -> Value {
        let mut json = list::backup_json(&self.backup);
        json["cluster"] = format!("{:x}", self.repository.name.cluster).into();
        json["file"] = save::shown(&self.repository, &self.backup.name).into();
        json
    }

    /// Removes what interruptions have left, and with `--keep` the older manual backups.
    fn expire(&self, keep: Option<NonZeroUsize>, sets: &ManualSets) -> Result<(), Failure> {
        let repository = &self.repository;
        if keep.is_some() && repository.name.branch.is_none() {
            eprintln!(
                "Warning: --keep deleted no backups: this version of the server does not report its cluster lineage, \
                 so the older backups may belong to another cluster with the same ID. Upgrade the members"
            );
        }
        let tidy = || {
            retention::clean(repository, &repository.backups()?, None, time::now())?;
            let rule = keep.map(|keep| Expiry { rule: Retention::newest(keep.get()), scheduled: false, by_all: false });
            let is_needed = |name: &BackupName| *name == self.backup.name || !sets.is_lone(name);
            rule.map_or(Ok(0), |rule| rule.apply_except(repository, &is_needed, &[], time::now()))
        };
        tidy().map(drop).map_err(not_deleted)
    }
}

/// Takes the address and the certificates from a member's settings, unless flags or variables have changed them.
fn reach_member(settings: &mut Settings, file: &kontiki_etcd_member::flags::Settings) {
    if settings.endpoints == ["127.0.0.1:2379"] {
        member_file::use_local_token(settings, file);
        if let Some(url) = member_file::client_urls(file).first() {
            settings.endpoints = vec![url.clone()];
        }
    }
    if !settings.endpoints.iter().all(|endpoint| endpoint.starts_with("https://")) {
        return;
    }
    let tls = &mut settings.tls;
    tls.cacert = tls.cacert.take().or_else(|| member_file::authority(file));
    if let Some([cert, key]) = member_file::certificate(file).filter(|_| tls.cert.is_none() && tls.key.is_none()) {
        (tls.cert, tls.key) = (Some(cert), Some(key));
    }
}

/// What is known about the directories from which a backup chooses.
struct Choice<'c> {
    /// The branch of the scheduled backups, if the member knows its lineage.
    own: Option<Branch>,
    /// The directories of other clusters.
    others: &'c BTreeSet<RepositoryName>,
    /// If so, every member knows which branch is the cluster's own.
    is_named_tenant: bool,
}

/// The directory for a snapshot: the branch of its lineage whose files are from its own past, or else a new one.
fn repository_for(
    destination: &Arc<dyn Destination>,
    snapshot: &SnapshotHeader,
    Choice { own, others, is_named_tenant }: Choice<'_>,
    history: &RemoteStore<'_>,
) -> Result<Repository, BackupError> {
    if snapshot.origin == SnapshotOrigin::Alone {
        return Err(BackupError::NoLeader);
    }
    let cluster = snapshot.cluster_id;
    let Some(Branch { lineage, .. }) = own else {
        let repository = Repository::new(destination, RepositoryName { cluster, branch: None });
        return keys::check_command(&repository).map(|()| repository);
    };
    let accepts = |repository: &Repository| -> Result<bool, BackupError> {
        keys::check_command(repository)?;
        Ok(repository.heads().advance(history)? != Ownership::Foreign)
    };
    let mut names = Repository::branches(destination, cluster, lineage)?;
    // The member knows best which directory is its own. Otherwise it is probably the newest.
    names.sort_by_key(|name| name.branch == own);
    for name in names.iter().rev().filter(|name| !others.contains(name)) {
        let repository = Repository::open(destination, *name)?;
        let backups = repository.backups()?.good;
        // A copy may have moved the tenant there, and its settings do not say so yet.
        if is_named_tenant && name.branch != own && (backups.is_empty() || repository.heads().last_writer()?.is_some())
        {
            continue;
        }
        // Files without heads can only be compared by their revisions.
        let is_ahead =
            backups.iter().any(|it| it.name.revision > snapshot.revision && it.name.time < snapshot.taken_ms);
        if !is_ahead && accepts(&repository)? {
            return Ok(repository);
        }
    }
    // Another cluster may have chosen a directory without having written to it yet.
    names.extend(others.iter().filter(|name| name.cluster == cluster));
    let new = Repository::new(destination, RepositoryName { cluster, branch: Some(Branch::after(lineage, &names)) });
    if accepts(&new)? { Ok(new) } else { Err(BackupError::OtherWriter(new.show())) }
}

//! `tenant restore`: restores one tenant from a snapshot or a backup destination.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use kontiki_backups::destination::Destination;
use kontiki_backups::flags::DestinationArgs;
use kontiki_backups::time;
use kontiki_cli::Failure;
use kontiki_cli::file_kinds::start;
use kontiki_cli::pipes::with_plain_file;
use kontiki_etcd_client::settings::tenant as name;
use kontiki_etcd_recovery::plan::Target;
use kontiki_etcd_recovery::tenants::TenantBackups;
use kontiki_etcd_recovery::tenants::restore::{Request, TenantPlan};
use kontiki_store::SnapshotHeader;
use kontiki_store::tenants::is_snapshot_of;
use serde_json::Value;
use tokio::runtime::Runtime;

use super::backups;
use super::live_source::{Coverage, plan_with_last_changes};
use crate::restore_target::target_of;
use crate::tenants::upload::Restore;
use crate::tenants::{Admin, show};

// What to restore, and how.
#[derive(Args, Debug)]
pub struct RestoreFlags {
    /// Name of the tenant
    #[arg(value_parser = name, required_unless_present = "all")]
    pub name: Option<String>,
    /// Restore all tenants of a lost cluster, with their ports, limits, admissions and certificate bindings. Deleted
    /// tenants are left out. It is safe to interrupt and repeat the command
    #[arg(long, requires = "from", conflicts_with_all = ["name", "snapshot", "of", "backup", "revision", "replace"])]
    all: bool,
    /// Kontiki or etcd snapshot file, optionally compressed with gzip or zstd; - reads standard input
    #[arg(
        long,
        value_name = "FILE",
        required_unless_present_any = ["from", "all"],
        conflicts_with_all = ["from", "of", "backup", "cluster", "time", "revision", "latest"]
    )]
    snapshot: Option<PathBuf>,
    /// Backup destination to read from (the members' --backup-to): a directory or s3://BUCKET/PREFIX
    #[arg(long, value_name = "DESTINATION")]
    pub from: Option<String>,
    /// Restore from the backups of this tenant [default: the tenant being restored]
    #[arg(long, value_name = "NAME", requires = "from", value_parser = name)]
    of: Option<String>,
    /// Cluster ID or lineage ID. Selects one cluster if several have backed up tenants to the destination
    #[arg(long, value_name = "ID", requires = "from")]
    pub cluster: Option<String>,
    /// Number or name of the backup to start from. Without --time, --revision or --latest, the change log is not
    /// replayed [default: the newest]
    #[arg(long, value_name = "BACKUP", requires = "from")]
    backup: Option<String>,
    /// Recover to this point in time: 2026-03-01T14:05:00Z, "2026-03-01 14:05 Europe/Berlin", "14:05" (local time) or
    /// "10m ago"
    #[arg(long, value_name = "TIME", requires = "from")]
    time: Option<String>,
    /// Recover to this revision
    #[arg(long, value_name = "N", requires = "from", conflicts_with = "time", value_parser = clap::value_parser!(i64).range(1..))]
    revision: Option<i64>,
    /// Replay the entire change log. This is the default, except with --backup or --replace
    #[arg(long, requires = "from", conflicts_with_all = ["time", "revision"])]
    latest: bool,
    /// Replace an existing tenant, taking over its name, port and settings. The replaced tenant is deleted, and can be
    /// recovered during the --keep period
    #[arg(long)]
    replace: bool,
    /// Confirm that --replace may overwrite the tenant with a snapshot that was taken from another tenant
    #[arg(long, requires = "replace")]
    allow_other_tenant: bool,
    /// Check the backup, and show what would be restored and all warnings, without changing anything
    #[arg(long, conflicts_with = "all")]
    pub dry_run: bool,
    /// Retention period during which the replaced tenant can be recovered
    #[arg(long, default_value = "7d", value_name = "TIME", requires = "replace", value_parser = time::span_of)]
    keep: Duration,
    /// Increase the revision by N and compact all earlier revisions, so that clients such as Kubernetes resynchronize
    #[arg(long, default_value_t = 0, value_name = "N")]
    pub bump_revision: u64,
    /// With --all, leave out these tenants, separated by commas
    #[arg(long, value_name = "TENANTS", conflicts_with = "name", value_delimiter = ',', value_parser = name)]
    pub except: Vec<String>,
    /// With --all, restore the tenants without their dedicated ports, as for a rehearsal on other ports
    #[arg(long, conflicts_with = "name")]
    pub without_ports: bool,
    /// With --all, restore the tenants that the saved settings list even if other parts of the destination cannot be
    /// read. Those parts may hold further tenants
    #[arg(long, conflicts_with = "name")]
    pub assume_complete_settings: bool,
    /// With --all, restore every tenant that has a backup, including deleted tenants, with default settings. Use this
    /// for the backups of release 0.1.2, which contain no settings
    #[arg(long, conflicts_with_all = ["name", "cluster"])]
    pub without_settings: bool,
    #[command(flatten)]
    destination: DestinationArgs,
}

impl RestoreFlags {
    /// The point to which the change log is replayed.
    pub fn target(&self) -> Result<Target, Failure> {
        target_of(self.time.as_deref(), self.revision)
    }

    /// Opens `--from`.
    pub fn destination(&self) -> Result<Arc<dyn Destination>, Failure> {
        let from = self.from.as_deref().expect("the flag is required without --snapshot");
        let destination = kontiki_backups::flags::open("from", from, &self.destination.options(&|_| String::new()))?;
        Ok(destination)
    }
}

/// Restores the tenant with this name. `sets_port` says that other flags decide about its port.
///
/// Destinations and compressed files are read outside of the runtime, because that blocks.
pub fn run(
    runtime: &Runtime,
    admin: &Admin,
    name: &str,
    flags: &RestoreFlags,
    sets_port: bool,
) -> Result<Value, Failure> {
    let target = flags.target()?;
    let replace = flags.replace.then_some(flags.keep);
    let mut restore = Restore { replace, bump_revision: flags.bump_revision, ..Restore::default() };
    let replaced = runtime.block_on(admin.check_restore(name, &restore))?;
    restore.is_dry_run = flags.dry_run;
    restore.may_open_tenant = replaced.is_some() && runtime.block_on(admin.may_have_authentication(name));
    let replaced = replaced.as_ref().and_then(backups::owner);
    // Everything below is decided for this tenant, or for a free name. That must still be so after the upload.
    restore.replaced_id = replaced.as_ref().map(|replaced| replaced.id);
    restore.replace = replace.filter(|_| replaced.is_some());
    // Release 0.1.2 has no tokens, asks for no confirmation, and would reject the parameter.
    let asks_for_confirmation = replaced.as_ref().is_some_and(|replaced| replaced.tokens.is_some());
    if let Some(file) = &flags.snapshot {
        if file.extension().is_some_and(|ending| ending == "age") {
            return Err(Failure::arguments(
                "--snapshot cannot read an encrypted backup: use --from DESTINATION with --of TENANT and --backup NAME",
            ));
        }
        restore.allows_other_tenant = flags.allow_other_tenant && asks_for_confirmation;
        return with_plain_file(file, &std::env::temp_dir(), |plain| {
            if let Some(replaced) = replaced.as_ref().filter(|_| !flags.allow_other_tenant) {
                check_source(runtime, admin, name, replaced.id, plain)?;
            }
            runtime.block_on(admin.restore(name, plain, &restore))
        });
    }

    let source = flags.of.as_deref().unwrap_or(name);
    let is_own_backup = source == name;
    let destination = flags.destination()?;
    let listed = TenantBackups::list(&destination, source).map_err(Failure::caused_by)?;
    let owner = runtime.block_on(admin.find(source))?.as_ref().and_then(backups::owner);
    if flags.backup.is_none() {
        backups::mention_unfinished(&listed);
    }
    // Replaying all changes of a running tenant would repeat the very writes that the restore is meant to undo.
    let stops_at_backup = flags.backup.is_some() || flags.replace;
    let replays = flags.latest || target != Target::Latest || !stops_at_backup;
    let request = Request {
        name: source,
        owner: owner.as_ref(),
        own_cluster: backups::cluster_lineage(&runtime.block_on(admin.list())?),
        backup: flags.backup.as_deref(),
        cluster: flags.cluster.as_deref(),
        target: replays.then_some(target),
        now: time::now(),
    };
    let first_plan = TenantPlan::new(&destination, listed, &request);
    let (mut plan, coverage) = plan_with_last_changes(runtime, admin, &destination, &request, first_plan)?;
    super::live_source::check_history(runtime, admin, &plan, &request)?;
    // Another tenant's backup is chosen only with --of or by its full name, which is a confirmation.
    restore.allows_other_tenant = asks_for_confirmation;
    if is_own_backup && replaced.is_none() {
        describe_settings(name, &plan);
        restore.settings = plan.settings.take();
    }
    if let Some(settings) = restore.settings.as_mut().filter(|_| sets_port) {
        settings.ports.clear();
    }

    let base = plan.point.chain.base.name;
    eprintln!("Restoring the backup taken at {} (revision {})", time::show(base.time), base.revision);
    if !replays && plan.point.has_changes() {
        eprintln!(
            "WARNING: the change log is not replayed, so later changes to keys, users and roles are not restored. The \
             change log extends to revision {}, as of {}; to restore a later state, use --time, --revision or --latest",
            plan.point.chain.last(),
            time::show(plan.point.chain.until())
        );
    }
    let is_complete = matches!(coverage, Coverage::Complete);
    let restored = backups::restore(runtime, admin, name, &plan.point, &restore, is_complete)?;
    match restored.replayed {
        Some(description) => eprint!("{description}"),
        None if target != Target::Latest => eprintln!("The change log has no changes after this backup"),
        None => {}
    }
    if flags.dry_run {
        coverage.warn(None);
        return Ok(restored.tenant);
    }
    let is_replaced = replaced.as_ref().is_some_and(|it| it.id == plan.point.repository.name.cluster);
    coverage.warn(is_replaced.then(|| base.to_string()));
    restore.settings.iter().for_each(|settings| backups::warn_of_missing_settings(settings, &restored.tenant));
    show::warn_of_lenient_members(&restored.tenant);
    Ok(restored.tenant)
}

/// Says what is known about a tenant that is restored under its former name.
fn describe_settings(name: &str, plan: &TenantPlan) {
    if let Some(deleted_ms) = plan.deleted_ms {
        eprintln!(
            "WARNING: tenant {name} was deleted at {}. Restoring the tenant gives its former clients access again",
            time::show(deleted_ms)
        );
    }
    if plan.settings.is_none() {
        plan.unreadable.iter().for_each(|problem| eprintln!("WARNING: cannot read saved tenant settings: {problem}"));
        eprintln!(
            "WARNING: the destination has no saved settings for tenant {name}, so the tenant gets the default limits \
             and no dedicated port, unless you specify them. The backups do not show whether the tenant had been \
             deleted"
        );
    }
}

/// Rejects the snapshot of another tenant. The member does so too, but only after the upload.
fn check_source(runtime: &Runtime, admin: &Admin, name: &str, id: u64, file: &Path) -> Result<(), Failure> {
    let header = start(file).and_then(|start| SnapshotHeader::at_start_of(&start));
    let Some(header) = header.filter(|header| header.cluster_id != id) else { return Ok(()) };
    let source_id = format!("{:x}", header.cluster_id);
    let list = runtime.block_on(admin.list())?;
    let known = list["tenants"].as_array().into_iter().flatten().find(|tenant| tenant["id"] == source_id.as_str());
    let has_other_name = known.is_some_and(|tenant| tenant["state"] == "serving" && tenant["name"] != name);
    if is_snapshot_of(&header, id) && !has_other_name {
        return Ok(());
    }
    let source = match known {
        Some(tenant) => format!("tenant {} (ID {source_id})", tenant["name"]),
        None => format!("another tenant, or from the default tenant of a cluster (ID {source_id})"),
    };
    let advice = format!("To give that data to the clients of {name} anyway, confirm with --allow-other-tenant");
    Err(Failure::error(format!("cannot replace tenant {name:?}: the snapshot was taken from {source}"))
        .advising(Some(advice)))
}

//! Reads the backup and the change log of a tenant, and sends the result to a member.

use std::io::{self, Write as _};
use std::path::Path;
use std::sync::Arc;

use kontiki_cli::Failure;
use kontiki_cli::spool::SpoolFile;
use kontiki_etcd_recovery::replay::Changes;
use kontiki_etcd_recovery::repository::{Backup, Repository, SNAPSHOT};
use kontiki_etcd_recovery::save;
use kontiki_etcd_recovery::tenants::restore::{RestoreError, RestorePoint, replay};
use kontiki_etcd_recovery::tenants::revisions::highest_revision;
use kontiki_etcd_recovery::tenants::{ChoiceError, Owner, TenantBackups};
use kontiki_store::tenants::RestoredSettings;
use kontiki_store::{SnapshotFile, SnapshotStream};
use kontiki_world::steady::Steady;
use kontiki_world::{Disk, RealDisk};
use serde_json::Value;
use tokio::runtime::Runtime;

use crate::restore_target::warn_of_ambiguity;
use crate::tenants::Admin;
use crate::tenants::upload::Restore;

const EARLIER_BACKUP: &str = "To restore an earlier backup, use --backup NUMBER";

/// A tenant that is served again.
pub struct Restored {
    /// As the member describes it.
    pub tenant: Value,
    /// Says up to which point the change log was replayed, if it was.
    pub replayed: Option<String>,
}

/// Warns of backups that are newer than the one that will be chosen.
pub fn mention_unfinished(backups: &TenantBackups) {
    for file in backups.unfinished() {
        eprintln!("WARNING: {file} is part of a newer backup that is incomplete or still in progress");
    }
}

/// Adds advice to an error.
pub fn failure(error: RestoreError) -> Failure {
    let advice = matches!(error, RestoreError::Choice(ChoiceError::Backup(_))).then(|| EARLIER_BACKUP.to_owned());
    Failure::caused_by(error).advising(advice)
}

fn changes_of(point: &RestorePoint) -> Option<Changes<'_>> {
    point.changes().inspect(|_| warn_of_ambiguity(&point.repository, &point.chain))
}

/// Replays the change log, if there is anything to replay, and makes a tenant of the result. `is_complete` says that
/// the change log is known to have all of the tenant's changes.
pub fn restore(
    runtime: &Runtime,
    admin: &Admin,
    name: &str,
    point: &RestorePoint,
    restore: &Restore,
    is_complete: bool,
) -> Result<Restored, Failure> {
    let changes = changes_of(point);
    let bumped = |revision| with_full_bump(runtime, admin, name, point, restore, revision);
    with_file(&point.repository, &point.chain.base, |file| {
        let Some(mut changes) = changes else {
            let restore = bumped(point.chain.base.name.revision)?;
            return Ok(Restored { tenant: runtime.block_on(admin.restore(name, file, &restore))?, replayed: None });
        };
        let stream = replay_file(file, &mut changes)?;
        let restore = bumped(changes.revision)?;
        let tenant = runtime.block_on(admin.restore_stream(name, stream, &restore))?;
        Ok(Restored { tenant, replayed: Some(changes.describe_tenant(is_complete)) })
    })
}

/// Replays the change log into a temporary file. Also says up to which point, if there was anything to replay.
pub fn read(point: &RestorePoint) -> Result<(SnapshotFile, String), Failure> {
    let changes = changes_of(point);
    let open = |file: &Path| SnapshotFile::open(file, false, &mut |_| ()).map_err(Failure::caused_by);
    with_file(&point.repository, &point.chain.base, |file| {
        let Some(mut changes) = changes else { return Ok((open(file)?, String::new())) };
        let mut stream = replay_file(file, &mut changes)?;
        let failed = |error| {
            Failure::io(format!("cannot write a temporary file: {error}. Set TMPDIR to a directory with enough space"))
        };
        let replayed = SpoolFile::create_in(&std::env::temp_dir()).map_err(failed)?;
        while let Some(blob) = stream.next_blob().map_err(Failure::caused_by)? {
            Steady(replayed.file()).write_all(&blob.bytes).map_err(failed)?;
        }
        Ok((open(replayed.path())?, changes.describe_tenant(false)))
    })
}

/// The caller has verified the digest of the file.
fn replay_file(file: &Path, changes: &mut Changes<'_>) -> Result<SnapshotStream, Failure> {
    let snapshot = SnapshotFile::open(file, false, &mut |_| ()).map_err(Failure::caused_by)?;
    let scratch = tempfile::Builder::new().prefix("kontiki-replay-").tempdir().map_err(|error| {
        Failure::io(format!("cannot create a temporary directory: {error}. Set TMPDIR to a writable directory"))
    })?;
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    replay(&snapshot, changes, &disk, scratch.path()).map_err(Failure::caused_by)
}

/// Makes `--bump-revision` count from the highest revision at the destination, instead of the restored `revision`.
fn with_full_bump(
    runtime: &Runtime,
    admin: &Admin,
    name: &str,
    point: &RestorePoint,
    restore: &Restore,
    revision: i64,
) -> Result<Restore, Failure> {
    if restore.bump_revision == 0 {
        return Ok(restore.clone());
    }
    let highest = highest_revision(&point.repository).map_err(Failure::caused_by)?;
    // The member itself counts from the tenant that is replaced.
    let replaced = runtime.block_on(admin.find(name))?.and_then(|tenant| tenant["revision"].as_i64());
    let counted = revision.max(replaced.unwrap_or(0));
    let behind = u64::try_from(highest.saturating_sub(counted)).unwrap_or(0);
    Ok(Restore { bump_revision: restore.bump_revision.saturating_add(behind), ..restore.clone() })
}

/// Names the settings that a restored tenant has not got back.
pub fn warn_of_missing_settings(settings: &RestoredSettings, tenant: &Value) {
    let name = tenant["name"].as_str().unwrap_or_default();
    if let Some(port) = settings.ports.first().filter(|_| tenant["port"].is_null()) {
        eprintln!(
            "WARNING: tenant {name} has no dedicated port, because its former port {port} is in use or outside the \
             members' --tenant-ports. Assign a port with `kontiki tenant set {name} --port`"
        );
    }
    let bound = tenant["certificate_names"].as_array().map_or(&[][..], Vec::as_slice);
    for common_name in settings.identities.bound_to(name, settings.lineage) {
        if !bound.iter().any(|it| *it == common_name) {
            eprintln!(
                "WARNING: the common name {common_name:?} is not bound to tenant {name}, because this cluster has \
                 revoked it or bound it to another tenant. To bind it, use `kontiki tenant set {name} --bind`"
            );
        }
    }
}

/// The ID and the backup tokens of a tenant that a member has described.
pub fn owner(tenant: &Value) -> Option<Owner> {
    let id = u64::from_str_radix(tenant["id"].as_str()?, 16).ok()?;
    let tokens = serde_json::from_value(tenant["backup_tokens"].clone()).ok();
    Some(Owner { id, tokens })
}

/// The lineage of the cluster that has listed its tenants.
pub fn cluster_lineage(list: &Value) -> Option<u64> {
    u64::from_str_radix(list["cluster_lineage"].as_str()?, 16).ok()
}

/// Verifies a backup, and calls `read` with a plain file that has it.
fn with_file<T>(
    repository: &Repository,
    backup: &Backup,
    read: impl FnOnce(&Path) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let advice = || Some(EARLIER_BACKUP.to_owned());
    save::verify(repository, backup).map_err(|problem| Failure::caused_by(problem).advising(advice()))?;
    let path = repository.backup_path(&backup.name, SNAPSHOT);
    if let Some(local) = repository.destination.local(&path) {
        return read(&local);
    }
    let failed = |error| {
        Failure::io(format!(
            "cannot copy {} to a temporary file: {error}. Set TMPDIR to a writable directory with enough space",
            repository.destination.show(&path)
        ))
    };
    let copy = SpoolFile::create_in(&std::env::temp_dir()).map_err(failed)?;
    let source = repository.destination.read(&path).map_err(Failure::caused_by)?;
    io::copy(&mut io::BufReader::with_capacity(1 << 20, source), &mut Steady(copy.file())).map_err(failed)?;
    read(copy.path())
}

//! Finds the backup of a tenant that is to be restored.

use std::io;
use std::path::Path;

use kontiki_cli::Failure;
use kontiki_cli::spool::SpoolFile;
use kontiki_etcd_recovery::repository::{Backup, Repository, SNAPSHOT};
use kontiki_etcd_recovery::save;
use kontiki_etcd_recovery::tenants::{ChoiceError, Owner, TenantBackups};
use serde_json::Value;

const EARLIER_BACKUP: &str = "To restore an earlier backup, use --backup NUMBER";

/// The backup that `chosen` names, or the newest. `served` describes the tenant that has the name now.
pub fn choose(
    backups: &TenantBackups,
    served: Option<&Value>,
    chosen: Option<&str>,
) -> Result<(Repository, Backup), Failure> {
    if chosen.is_none() {
        for file in backups.unfinished() {
            eprintln!("WARNING: {file} is part of a newer backup that is incomplete or still in progress");
        }
    }
    backups.choose(served.and_then(owner).as_ref(), chosen).map_err(|error| {
        let advice = matches!(error, ChoiceError::Backup(_)).then(|| EARLIER_BACKUP.to_owned());
        Failure::caused_by(error).advising(advice)
    })
}

fn owner(tenant: &Value) -> Option<Owner> {
    let id = u64::from_str_radix(tenant["id"].as_str()?, 16).ok()?;
    let tokens = serde_json::from_value(tenant["backup_tokens"].clone()).ok();
    Some(Owner { id, tokens })
}

/// Verifies a backup, and calls `read` with a plain file that has it.
pub fn with_file<T>(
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
    io::copy(&mut repository.destination.read(&path).map_err(Failure::caused_by)?, &mut copy.file()).map_err(failed)?;
    read(copy.path())
}

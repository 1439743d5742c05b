//! Finds the backup of a tenant that is to be restored.

use std::io;
use std::path::Path;
use std::sync::Arc;

use kontiki_backups::destination::Destination;
use kontiki_cli::Failure;
use kontiki_cli::spool::SpoolFile;
use kontiki_etcd_recovery::repository::{Backup, Repository, SNAPSHOT};
use kontiki_etcd_recovery::{save, tenants};

/// The backup that `chosen` names, or the newest. `own` is the ID of the tenant that has the name now.
pub fn choose(
    whole: &Arc<dyn Destination>,
    name: &str,
    own: Option<u64>,
    chosen: Option<&str>,
) -> Result<(Repository, Backup), Failure> {
    let mut warn = |file: String| {
        eprintln!("WARNING: {file} belongs to a newer backup that is still being written or is incomplete")
    };
    tenants::choose(whole, name, own, chosen, &mut warn).map_err(Failure::caused_by)
}

/// Verifies a backup, and calls `read` with a plain file that has it.
pub fn with_file<T>(
    repository: &Repository,
    backup: &Backup,
    read: impl FnOnce(&Path) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let advice = || Some("To restore an earlier backup, use --backup NUMBER".to_owned());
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

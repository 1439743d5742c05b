//! Finds the backup of a tenant that is to be restored.

use std::io;
use std::path::Path;
use std::sync::Arc;

use kontiki_backups::destination::{Destination, Subdirectory};
use kontiki_backups::time;
use kontiki_cli::Failure;
use kontiki_cli::spool::SpoolFile;
use kontiki_etcd_recovery::names::BackupName;
use kontiki_etcd_recovery::repository::{Backup, SNAPSHOT, Repository};
use kontiki_etcd_recovery::{save, tenants};
use kontiki_store::tenants::lineage;

/// The backup that `chosen` names, or the newest. `own` is the ID of the tenant that has the name now.
///
/// A name has a folder for each tenant that has had it, and these may have been different customers. So the backup of another
/// tenant than the present one is taken only by its whole name, as is one of several. A damaged backup is chosen
/// like any other, and refused when it is read: only the operator may decide to lose more.
pub fn choose(
    whole: &Arc<dyn Destination>,
    name: &str,
    own: Option<u64>,
    chosen: Option<&str>,
) -> Result<(Repository, Backup), Failure> {
    let place: Arc<dyn Destination> = Arc::new(Subdirectory::new(whole, &tenants::directory(name)));
    let chosen = chosen.map(|text| text.trim().rsplit('/').next().unwrap_or_default().trim_end_matches(SNAPSHOT));
    let is_named = |it: &Backup| chosen == Some(&it.name.to_string());
    let is_meant = |it: &Backup| is_named(it) || chosen.is_none_or(|text| text.parse() == Ok(it.name.number));
    let mut found = Vec::new();
    for folder in Repository::all(&place).map_err(Failure::caused_by)? {
        let repository = Repository::open(&place, folder).map_err(Failure::caused_by)?;
        let backups = repository.backups().map_err(Failure::caused_by)?;
        let newest = backups.good.into_iter().rfind(is_meant);
        let is_later = |name: &BackupName| chosen.is_none() && newest.is_none_or(|newest| *name > newest.name);
        if let Some((_, path)) = backups.unfinished.iter().rfind(|(name, _)| is_later(name)) {
            eprintln!("WARNING: {} belongs to a later backup that is being written, or lacks a file", place.show(path));
        }
        found.extend(newest.map(|backup| (repository, backup)));
    }
    found.sort_by_key(|(_, backup)| backup.name.time);
    let customer = |(repository, _): &(Repository, Backup)| lineage(repository.name.cluster);
    // A number is ambiguous even for one customer, because each folder counts for itself.
    if chosen.is_none() && found.windows(2).all(|pair| customer(&pair[0]) == customer(&pair[1])) {
        found.drain(..found.len().saturating_sub(1));
    }
    let is_foreign = |it: &(Repository, Backup)| own.is_some_and(|own| lineage(own) != customer(it)) && !is_named(&it.1);
    if found.len() > 1 || found.iter().any(is_foreign) {
        let line = |it @ (repository, Backup { name, .. }): &(Repository, Backup)| {
            let whose = match own {
                Some(own) if own == repository.name.cluster => "the present tenant".to_owned(),
                Some(own) if lineage(own) == customer(it) => "the present tenant before a restore".to_owned(),
                Some(_) => "ANOTHER tenant with this name: a deleted one, or one of another cluster".to_owned(),
                None => format!("the tenant whose IDs begin with {:x}", customer(it)),
            };
            format!("\n  --backup {name}\n      {}, revision {}, of {whose}", time::show(name.time), name.revision)
        };
        let lines: String = found.iter().map(line).collect();
        return Err(Failure::error(format!("several tenants have had this name. Choose a backup by its whole name:{lines}")));
    }
    let which = chosen.map(|text| format!(" {text:?}")).unwrap_or_default();
    found.pop().ok_or_else(|| {
        let place = place.show("");
        Failure::error(format!("there is no complete backup{which} in {place}. --from is the members' --backup-to, and --of names another tenant in it"))
    })
}

/// Verifies a backup, and calls `read` with a plain file that has it.
pub fn with_file<T>(
    repository: &Repository,
    backup: &Backup,
    read: impl FnOnce(&Path) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let advice = || Some("An earlier backup can be chosen with --backup NUMBER".to_owned());
    save::verify(repository, backup).map_err(|problem| Failure::caused_by(problem).advising(advice()))?;
    let path = repository.backup_path(&backup.name, SNAPSHOT);
    if let Some(local) = repository.destination.local(&path) {
        return read(&local);
    }
    let failed = |error| {
        Failure::io(format!("cannot copy {} to a temporary file: {error}. Set TMPDIR", repository.destination.show(&path)))
    };
    let copy = SpoolFile::create_in(&std::env::temp_dir()).map_err(failed)?;
    io::copy(&mut repository.destination.read(&path).map_err(Failure::caused_by)?, &mut copy.file()).map_err(failed)?;
    read(copy.path())
}

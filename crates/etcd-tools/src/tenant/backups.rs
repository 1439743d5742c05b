//! Finds the backup of a tenant that is to be restored.

use std::io;
use std::path::Path;
use std::sync::Arc;

use kontiki_backups::place::{Place, Subfolder};
use kontiki_backups::time;
use kontiki_cli::Failure;
use kontiki_etcd_member::backup::shelf::{Backup, SNAPSHOT, Shelf};
use kontiki_etcd_member::backup::{save, tenants};

/// The backup that `chosen` names, or the newest. `id` is that of the tenant which has the name now.
///
/// A name has a folder for each tenant that has had it. After a mistaken deletion, the newest may be that of an empty successor. So
/// if there are several, the operator must name the backup.
pub fn choose(
    place: &Arc<dyn Place>,
    name: &str,
    id: Option<u64>,
    chosen: Option<&str>,
) -> Result<(Shelf, Backup), String> {
    let place: Arc<dyn Place> = Arc::new(Subfolder::new(place, &tenants::folder(name)));
    let chosen = chosen.map(|text| text.trim().rsplit('/').next().unwrap_or_default().trim_end_matches(SNAPSHOT));
    let is_meant =
        |it: &Backup| chosen.is_none_or(|text| text.parse() == Ok(it.name.number) || text == it.name.to_string());
    let mut found = Vec::new();
    for folder in Shelf::all(&place)? {
        let shelf = Shelf::open(&place, folder)?;
        let newest = shelf.backups()?.good.into_iter().rfind(|backup| is_meant(backup) && !backup.is_cut());
        found.extend(newest.map(|backup| (shelf, backup)));
    }
    found.sort_by_key(|(_, backup)| backup.name.time);
    if found.len() > 1 {
        let line = |(shelf, Backup { name, .. }): &(Shelf, Backup)| {
            let whose = if Some(shelf.name.cluster) == id { "the present tenant" } else { "an earlier tenant" };
            format!("\n  --backup {name}\n      {}, revision {}, of {whose}", time::show(name.time), name.revision)
        };
        let lines: String = found.iter().map(line).collect();
        return Err(format!(
            "several tenants have had this name, as after a restore or a deletion. Choose a backup:{lines}"
        ));
    }
    let which = chosen.map(|text| format!(" {text:?}")).unwrap_or_default();
    found.pop().ok_or_else(|| format!("there is no complete backup{which} in {}", place.show("")))
}

/// Verifies a backup, and calls `read` with a plain file that has it.
pub fn with_file<T>(
    shelf: &Shelf,
    backup: &Backup,
    read: impl FnOnce(&Path) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let advice = || Some("An earlier backup can be chosen with --backup NUMBER".to_owned());
    save::verify(shelf, backup).map_err(|problem| Failure::error(problem).advising(advice()))?;
    let path = shelf.backup_path(&backup.name, SNAPSHOT);
    if let Some(local) = shelf.place.local(&path) {
        return read(&local);
    }
    let failed = |error| {
        Failure::io(format!("cannot copy {} to a temporary file: {error}. Set TMPDIR", shelf.place.show(&path)))
    };
    let mut copy = tempfile::tempfile().map_err(failed)?;
    io::copy(&mut shelf.place.read(&path).map_err(Failure::error)?, &mut copy).map_err(failed)?;
    read(&kontiki_cli::pipes::path_of(&copy))
}

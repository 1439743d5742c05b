//! Finds the highest revision that a tenant's clients may have seen, from which `--bump-revision` counts.

use kontiki_store::tenants::lineage;

use crate::error::BackupError;
use crate::repository::Repository;

/// The highest revision in the files of this directory's tenant and of all tenants of the same lineage. An earlier
/// restore may have raised the revision far above that of the state that is restored.
pub fn highest_revision(repository: &Repository) -> Result<i64, BackupError> {
    let mut highest = 0;
    for name in Repository::all(&repository.destination)? {
        if lineage(name.cluster) == lineage(repository.name.cluster) {
            let related = Repository::new(&repository.destination, name);
            highest = related.backups()?.good.iter().map(|backup| backup.name.revision).fold(highest, i64::max);
            highest = related.segments()?.whole.iter().map(|segment| segment.last).fold(highest, i64::max);
        }
    }
    Ok(highest)
}

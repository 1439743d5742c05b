//! Makes up the settings of tenants for the backups of release 0.1.2, which saves none.

use std::collections::BTreeSet;
use std::sync::Arc;

use kontiki_backups::destination::Destination;
use kontiki_code_size::ColdSort;
use kontiki_store::tenants::{Limits, SavedSettings, SavedTenant, check_name};

use super::choice::{ChoiceError, TenantBackups};
use super::directories::directory;
use crate::error::BackupError;

/// Default settings for every tenant that has a backup, for destinations without saved settings. Also returns the
/// names for which only the operator can choose a backup.
pub fn guess_settings(
    whole: &Arc<dyn Destination>,
) -> Result<(SavedSettings, Vec<(String, ChoiceError)>), BackupError> {
    let mut settings = SavedSettings::default();
    let mut unclear = Vec::new();
    for name in whole.list(&directory(""))?.directories.into_iter().filter(|name| check_name(name).is_ok()) {
        match TenantBackups::list(whole, &name)?.choose(None, None) {
            Ok((repository, _)) => settings.tenants.push(SavedTenant {
                id: repository.name.cluster,
                name,
                deleted_ms: None,
                branch: repository.name.branch.map_or(1, |branch| branch.number),
                ports: BTreeSet::new(),
                limits: Limits::default(),
                admits: BTreeSet::new(),
            }),
            Err(problem) => unclear.push((name, problem)),
        }
    }
    settings.tenants.cold_sort_by_key(|tenant| tenant.id);
    Ok((settings, unclear))
}

//! What the commands for point-in-time recovery share: the flags `--time` and `--revision`, and the warnings about
//! files without a recorded history.

use std::sync::Arc;

use jiff::tz::TimeZone;
use kontiki_backups::destination::Destination;
use kontiki_backups::time;
use kontiki_cli::Failure;
use kontiki_etcd_recovery::plan::{Chain, Target};
use kontiki_etcd_recovery::repository::Repository;
use kontiki_etcd_recovery::tenants::saved_directory;
use kontiki_etcd_recovery::tenants::settings::SavedTenant;

/// Without either flag, the target is the latest state.
pub fn target_of(time: Option<&str>, revision: Option<i64>) -> Result<Target, Failure> {
    let Some(text) = time else { return Ok(revision.map_or(Target::Latest, Target::Revision)) };
    let now = time::now();
    match time::moment_of(text, now, &TimeZone::system()) {
        Ok(moment) if moment <= now => Ok(Target::Time(moment)),
        Ok(moment) => Err(format!("{} is in the future: check the date and the time zone", time::show(moment))),
        Err(problem) => Err(problem),
    }
    .map_err(|problem| Failure::arguments(format!("--time: {problem}")))
}

/// Warns if the backup and its changes could be from different copies of the cluster.
pub fn warn_of_ambiguity(repository: &Repository, chain: &Chain) {
    if (!chain.segments.is_empty() || chain.notes.is_some())
        && let Some(warning) = repository.heads().ambiguity()
    {
        eprintln!("WARNING: {warning}");
    }
}

/// Warns if the tenants that are restored together could be from different copies of the cluster. `default` is the default
/// tenant's directory, if that is restored too.
pub fn warn_of_ambiguous_tenants(
    destination: &Arc<dyn Destination>,
    default: Option<&Repository>,
    tenants: &[&SavedTenant],
) {
    let ambiguity = |tenant: &SavedTenant| saved_directory(destination, tenant)?.heads().ambiguity();
    let named = tenants.iter().map(|tenant| (tenant.name.as_str(), ambiguity(tenant)));
    let all = default.map(|repository| ("default", repository.heads().ambiguity())).into_iter().chain(named);
    let (names, warnings): (Vec<&str>, Vec<String>) = all.filter_map(|(name, warning)| Some((name, warning?))).unzip();
    if let Some(warning) = warnings.first() {
        eprintln!("WARNING: restoring the files of {} together with the other tenants: {warning}", names.join(", "));
    }
}

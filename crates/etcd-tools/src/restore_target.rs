//! What the commands for point-in-time recovery share: the flags `--time` and `--revision`, and a warning.

use jiff::tz::TimeZone;
use kontiki_backups::time;
use kontiki_cli::Failure;
use kontiki_etcd_recovery::plan::{Chain, Target};
use kontiki_etcd_recovery::repository::Repository;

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

//! What the commands for point-in-time recovery share: the flags `--time` and `--revision`, and the warnings about
//! files without a recorded history.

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
        && let Some(warning) = repository.recorded().ambiguity(chain.base.name.number.into())
    {
        eprintln!("WARNING: {warning}");
    }
}

/// The tenants that are restored together, but could be from different copies of the cluster.
#[derive(Default)]
pub struct AmbiguousTenants {
    names: Vec<String>,
    warning: Option<String>,
}

impl AmbiguousTenants {
    /// Checks the files of one tenant.
    pub fn check(&mut self, name: &str, repository: &Repository, chain: &Chain) {
        if let Some(warning) = repository.recorded().ambiguity(chain.base.name.number.into()) {
            self.names.push(name.to_owned());
            self.warning.get_or_insert(warning);
        }
    }

    /// As `check`, for tenants that are restored one by one. Warns before the first ambiguous one is.
    pub fn announce(&mut self, name: &str, repository: &Repository, chain: &Chain) {
        let has_warned = self.warning.is_some();
        self.check(name, repository, chain);
        if !has_warned {
            self.warn();
        }
    }

    /// Completes the warning of `announce`.
    pub fn name_the_others(&self) {
        if let Some(others) = self.names.get(1..).filter(|others| !others.is_empty()) {
            eprintln!(
                "WARNING: the backup files of {} may also come from different copies of the cluster",
                others.join(", ")
            );
        }
    }

    pub fn warn(&self) {
        if let Some(warning) = &self.warning {
            eprintln!("WARNING: restoring {} together with the other tenants: {warning}", self.names.join(", "));
        }
    }
}

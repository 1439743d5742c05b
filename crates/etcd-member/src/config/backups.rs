//! The flags `--backup-…` of a member.

use kontiki_backups::scheduler::Schedule;
use kontiki_etcd_recovery::service::BackupSettings;

use crate::flags::{ConfigError, Settings, choice};

/// Checks the flags. `None` if there are no backups.
pub fn settle(settings: &Settings, warnings: &mut Vec<String>) -> Result<Option<BackupSettings>, ConfigError> {
    let schedule = Schedule::settle(&|flag| settings.text(flag).to_owned(), &|flag| settings.is_set(flag), warnings)?;
    let by_all = choice(settings, "backup-by", &["leader", "all"])? == "all";
    Ok(schedule.map(|schedule| BackupSettings { schedule, by_all }))
}

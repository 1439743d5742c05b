//! The flags `--backup-…` of a member.

use std::sync::Arc;
use std::time::Duration;

use kontiki_backups::flags::Schedule;
use kontiki_backups::place::Place;

use super::retention::Retention;
use crate::flags::{ConfigError, Settings, choice};

/// Where and when a member makes backups.
#[derive(Clone, Debug)]
pub struct BackupSettings {
    /// Where.
    pub place: Arc<dyn Place>,
    /// The time between two backups.
    pub interval: Duration,
    /// Which are kept. None keeps all.
    pub retention: Option<Retention>,
    /// How often the changes are saved. None saves no changes.
    pub changes_interval: Option<Duration>,
    /// True if the member also makes backups while it does not lead.
    pub by_all: bool,
}

impl BackupSettings {
    /// Checks the flags. None if there are no backups.
    pub fn settle(settings: &Settings, warnings: &mut Vec<String>) -> Result<Option<BackupSettings>, ConfigError> {
        let schedule =
            Schedule::settle(&|flag| settings.text(flag).to_owned(), &|flag| settings.is_set(flag), warnings)?;
        let by_all = choice(settings, "backup-by", &["leader", "all"])? == "all";
        Ok(schedule.map(|Schedule { place, interval, retention, changes_interval }| {
            let retention = retention.map(|(age, count)| Retention { scheduled: true, count, by_all, age });
            BackupSettings { place, interval, retention, changes_interval, by_all }
        }))
    }
}

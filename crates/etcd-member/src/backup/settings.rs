//! The flags `--backup-…` of a member.

use std::sync::Arc;
use std::time::Duration;

use kontiki_backups::place::{self, Place, S3Options, Wrong};
use kontiki_backups::time::{milliseconds, span_of};

use super::retention::Retention;
use crate::flags::{ConfigError, Settings, choice, value_error};

const OF_S3: [&str; 4] = ["backup-s3-endpoint", "backup-s3-region", "backup-s3-style", "backup-s3-ca-file"];
const OTHERS: [&str; 4] = ["backup-interval", "backup-retention", "backup-changes-interval", "backup-by"];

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
        let span = |flag| span_of(settings.text(flag)).map_err(|problem| value_error(flag, problem));
        let (interval, age, changes) = (span(OTHERS[0])?, span(OTHERS[1])?, span(OTHERS[2])?);
        if interval < Duration::from_secs(1) {
            return Err(value_error("backup-interval", "must be at least 1s. For no backups, leave out --backup-to"));
        }
        let by_all = choice(settings, "backup-by", &["leader", "all"])? == "all";
        let address = settings.text("backup-to");
        let mut unused = |flags: &[&str], reason: &str| {
            let given = flags.iter().filter(|flag| settings.is_set(flag));
            warnings.extend(given.map(|flag| format!("--{flag} has no effect, because --backup-to {reason}")));
        };
        if address.is_empty() {
            unused(&[OTHERS, OF_S3].concat(), "is not set");
            return Ok(None);
        }
        let [endpoint, region, style, ca_file] = OF_S3.map(|flag| settings.text(flag).to_owned());
        let place = place::open(address, &S3Options { endpoint, region, style, ca_file }, "backup-");
        let place = place.map_err(|Wrong { flag, problem }| {
            let full = OF_S3.into_iter().find(|full| full.strip_prefix("backup-") == flag);
            value_error(full.unwrap_or("backup-to"), problem)
        })?;
        if place.local("").is_some() {
            unused(&OF_S3, "is a folder");
        }
        warnings.extend(place::doubt(address).map(|doubt| format!("--backup-to uses an existing folder, but {doubt}")));
        let data_dir = Some(settings.text("data-dir")).filter(|dir| !dir.is_empty());
        if place.local("").zip(data_dir).is_some_and(|(folder, data_dir)| folder.starts_with(data_dir)) {
            warnings
                .push("--backup-to is inside --data-dir, so the backups are lost together with the data".to_owned());
        }
        if !age.is_zero() && age < interval {
            let [interval, age] = [OTHERS[0], OTHERS[1]].map(|flag| settings.text(flag));
            warnings.push(format!(
                "--backup-retention ({age}) is shorter than --backup-interval ({interval}), so only the two newest \
                 backups are kept. The unit m means minutes, and d days"
            ));
        }
        // One more backup than fit into the time, so that its first moment can be restored, too.
        let count = usize::try_from(age.as_millis().div_ceil(interval.as_millis()) + 1).unwrap_or(usize::MAX);
        let retention = (!age.is_zero()).then(|| Retention { scheduled: true, count, by_all, age: milliseconds(age) });
        let changes_interval = Some(changes).filter(|changes| !changes.is_zero());
        Ok(Some(BackupSettings { place, interval, retention, changes_interval, by_all }))
    }
}

//! The flags `--time` and `--revision` of the commands for point-in-time recovery.

use jiff::tz::TimeZone;
use kontiki_backups::time;
use kontiki_cli::Failure;
use kontiki_etcd_recovery::plan::Target;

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

//! Whether scheduled backups happen.

use kontiki_cli::doctor::finding::{Finding, Found};
use kontiki_cli::doctor::words::span;

use super::case::Case;

/// Seconds that a backup may take, beyond two intervals.
const GRACE: f64 = 600.0;
/// Seconds for which changes may wait to be saved.
const PENDING_MAX: f64 = 300.0;

const ADVICE: &str = "check the leader's log for the reason. Usually the backup destination (--backup-to) is full, is \
                      unreachable, or rejects the credentials. Until scheduled backups work again, take backups \
                      manually";

/// Checks the metrics of backups. Only some members may know the newest backup.
pub fn check(case: &Case<'_>, found: &mut Found) {
    let visits = &case.cluster.visits;
    if visits.iter().all(|visit| visit.metrics.is_err()) {
        return found.gap("backups", "cannot read any member's metrics");
    }
    let highest = |name| visits.iter().filter_map(|visit| visit.value(name)).fold(0.0, f64::max);
    let interval = highest("kontiki_backup_interval_seconds");
    if interval <= 0.0 {
        return found.gap(
            "backups",
            "no member is configured to take scheduled backups (--backup-to). Make sure that the cluster is backed up \
             some other way",
        );
    }
    check_encryption(case, found);
    let finding = |id, what: String| Finding::new(id, what, ADVICE).run([case.command("backup now", "--to=backups")]);
    let (newest, failures) =
        (highest("kontiki_backup_last_success_timestamp_seconds"), highest("kontiki_backup_failures_total"));
    let uptime = visits.iter().filter_map(|visit| visit.uptime(case.now)).fold(0.0, f64::max);
    let (age, allowed, every) = (case.now - newest, 2.0 * interval + GRACE, span(interval));
    if newest > 0.0 && age > allowed {
        found.add(finding(
            "backup-old",
            format!("the latest backup is {} old, but the backup interval is {every}", span(age)),
        ));
    } else if newest <= 0.0 && uptime > allowed {
        found.add(finding(
            "backup-old",
            format!("no backup has been taken in {} of uptime, but the backup interval is {every}", span(uptime)),
        ));
    }
    // Failures before the last success are over.
    let fails_now = visits.iter().any(|visit| visit.rate("kontiki_backup_failures_total", "") > 0.0);
    if fails_now || failures > 0.0 && age > 1.5 * interval {
        let last = if newest > 0.0 {
            format!("the last successful backup is {} old", span(age))
        } else {
            "none has succeeded".into()
        };
        found.add(finding("backup-failing", format!("backups are failing (failed attempts: {failures}), and {last}")));
    }
    let pending = highest("kontiki_backup_changes_pending_seconds");
    if pending > PENDING_MAX {
        found.add(finding(
            "backup-behind",
            format!("changes from the last {} have not been written to the change log", span(pending)),
        ));
    }
}

/// With `--backup-by all`, a member may see only its own files, so it cannot notice that the others have a key.
fn check_encryption(case: &Case<'_>, found: &mut Found) {
    const ENCRYPTS: &str = "kontiki_backup_encryption_enabled";
    let visits = &case.cluster.visits;
    if !visits.iter().any(|visit| visit.value(ENCRYPTS).is_some_and(|value| value > 0.0)) {
        return;
    }
    for visit in visits {
        if !visit.value("kontiki_backup_interval_seconds").is_some_and(|interval| interval > 0.0) {
            continue;
        }
        let name = case.name(visit);
        match visit.value(ENCRYPTS) {
            Some(value) if value > 0.0 => {}
            Some(_) => found.add(Finding::new(
                "backup-failing",
                format!("{name} has no backup encryption key, although other members encrypt their backups"),
                "set --backup-age-key-file on that member and restart it. Then delete any unencrypted backups that it \
                 has written",
            )),
            None => found.gap(format!("backup encryption on {name}"), "its release does not report this setting"),
        }
    }
}

//! Saves the tenants' [settings](super::settings) whenever they change. The leader of the tenant directory does this,
//! and opens no tenant for it.
//!
//! Each leader also begins with a file. So a cluster and its copy notice each other at once, even if all their tenants are
//! dormant, and the one that finds the other's file moves to a new branch with [all tenants](super::directories).

use std::sync::Arc;
use std::time::Duration;

use kontiki_backups::scheduler::Backoff;
use kontiki_store::tenants::Host;

use super::cluster_branch::{self, Cluster};
use super::comparison::Comparison;
use super::member::Member;
use super::settings_saving::Written;
use crate::error::BackupError;

const ROUND: Duration = Duration::from_millis(500);
/// Each file lists all tenants. In a large cluster, changes are therefore collected for this long per listed tenant.
const PAUSE_PER_TENANT: Duration = Duration::from_millis(2);
/// The longest pause after a file or a failure.
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// The time between two looks for the default tenant's branch, while it is unknown.
const DEFAULT_CHECK: Duration = Duration::from_secs(2);
/// How long a follower leaves it to a new leader to save the settings.
const STAND_IN_AFTER: Duration = Duration::from_secs(3);
/// The same for the comparison of the tenants.
const HELP_AFTER: Duration = Duration::from_secs(10);

/// Works until the member stops, and then saves the last changes.
pub fn run(member: &dyn Member, comparison: &Comparison) {
    let process = member.process();
    let mut written = None;
    let mut has_taken_over = false;
    let mut backoff = Backoff::default();
    let mut follower = Follower::default();
    let mut is_running = true;
    while is_running {
        let tenants = written.as_ref().map_or(0, |written: &Written| written.settings.tenants.len());
        let pause = PAUSE_PER_TENANT.saturating_mul(u32::try_from(tenants).unwrap_or(u32::MAX));
        is_running = member.pause(pause.clamp(ROUND, PAUSE_MAX));
        let Some((host, cluster)) = member.tenants().zip(member.cluster()) else { continue };
        if !is_responsible(member, &host) {
            written = None;
            has_taken_over = false;
            host.note_backup(Host::SETTINGS_ID, None);
            if is_running {
                follower.act(member, &host, comparison);
            }
            continue;
        }
        if backoff.is_waiting(process.now()) || is_saved(member, &host, cluster, written.as_mut()) {
            continue;
        }
        written = None;
        match comparison.finish(member, &host).and_then(|()| comparison.save_settings(member, &host, has_taken_over)) {
            Ok(None) => {}
            Ok(Some(saved)) => {
                has_taken_over = true;
                written = Some(saved);
                host.note_backup(Host::SETTINGS_ID, None);
                backoff = Backoff::default();
            }
            Err(_) if !is_responsible(member, &host) => {} // the next leader takes over
            Err(problem) => {
                member.failed("cannot back up the settings of the tenants; retrying", &problem);
                host.note_backup(Host::SETTINGS_ID, Some(problem.to_string()));
                backoff.fail(process.now(), PAUSE_MAX);
            }
        }
    }
}

/// A member that does not lead the tenant directory. It passes on the result of the [comparison](super::comparison).
#[derive(Default)]
struct Follower {
    backoff: Backoff,
    /// Since when it has tried to adopt the result.
    waits_since: Option<Duration>,
    /// The last timeline that it has seen, and since when.
    seen: Option<(u64, Duration)>,
    /// The last timeline that is known to have settings.
    saved: Option<u64>,
}

impl Follower {
    fn act(&mut self, member: &dyn Member, host: &Arc<Host>, comparison: &Comparison) {
        let now = member.process().now();
        if self.backoff.is_waiting(now) {
            return;
        }
        // Otherwise a failover to this member would have to wait for a comparison of all tenants.
        let has_result = comparison.is_done() || self.obtain_result(member, host, comparison, now).unwrap_or(false);
        if has_result && self.stand_in(member, host, comparison, now).is_ok() {
            self.backoff = Backoff::default();
        } else {
            self.backoff.fail(now, PAUSE_MAX);
        }
    }

    /// Adopts the result. If another member has begun the comparison but does not finish it, that one may lack a tenant.
    fn obtain_result(
        &mut self,
        member: &dyn Member,
        host: &Arc<Host>,
        comparison: &Comparison,
        now: Duration,
    ) -> Result<bool, BackupError> {
        if comparison.join(member, host)? {
            return Ok(true);
        }
        let is_late = now >= *self.waits_since.get_or_insert(now) + HELP_AFTER;
        let Some(cluster) = Cluster::own(member, host).filter(|_| is_late) else { return Ok(false) };
        let places = cluster.settings().heads().last_places()?;
        if places.iter().any(|place| Some(place.timeline) == host.directory_timeline()) {
            comparison.finish(member, host)?;
        }
        Ok(comparison.is_done())
    }

    /// Saves the settings for a new leader that has not. That one may be a new member, which cannot compare the tenants yet.
    fn stand_in(
        &mut self,
        member: &dyn Member,
        host: &Arc<Host>,
        comparison: &Comparison,
        now: Duration,
    ) -> Result<(), BackupError> {
        let Some(timeline) = host.directory_timeline().filter(|it| Some(*it) != self.saved) else { return Ok(()) };
        self.seen.take_if(|(seen, _)| *seen != timeline);
        let (_, since) = *self.seen.get_or_insert((timeline, now));
        let Some(cluster) = Cluster::own(member, host).filter(|_| now >= since + STAND_IN_AFTER) else { return Ok(()) };
        if cluster.settings().newest_timeline()? == Some(timeline)
            || comparison.save_settings(member, host, false)?.is_some()
        {
            self.saved = Some(timeline);
        }
        Ok(())
    }
}

fn is_responsible(member: &dyn Member, host: &Host) -> bool {
    member.by_all() || host.directory_replica().leader == Some(member.id())
}

/// Whether the destination needs no look.
fn is_saved(member: &dyn Member, host: &Host, cluster: (u64, u64), written: Option<&mut Written>) -> bool {
    let Some(written) = written else { return false };
    let trusted_for = if written.awaits_default { DEFAULT_CHECK } else { super::PRESENCE_CHECK };
    let trusted_for = member.schedule().interval.min(trusted_for);
    if written.timeline != host.directory_timeline() {
        return false;
    }
    if written.cluster != cluster || member.process().now().saturating_sub(written.at) >= trusted_for {
        return false;
    }
    // Some changes of the tenant directory, such as the serial numbers of these files, are not settings.
    let revision = *host.changes().borrow();
    std::mem::replace(&mut written.revision, revision) == revision
        || cluster_branch::settings(host, cluster.1) == written.settings
}

//! Makes sure that a member adds no file to a branch that has another cluster's changes of *any* tenant.
//!
//! A tenant's heads protect only its own directory. A copy that has never seen the original's last change of one tenant could
//! still continue the others, and a restore of the whole cluster would combine the two. But a copy has to be started. So before
//! its first file, each process takes over the [cluster's branch](super::cluster_branch), which stops an original that still
//! runs, and then compares every tenant with its directory. If one differs, the whole cluster moves to a new branch.
//!
//! A member that joins a running cluster need not compare anything. It finds settings from the tenant directory's present
//! timeline, which only a member that has the result can have saved.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kontiki_backups::heads::Ownership;
use kontiki_code_size::CollectTree;
use kontiki_history::History;
use kontiki_store::tenants::{ClusterBranch, Host, Record, State};
use kontiki_sync::Mutex;

use super::cluster_branch::{self, Cluster};
use super::directories::Directories;
use super::member::Member;
use super::settings::{NO_BRANCH, SavedSettings};
use super::settings_saving::{self, Written};
use crate::bug::{self, planted};
use crate::error::BackupError;
use crate::legacy::tokens::Found;
use crate::repository::Repository;

/// A tenant that cannot be compared for this long counts as different, so that it does not stop the backups of all others.
const UNAVAILABLE_MAX: Duration = Duration::from_secs(20);
/// That also takes this many failures, so that two of them around an outage are not enough.
const FAILURES_MIN: u32 = 3;
/// Failures with a longer time between them are unrelated. No thread pauses for this long.
const FAILURE_GAP_MAX: Duration = Duration::from_secs(60);

/// How far a process has come. All threads that wait for the result share the work.
#[derive(Default)]
pub struct Comparison(Mutex<Progress>);

#[derive(Default)]
struct Progress {
    is_done: bool,
    /// The default tenant has left the tenants' branch, so it does not wait for the result.
    is_default_apart: bool,
    /// The tenant directory has had a new timeline since the process started, so its history is not that of an original.
    has_own_timeline: bool,
    /// The tenants that remain, for each branch that was taken over. A member that has just started may still see a former
    /// branch. No tenant belongs to that one, so passing over them there must not count for the present one.
    pending: Vec<(ClusterBranch, BTreeSet<u64>)>,
    /// The tenant that a thread has taken last.
    last: u64,
    /// The tenants that were not served when it was their turn.
    skipped: BTreeSet<u64>,
    /// The tenants that cannot be opened or listed.
    failing: BTreeMap<u64, Failures>,
}

#[derive(Clone, Copy)]
struct Failures {
    first: Duration,
    last: Duration,
    count: u32,
}

impl Progress {
    /// Does nothing if another thread has begun in this branch.
    fn begin(&mut self, branch: ClusterBranch, tenants: BTreeSet<u64>) {
        if self.pending.iter().all(|(begun, _)| *begun != branch) {
            self.pending.push((branch, tenants));
        }
    }

    fn complete(&mut self, branch: ClusterBranch, id: u64) {
        if let Some((_, pending)) = self.pending.iter_mut().find(|(begun, _)| *begun == branch) {
            pending.remove(&id);
        }
    }

    fn next(&mut self, branch: ClusterBranch) -> Option<u64> {
        let (_, pending) = self.pending.iter().find(|(begun, _)| *begun == branch).filter(|_| !self.is_done)?;
        let failing = self.failing.keys().find(|id| pending.contains(id));
        let later = pending.range(self.last.saturating_add(1)..).next();
        self.last = *failing.or(later).or(pending.first())?;
        Some(self.last)
    }

    /// Counts a failure. Returns true if the tenant has been unavailable for too long.
    fn fail(&mut self, id: u64, now: Duration) -> bool {
        let earlier = self.failing.get(&id).filter(|earlier| now < earlier.last + FAILURE_GAP_MAX);
        let (first, count) = earlier.map_or((now, 1), |earlier| (earlier.first, earlier.count.saturating_add(1)));
        self.failing.insert(id, Failures { first, last: now, count });
        count >= FAILURES_MIN && now >= first + UNAVAILABLE_MAX
    }
}

impl Comparison {
    pub fn is_done(&self) -> bool {
        self.0.lock().is_done || planted(bug::TENANTS_NOT_COMPARED)
    }

    /// Returns when the member may add files. The cluster may be in a new branch by then.
    pub fn finish(&self, member: &dyn Member, host: &Arc<Host>) -> Result<(), BackupError> {
        while !self.is_done() {
            // Without a lineage, the files have no branch.
            let Some(cluster) = Cluster::own(member, host) else { return Ok(()) };
            if !self.join(member, host)? && !self.attempt(&cluster)? {
                cluster.leave()?;
            }
        }
        Ok(())
    }

    /// The same for a file in this directory of the default tenant. An unavailable tenant directory must not stop those files,
    /// so the default tenant then leaves the branch that the tenants are in.
    pub fn finish_for_default(
        &self,
        member: &dyn Member,
        host: &Arc<Host>,
        directory: &Repository,
    ) -> Result<(), BackupError> {
        let is_apart = self.0.lock().is_default_apart;
        let Some(cluster) = Cluster::own(member, host).filter(|_| !is_apart) else { return Ok(()) };
        let replica = host.directory_replica();
        let is_lost = replica.is_repairing && replica.trouble.is_some();
        if !is_lost {
            match self.finish(member, host) {
                Err(BackupError::Source(_)) if self.gives_up_on(&cluster, Host::SETTINGS_ID) => {}
                finished => return finished,
            }
        }
        tracing::warn!(
            "the tenant directory (the cluster's list of tenants) is unavailable; continuing the default tenant's \
             backups in a new branch (a separate series of backups)"
        );
        cluster.seal_if_named(directory)?;
        self.0.lock().is_default_apart = true;
        Ok(())
    }

    /// False if the cluster must leave its branch, or has left it meanwhile.
    fn attempt(&self, cluster: &Cluster<'_>) -> Result<bool, BackupError> {
        let Cluster { member, host, .. } = *cluster;
        let present = || cluster_branch::settings(host, cluster.branch.lineage);
        let is_current = || Cluster::own(member, host).is_some_and(|now| now.branch == cluster.branch);
        let is_own = !cluster.is_lost()?
            // Only now has the member caught up. A former branch may belong to another cluster.
            && is_current()
            && cluster.take_over()?
            && self.compare_all(cluster)?
            && settings_saving::save_deletions(cluster, &|cluster, next, saved| {
                self.compare_undeleted(cluster, next, saved)
            })?
            && self.compare_undeleted(cluster, &present(), &SavedSettings::default())?
            && is_current();
        self.0.lock().is_done |= is_own;
        Ok(is_own)
    }

    /// See [`settings_saving::save`]. Only a member that has the result may call this.
    pub(super) fn save_settings(
        &self,
        member: &dyn Member,
        host: &Arc<Host>,
        has_taken_over: bool,
    ) -> Result<Option<Written>, BackupError> {
        settings_saving::save(member, host, has_taken_over, &|cluster, next, saved| {
            self.compare_undeleted(cluster, next, saved)
        })
    }

    /// Adopts the result of a member that has saved the settings in the present timeline. False if there is none yet.
    pub fn join(&self, member: &dyn Member, host: &Arc<Host>) -> Result<bool, BackupError> {
        let process = member.process();
        if !self.0.lock().has_own_timeline {
            if !process.wait(host.begin_directory_timeline())?? {
                return Ok(false);
            }
            self.0.lock().has_own_timeline = true;
        }
        let Some(cluster) = Cluster::own(member, host) else { return Ok(false) };
        let present = host.directory_timeline();
        let has_joined = present.is_some() && cluster.settings().newest_timeline()? == present;
        self.0.lock().is_done |= has_joined;
        Ok(has_joined)
    }

    /// False if the cluster is not known to descend from the directory of some tenant.
    fn compare_all(&self, cluster: &Cluster<'_>) -> Result<bool, BackupError> {
        let all = cluster.host.records().iter().map(|record| record.id).collect_set();
        self.0.lock().begin(cluster.branch, all);
        loop {
            let Some(id) = self.0.lock().next(cluster.branch) else { return Ok(true) };
            let served = cluster.host.record(id).filter(|record| record.state == State::Serving);
            let tokens = cluster.host.backup_tokens(id);
            if let Some(record) = served.as_ref().filter(|_| tokens.belongs_to(cluster.branch))
                && !self.compare(cluster, record, tokens.branch)?
            {
                return Ok(false);
            }
            let mut progress = self.0.lock();
            progress.skipped.extend(served.is_none().then_some(id));
            progress.complete(cluster.branch, id);
        }
    }

    /// The same for the tenants that the `next` settings serve, but that were deleted during that comparison or in the `saved` ones.
    fn compare_undeleted(
        &self,
        cluster: &Cluster<'_>,
        next: &SavedSettings,
        saved: &SavedSettings,
    ) -> Result<bool, BackupError> {
        let mut deleted = self.0.lock().skipped.clone();
        deleted.extend(saved.tenants.iter().filter(|tenant| tenant.deleted_ms.is_some()).map(|tenant| tenant.id));
        for tenant in next.served().filter(|tenant| deleted.contains(&tenant.id) && tenant.branch != NO_BRANCH) {
            let Some(record) = cluster.host.record(tenant.id) else { continue };
            // The tenant may have left this directory by now, but a restore would still follow the settings to it.
            if !self.compare(cluster, &record, tenant.branch)? {
                return Ok(false);
            }
            self.0.lock().skipped.remove(&record.id);
        }
        Ok(true)
    }

    fn compare(&self, cluster: &Cluster<'_>, record: &Arc<Record>, branch: u32) -> Result<bool, BackupError> {
        let Cluster { member, host, .. } = *cluster;
        let cause = match descends(&Directories { member, host, record }, branch) {
            Ok(descends) => {
                self.0.lock().failing.remove(&record.id);
                return Ok(descends);
            }
            Err(cause @ BackupError::Interrupted(_)) => return Err(cause),
            Err(cause) => Box::new(cause),
        };
        let problem = BackupError::NotCompared { name: record.name.clone(), cause };
        if !self.gives_up_on(cluster, record.id) {
            return Err(problem);
        }
        tracing::warn!(%problem, "treating the tenant's backups as those of another cluster");
        Ok(false)
    }

    /// Counts a failure to read a tenant or the tenant directory, unless the member is still waiting for its data.
    fn gives_up_on(&self, cluster: &Cluster<'_>, id: u64) -> bool {
        let replica = cluster.host.replica(id);
        let awaits_data = replica.is_repairing || replica.configuration.voters.is_empty();
        (!awaits_data || replica.trouble.is_some()) && self.0.lock().fail(id, cluster.member.process().now())
    }
}

/// Whether a tenant descends from its directory's heads. A dormant one is opened only if they are from another timeline.
fn descends(directories: &Directories<'_>, branch: u32) -> Result<bool, BackupError> {
    let Directories { member, host, record } = *directories;
    let repository = directories.of_branch(branch);
    let places = repository.heads().last_places()?;
    if places.is_empty() {
        // Tokens show only some copies, so a restore also warns of backups without a recorded history.
        let found = Found::in_directory(&repository, &repository.backups()?)?;
        if found.has_foreign(&directories.tokens()) {
            // After this, the member knows the token of every listed file that this cluster has written.
            member.process().wait(host.catch_up())??;
        }
        return Ok(!found.has_foreign(&directories.tokens()));
    }
    let known = host.replica(record.id).saved_place.map(History::ending_at).unwrap_or_default();
    if known.descends_from(&places) {
        return Ok(true);
    }
    let open = member.process().wait(host.visit(Arc::clone(record)))??;
    Ok(repository.heads().ownership(&directories.state(open.store(), None))? != Ownership::Foreign)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tenants_that_were_passed_in_a_former_branch_are_compared_in_the_present_one() {
        let [former, present] = [0, 1].map(|number| ClusterBranch { lineage: 7, number });
        let mut progress = Progress::default();
        progress.begin(former, BTreeSet::from([1, 2]));
        progress.complete(former, 1);
        progress.begin(present, BTreeSet::from([1, 2]));
        progress.complete(former, 2);
        assert_eq!([progress.next(former), progress.next(present)], [None, Some(1)]);

        progress.complete(present, 1);
        progress.begin(present, BTreeSet::from([1, 2]));
        assert_eq!([progress.next(present), progress.next(present)], [Some(2); 2], "a second thread repeats no work");
    }

    #[test]
    fn only_repeated_failures_over_a_long_time_end_the_wait_for_a_tenant() {
        let gives_up = |times: &[u64]| {
            let mut progress = Progress::default();
            times.iter().map(|time| progress.fail(1, Duration::from_secs(*time))).fold(false, |_, last| last)
        };
        assert!(gives_up(&[0, 1, 20]));
        assert!(!gives_up(&[0, 1, 2, 19]) && !gives_up(&[0, 50]) && !gives_up(&[0, 1, 2, 3_600]));
    }
}

//! What a member's status says about the other tenants.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kontiki_code_size::ColdSort;
use kontiki_health::notice::Notice;
use kontiki_store::Store;
use kontiki_store::tenants::{Host, Tenants};
use tokio::sync::watch;
use tokio::time::Instant;

/// How long a member may take to open its tenants and read their directory before its status says so.
const OPENING_MAX: Duration = Duration::from_secs(20);
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// The result of the last look at all tenants. A look takes too long to repeat it for each request.
#[derive(Debug, Default)]
pub(crate) struct TenantStatus {
    troubles: Vec<Notice>,
    /// The names of the tenants without a leader.
    leaderless: BTreeSet<String>,
    voter_sets: BTreeMap<Vec<u64>, u64>,
}

impl TenantStatus {
    /// Looks at the tenants again.
    pub fn next(&self, host: &Host) -> TenantStatus {
        let figures = host.figures();
        let directory = host.directory_replica();
        let mut troubles = Vec::new();
        if let Some(why) = directory.trouble {
            troubles.push(Notice::NoDirectory(why));
        }
        if figures.troubled > 0 {
            troubles.push(Notice::TenantsUnserved(format!("cannot serve {} of the tenants", figures.troubled)));
        }
        // The default tenant notices these only when it writes, which it may never do.
        let disk = host.disk_condition();
        troubles.extend(disk.is_full.then_some(Notice::DiskFull));
        troubles.extend(disk.is_stalled.then_some(Notice::DiskHangs));
        // A short election is no trouble, so a tenant must lack a leader at two looks in a row.
        let leaderless = if figures.leaderless > 0 { host.leaderless_names() } else { BTreeSet::new() };
        let lasting: BTreeSet<&str> = leaderless.intersection(&self.leaderless).map(String::as_str).collect();
        if lasting.len() as u64 > figures.troubled && directory.leader.is_some() {
            troubles.push(Notice::leaderless(&lasting));
        }
        TenantStatus { troubles, leaderless, voter_sets: figures.voter_sets }
    }

    /// The notices for the member's status.
    pub fn notices(&self, cluster: &Store, is_opening_overdue: bool) -> Vec<Notice> {
        let mut notices = self.troubles.clone();
        if is_opening_overdue && notices.is_empty() {
            let text = "has not finished opening its tenants, so their health is unknown";
            notices.push(Notice::TenantsUnserved(text.to_owned()));
        }
        // The last look is trusted only to show that nothing is moving. Voters that have been demoted since then would
        // look like a lost quorum.
        if !moving(&self.voter_sets, cluster).is_empty() {
            let notice = |Moving { groups, voters }| Notice::TenantsMoving { groups, voters };
            notices.extend(moving_now(cluster).into_iter().map(notice));
        }
        notices
    }
}

/// Keeps the status from being silent about tenants that the member never gets to look at. Ends when they are known.
pub(crate) async fn watch_opening(cluster: Store, is_overdue: watch::Sender<bool>) {
    let Some(tenants) = cluster.tenants() else { return };
    let mut deadline = Instant::now() + OPENING_MAX;
    loop {
        let is_founded = tenants.are_founded();
        let is_unknown = tenants.are_unknown();
        if !is_unknown {
            deadline = Instant::now() + OPENING_MAX;
        }
        // Without a quorum the directory cannot be read, and the status says so already.
        is_overdue.send_replace(Instant::now() >= deadline && has_leader(&cluster));
        if is_founded && !is_unknown {
            return;
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// Raft groups of tenants that have the same voters.
struct Moving {
    groups: u64,
    voters: Vec<u64>,
}

/// The groups whose voters are not the cluster's.
fn moving(voter_sets: &BTreeMap<Vec<u64>, u64>, cluster: &Store) -> Vec<Moving> {
    if voter_sets.is_empty() {
        return Vec::new();
    }
    let current = voters(cluster);
    let differing = voter_sets.iter().filter(|(voters, _)| **voters != current);
    differing.map(|(voters, groups)| Moving { groups: *groups, voters: voters.clone() }).collect()
}

fn moving_now(cluster: &Store) -> Vec<Moving> {
    let host = cluster.tenants().and_then(|tenants| tenants.running());
    host.map(|host| moving(&host.figures().voter_sets, cluster)).unwrap_or_default()
}

fn has_leader(cluster: &Store) -> bool {
    cluster.leadership().borrow().leader.is_some()
}

fn voters(cluster: &Store) -> Vec<u64> {
    let mut ids: Vec<u64> = cluster.members().iter().filter(|member| !member.is_learner).map(|it| it.id).collect();
    ids.cold_sort();
    ids
}

/// Whether a tenant that is still applying a membership change may lose its quorum if this member stopped.
pub(crate) fn is_needed_by_tenants(cluster: &Store, is_opening_overdue: bool) -> bool {
    // With fewer voters, waiting does not help: the cluster never tolerates the loss of one.
    if voters(cluster).len() < 3 {
        return false;
    }
    if cluster.tenants().as_ref().is_some_and(Tenants::are_unknown) {
        // Without a leader, there is no quorum to protect, and the tenants stay unknown. A member that cannot open
        // them gives them no vote, and needs a restart.
        return has_leader(cluster) && !is_opening_overdue;
    }
    moving_now(cluster).iter().any(|moving| cluster.is_needed_by(&moving.voters))
}

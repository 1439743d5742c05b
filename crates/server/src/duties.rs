//! Collects the [background duties](kontiki_health::duty) of a member and its tenants.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use kontiki_health::duty::{Duties, Duty, Status};
use kontiki_health::notice::Notice;
use kontiki_kv::standby::{Phase, Role};
use kontiki_rpc_server::certificates::renewal_status;
use kontiki_tls::CertificateInUse;

use crate::shared::Server;

const WATCH_INTERVAL: Duration = Duration::from_secs(1);
/// The most tenants whose standbys a status lists. The metrics have all of them.
const NOTES_MAX: usize = 20;

/// The duties of a member at one moment.
#[derive(Default)]
pub(crate) struct DutyReport {
    pub duties: Duties,
    pub certificates: Vec<CertificateInUse>,
    /// That moment, as the time since 1970.
    pub now: Duration,
}

impl DutyReport {
    /// The clients of a tenant must not learn about the member's files or about other tenants, so they see only their
    /// own standby.
    pub fn of(server: &Server) -> DutyReport {
        let store = &server.store;
        // All members have the same reports, so one is enough to complain.
        let is_leader = store.leadership().borrow().is_leader;
        let standby = store.standby_summary().filter(|_| is_leader).and_then(|summary| summary.duty());
        if server.tenant.is_some() {
            let duties = Duties::collect(|duty| standby.clone().filter(|_| duty == Duty::Standby));
            return DutyReport { duties, ..DutyReport::default() };
        }
        let host = store.tenants().and_then(|tenants| tenants.running());
        let tenants = host.as_deref();
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let mut certificates: Vec<_> = server.settings.acceptors.iter().flat_map(|tls| tls.certificates()).collect();
        certificates.extend(store.peer_certificates());

        let both = |own: Option<Status>, other: Option<Status>| Status::most_urgent(own.into_iter().chain(other));
        let duties = Duties::collect(|duty| match duty {
            Duty::Certificates => renewal_status(&certificates, now),
            Duty::ReReplication => both(Some(store.re_replication_duty()), tenants.map(|it| it.re_replication_duty())),
            Duty::Standby => both(standby.clone(), tenants.and_then(|it| it.standby_duty())),
            Duty::Backup => store.backup_duties()?.backup(),
            Duty::ChangeLog => store.backup_duties()?.change_log(),
            Duty::Compaction => both(store.compaction_duty(), tenants.and_then(|it| it.compaction_duty())),
            Duty::Scrub => both(store.scrub_duty(), tenants.and_then(|it| it.scrub_duty())),
            // These belong to distributed transactions. Here, compaction removes old versions.
            Duty::GarbageCollection | Duty::ResolvedTimestamp => None,
        });
        DutyReport { duties, certificates, now }
    }

    /// The overdue duties.
    pub fn notices(&self) -> impl Iterator<Item = Notice> {
        self.duties.overdue().map(|(duty, complaint)| Notice::DutyOverdue { duty: duty.name().to_owned(), complaint })
    }
}

/// The replications of a store and of its tenants.
pub(crate) fn standby_notices(server: &Server) -> Vec<Notice> {
    let store = &server.store;
    let this = if server.tenant.is_some() { "this tenant" } else { "this cluster" };
    let own = store.standby_summary().map(|summary| (this.to_owned(), summary, true));
    let host = store.tenants().and_then(|tenants| tenants.running());
    let of_tenants = host.iter().flat_map(|host| host.standbys()).take(NOTES_MAX);
    let all = own.into_iter().chain(of_tenants.map(|(name, summary)| (format!("tenant {name}"), summary, false)));
    let mut notes = Vec::new();
    for (subject, summary, is_own) in all.filter(|(_, summary, _)| !matches!(summary.phase, Phase::Promoted { .. })) {
        let text = match summary.role {
            Role::Standby => format!("{subject} is a read-only standby: {summary}"),
            Role::SourceOfEtcd => format!("{subject} is replicating to an etcd standby: {summary}"),
        };
        notes.push(Notice::Replication { is_read_only: is_own && summary.role == Role::Standby, text });
    }
    notes
}

/// Logs when a duty becomes overdue and when it recovers. Some deadlines also start when they are first looked at.
pub(crate) async fn watch(server: Arc<Server>) {
    let mut logged = BTreeSet::new();
    loop {
        let mut overdue = BTreeSet::new();
        for (duty, complaint) in DutyReport::of(&server).duties.overdue() {
            if !logged.contains(&duty) {
                tracing::warn!(duty = duty.name(), reason = complaint, "a background duty is overdue");
            }
            overdue.insert(duty);
        }
        for duty in logged.difference(&overdue) {
            tracing::info!(duty = duty.name(), "a background duty is no longer overdue");
        }
        logged = overdue;
        tokio::time::sleep(WATCH_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use kontiki_etcd_health::standby::is_fence;
    use kontiki_kv::standby::Fence;

    #[test]
    fn health_recognizes_exactly_the_fences_of_cutovers() {
        for fence in [Fence::of(0), Fence::of(u64::MAX), Fence::of(7).stopping_reads()] {
            for member in (0..64).map(|bit| fence.member() ^ (1 << bit)).chain([fence.member(), 0]) {
                assert_eq!(is_fence(member), Fence::read(member).is_some(), "{member:x}");
            }
        }
    }
}

//! Collects the [background duties](kontiki_health::duty) of a member and its tenants.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use kontiki_etcd_health::duties::Overdue;
use kontiki_health::duty::{Duties, Duty, Status};
use kontiki_rpc_server::certificates::renewal_status;
use kontiki_tls::CertificateInUse;

use crate::shared::Server;

const WATCH_INTERVAL: Duration = Duration::from_secs(1);

/// The duties of a member at one moment.
#[derive(Default)]
pub(crate) struct DutyReport {
    pub duties: Duties,
    pub certificates: Vec<CertificateInUse>,
    /// That moment, as the time since 1970.
    pub now: Duration,
}

impl DutyReport {
    /// Empty for the clients of a tenant, who must not learn about the member's files or about other tenants.
    pub fn of(server: &Server) -> DutyReport {
        if server.tenant.is_some() {
            return DutyReport::default();
        }
        let store = &server.store;
        let host = store.tenants().and_then(|tenants| tenants.running());
        let tenants = host.as_deref();
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let mut certificates: Vec<_> = server.settings.acceptors.iter().flat_map(|tls| tls.certificates()).collect();
        certificates.extend(store.peer_certificates());

        let both = |own: Option<Status>, other: Option<Status>| Status::most_urgent(own.into_iter().chain(other));
        let duties = Duties::collect(|duty| match duty {
            Duty::Certificates => renewal_status(&certificates, now),
            Duty::ReReplication => both(Some(store.re_replication_duty()), tenants.map(|it| it.re_replication_duty())),
            Duty::Backup => store.backup_duties()?.backup(),
            Duty::ChangeLog => store.backup_duties()?.change_log(),
            Duty::Compaction => both(store.compaction_duty(), tenants.and_then(|it| it.compaction_duty())),
            Duty::Scrub => both(store.scrub_duty(), tenants.and_then(|it| it.scrub_duty())),
            // These belong to distributed transactions. Here, compaction removes old versions.
            Duty::GarbageCollection | Duty::ResolvedTimestamp => None,
        });
        DutyReport { duties, certificates, now }
    }

    /// The overdue duties, as entries for the errors of a status.
    pub fn errors(&self) -> impl Iterator<Item = String> {
        self.duties.overdue().map(|(duty, complaint)| Overdue { name: duty.name(), complaint: &complaint }.to_string())
    }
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

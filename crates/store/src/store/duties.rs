//! The status of a store's [background duties](kontiki_health::duty).

use std::sync::atomic::Ordering::Relaxed;

use kontiki_health::duty::Status;
use kontiki_tls::CertificateInUse;

use super::Store;
use crate::duties::{BackupDuties, FAULT_TOLERANT_VOTERS, scrub_status};

impl Store {
    /// Connects the backups to health reporting. Only the first call counts.
    #[doc(hidden)]
    pub fn report_backups_with(&self, reporter: Box<dyn BackupDuties>) {
        self.0.link.duties.backups.get_or_init(|| reporter);
    }

    /// `None` without scheduled backups.
    #[doc(hidden)]
    #[must_use]
    pub fn backup_duties(&self) -> Option<&dyn BackupDuties> {
        self.0.link.duties.backups.get().map(|reporter| &**reporter)
    }

    /// `None` without automatic compaction.
    #[doc(hidden)]
    #[must_use]
    pub fn compaction_duty(&self) -> Option<Status> {
        Some(self.0.link.duties.compaction.get()?.status(self.0.now()))
    }

    /// `None` for a tenant, whose engine is shared.
    #[doc(hidden)]
    #[must_use]
    pub fn scrub_duty(&self) -> Option<Status> {
        let (_, inbox) = self.0.engine.as_ref()?;
        Some(scrub_status(inbox.scrub_progress()?, self.0.now()))
    }

    /// Sets `--expected-voters`.
    #[doc(hidden)]
    pub fn expect_voters(&self, voters: usize) {
        self.0.link.duties.expected_voters.store(voters, Relaxed);
    }

    /// Overdue while the cluster has fewer voters than it should. There is no grace period, because only an operator can
    /// add a member.
    #[doc(hidden)]
    #[must_use]
    pub fn re_replication_duty(&self) -> Status {
        let link = &self.0.link;
        let (expected, reason) = match link.duties.expected_voters.load(Relaxed) {
            0 if link.duties.is_rebuilding.load(Relaxed) => {
                (FAULT_TOLERANT_VOTERS, "that it needs to tolerate a failure again after its forced recovery")
            }
            expected => (expected, "that --expected-voters requires"),
        };
        let voters = link.configuration.borrow().voters.len();
        let tracker = &link.duties.voters;
        // Until the member has caught up, its configuration may be outdated.
        if voters < expected && *link.caught_up.borrow() {
            tracker.expect_by(self.0.now().saturating_sub(std::time::Duration::from_millis(1)));
            tracker.failed(format_args!("the cluster has only {voters} of the {expected} voting members {reason}"));
        } else {
            tracker.progressed(self.0.now(), None);
        }
        tracker.status(self.0.now())
    }

    /// The certificates that connections between members rely on.
    #[doc(hidden)]
    #[must_use]
    pub fn peer_certificates(&self) -> Vec<CertificateInUse> {
        let Some(tls) = self.0.link.duties.peer_tls.get() else { return Vec::new() };
        let mut certificates = tls.acceptor.certificates();
        certificates.extend(tls.connector.iter().flat_map(|connector| connector.certificates()));
        certificates
    }
}

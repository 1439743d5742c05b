//! The background duties of a store, for health and metrics.

use std::time::Duration;

use kontiki_health::duty::{Duties, Duty, Status};
use kontiki_tls::CertificateInUse;

use crate::backup::Report;
use crate::store::Store;

impl Store {
    /// The status of every duty. The caller judges the certificates, because it has those of the client port.
    #[doc(hidden)]
    #[must_use]
    pub fn duties(&self, certificates: Option<&Status>) -> Duties {
        let backups = self.backup_report();
        Duties::collect(|duty| match duty {
            Duty::Certificates => certificates.cloned(),
            Duty::Backup => Some(backups.as_ref()?.backup.clone()),
            Duty::ChangeLog => backups.as_ref()?.change_log.clone(),
            Duty::Scrub => self.scrub_status(),
            Duty::Standby => None, // only the etcd store has standbys
            Duty::ReReplication | Duty::ResolvedTimestamp | Duty::GarbageCollection | Duty::Compaction => {
                self.0.jobs.status(duty)
            }
        })
    }

    /// The engine scrubs the Raft log, and the store's tasks scrub the tables.
    fn scrub_status(&self) -> Option<Status> {
        if self.0.settings.engine.scrub_cpu_permille == 0 {
            return None;
        }
        let of_log = self.0.inbox.scrub_progress().map(|progress| {
            Status::at(self.0.now(), progress.last, Some(progress.deadline)).because(progress.waits_for)
        });
        Status::most_urgent(self.0.jobs.status(Duty::Scrub).into_iter().chain(of_log))
    }

    /// How long a duty may be late before it is overdue.
    #[doc(hidden)]
    #[must_use]
    pub fn duty_grace(&self) -> Duration {
        self.0.settings.duty_grace()
    }

    /// Sets what reports on the backups. It must neither block nor own a handle of this store.
    #[doc(hidden)]
    pub fn report_backups_with(&self, reporter: impl Fn() -> Option<Report> + Send + Sync + 'static) {
        self.0.backup_reporter.get_or_init(|| Box::new(reporter));
    }

    pub(crate) fn backup_report(&self) -> Option<Report> {
        self.0.backup_reporter.get()?()
    }

    #[cfg(unix)]
    pub(crate) fn watch_peer_certificates(&self, read: impl Fn() -> Vec<CertificateInUse> + Send + Sync + 'static) {
        self.0.peer_certificates.get_or_init(|| Box::new(read));
    }

    /// The certificates on which new connections to other stores rely.
    #[doc(hidden)]
    #[must_use]
    pub fn peer_certificates(&self) -> Vec<CertificateInUse> {
        self.0.peer_certificates.get().map(|read| read()).unwrap_or_default()
    }
}

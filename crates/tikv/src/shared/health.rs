//! What a server adds to the health of its store: the certificates.

use std::time::Duration;

use futures_util::future::BoxFuture;
use kontiki_rpc_server::certificates::renewal_status;
use kontiki_shards::StoreInfo;
use kontiki_shards::health::{Absence, Checkup, Examiner};
use kontiki_tls::CertificateInUse;

use crate::shared::Server;

/// TLS checks certificates against the clock of this machine, whatever the cluster's time is.
fn now() -> Duration {
    Duration::from_millis(kontiki_world::time_of_day_ms())
}

impl Server {
    /// The certificates of both ports, and those with which this store calls the others.
    pub(crate) fn certificates(&self) -> Vec<CertificateInUse> {
        let mut all = self.acceptor.as_ref().map(|acceptor| acceptor.certificates()).unwrap_or_default();
        all.extend(self.store.peer_certificates());
        // The connector uses the same files unless it has its own. It knows them by the flags of the client commands.
        for mut own in self.connector.iter().flat_map(|connector| connector.certificates()) {
            if !all.iter().any(|known| known.file == own.file && known.validity == own.validity) {
                if own.flag == "cert" {
                    own.flag = "client-cert-file";
                }
                all.push(own);
            }
        }
        all
    }

    pub(crate) async fn checkup(&self) -> Checkup {
        let certificates = renewal_status(&self.certificates(), now());
        Checkup::with_certificates(&self.store, &self.client, certificates).await
    }
}

impl Examiner for Server {
    fn examine<'a>(&'a self, cluster: u64, store: &'a StoreInfo) -> BoxFuture<'a, Result<Checkup, Absence>> {
        // With an expired certificate, a store cannot even connect to itself. Its console must still say why.
        let is_renewal_overdue = || renewal_status(&self.certificates(), now()).is_some_and(|it| it.is_overdue());
        if store.id == self.store.id() && is_renewal_overdue() {
            return Box::pin(async move { Ok(self.checkup().await) });
        }
        self.examiner.examine(cluster, store)
    }

    fn is_listening<'a>(&'a self, store: &'a StoreInfo) -> BoxFuture<'a, bool> {
        self.examiner.is_listening(store)
    }
}

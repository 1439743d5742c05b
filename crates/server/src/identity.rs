//! Decides what a client's certificate allows: every tenant, one tenant, or nothing.
//!
//! | common name | strict identity mode | otherwise |
//! |---|---|---|
//! | `kontiki-tenant:NAME` | confined to the tenant | the same |
//! | in `--admin-cert-cn` | unconfined | |
//! | bound to a tenant | confined to the tenant | the same |
//! | formerly bound | rejected | the same |
//! | any other, or none | rejected | unconfined |
//!
//! Strict identity mode tells administrators from all other clients by its flag alone. So a stale or unreadable tenant
//! directory never makes an administrator, and never locks one out.

use std::sync::Arc;
use std::time::Duration;

use kontiki_rpc_server::Arrival;
use kontiki_store::tenants::{Bound, Host, Tenants};
use tokio::sync::watch;
use tonic::Status;

use crate::arrival::ListenerKind;
use crate::shared::Server;
use crate::tenant_names::{in_certificate, in_host};

/// How long a request waits for a starting member to read the tenant directory.
const CATALOG_TIMEOUT: Duration = Duration::from_secs(10);

/// What a client may use.
#[derive(Debug)]
pub(crate) enum Client {
    /// Every tenant, and the cluster.
    Unconfined,
    /// At most the tenant of its certificate, and those that admit that tenant.
    Confined(Certificate),
}

/// The certificate of a confined client.
#[derive(Debug)]
pub(crate) struct Certificate {
    /// Empty if the certificate has none.
    common_name: Arc<str>,
    issued_ms: u64,
}

impl Certificate {
    fn of(arrival: &Arrival) -> Certificate {
        let seconds = arrival.certificate_not_before.and_then(|seconds| u64::try_from(seconds).ok()).unwrap_or(0);
        Certificate {
            common_name: arrival.certificate_name.clone().unwrap_or_default(),
            issued_ms: seconds.saturating_mul(1_000),
        }
    }

    /// The name of the tenant to which the certificate belongs. There is no host if the cluster has no tenants.
    pub fn owner(&self, host: Option<&Host>) -> Result<String, Status> {
        let name = &*self.common_name;
        if let Some((tenant, _)) = in_certificate(name) {
            if host.is_none_or(|host| host.accepts_certificate(tenant, self.issued_ms)) {
                return Ok(tenant.to_owned());
            }
            return Err(Status::permission_denied(format!(
                "kontiki: the certificate was issued for an earlier tenant named {tenant:?}, or has been revoked: \
                 issue a new certificate, or accept older ones with `kontiki tenant set --certificates-since`"
            )));
        }
        let problem = match host.map_or(Bound::Never, |host| host.bound(name)) {
            Bound::To(tenant) => return Ok(tenant),
            Bound::Formerly => "has been unbound from its tenant, or its tenant has been deleted",
            Bound::Never => "is not listed in --admin-cert-cn and is not bound to a tenant",
        };
        Err(Status::permission_denied(format!(
            "kontiki: access denied: the certificate's common name {name:?} {problem}. An administrator can grant \
             access with `kontiki tenant set NAME --bind CN`"
        )))
    }
}

/// Identifies the clients of one listener.
pub(crate) struct Identifier {
    server: Arc<Server>,
    tenants: Option<Tenants>,
    caught_up: watch::Receiver<bool>,
    /// The metrics listener exists for probes and scrapers, which are no administrators.
    is_for_metrics: bool,
}

impl Identifier {
    pub fn new(server: &Arc<Server>, kind: ListenerKind) -> Identifier {
        Identifier {
            server: Arc::clone(server),
            tenants: server.store.tenants(),
            caught_up: server.store.caught_up(),
            is_for_metrics: kind == ListenerKind::Metrics,
        }
    }

    /// Identifies the client of a request for `path`. None if the request must wait for [`Identifier::later`].
    pub fn at_once(&self, arrival: &Arrival, path: &str) -> Option<Client> {
        // Operators need the other requests to repair a member that cannot read the directory.
        self.identify(arrival).or_else(|| (!uses_data(path)).then_some(Client::Unconfined))
    }

    /// Identifies a client once this member knows the bindings.
    pub async fn later(&self, arrival: &Arrival) -> Result<Client, Status> {
        self.server.until_caught_up().await?;
        if let Some(tenants) = self.tenants.as_ref().filter(|tenants| tenants.exist()) {
            let read = async {
                let mut changes = tenants.until_running().await.changes();
                drop(changes.wait_for(|revision| *revision > 0).await);
            };
            // After a timeout, the client is still unidentified.
            let _ = tokio::time::timeout(CATALOG_TIMEOUT, read).await;
        }
        self.identify(arrival).ok_or_else(|| {
            Status::unavailable(
                "kontiki: this member has not read the tenant directory yet, so it cannot tell whether the \
                 certificate is bound to a tenant; try another member",
            )
        })
    }

    /// None if the answer depends on bindings that this member has not read yet.
    fn identify(&self, arrival: &Arrival) -> Option<Client> {
        let confined = || Some(Client::Confined(Certificate::of(arrival)));
        let name = arrival.certificate_name.as_deref();
        let administrators = &self.server.settings.administrators;
        if name.is_some_and(|name| in_certificate(name).is_some()) {
            return confined();
        }
        if name.is_some_and(|name| administrators.contains(name)) {
            return Some(Client::Unconfined);
        }
        if !administrators.is_empty() && !self.is_for_metrics {
            return confined();
        }
        let (Some(name), Some(tenants)) = (name, &self.tenants) else { return Some(Client::Unconfined) };
        // Read first: a member that has caught up knows whether the cluster has tenants.
        let has_caught_up = *self.caught_up.borrow();
        match tenants.running().filter(|host| host.has_catalog()) {
            Some(host) if host.bound(name) == Bound::Never => Some(Client::Unconfined),
            Some(_) => confined(),
            None => (has_caught_up && !tenants.exist()).then_some(Client::Unconfined),
        }
    }

    /// The name under which a connection counts toward `--tenant-max-connections`. None for the default tenant. `port`
    /// is the ID of the tenant whose port the client uses.
    pub fn account(&self, port: Option<u64>, arrival: &Arrival) -> Option<String> {
        let host = self.tenants.as_ref().and_then(Tenants::running);
        if let Some(Client::Confined(certificate)) = self.identify(arrival) {
            // A rejected certificate must not use up the connections of a tenant that it names.
            let rejected = |_| format!("(certificate {})", certificate.common_name);
            return Some(certificate.owner(host.as_deref()).unwrap_or_else(rejected));
        }
        if let Some(name) = arrival.server_name.as_deref().and_then(in_host) {
            return Some(name.to_ascii_lowercase());
        }
        let id = port?;
        Some(host.and_then(|host| host.record(id)).map_or_else(|| format!("#{id:x}"), |record| record.name.clone()))
    }
}

/// Whether a request for this path of gRPC or of the JSON gateway may use the keys, leases or users of a tenant.
fn uses_data(path: &str) -> bool {
    const OTHERS: [&str; 6] =
        [".Cluster/", ".Maintenance/", "/Authenticate", "/cluster/", "/maintenance/", "/authenticate"];
    (path.starts_with("/etcdserverpb.") || path.starts_with("/v3")) && !OTHERS.iter().any(|other| path.contains(other))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::methods::{METHODS, Method};

    #[test]
    fn requests_for_data_wait_for_the_bindings_and_repairs_do_not() {
        for info in &METHODS {
            let is_repair =
                info.method.changes_cluster() || [Method::Status, Method::Authenticate].contains(&info.method);
            for path in info.gateway.iter().chain([&info.path]) {
                assert!(!info.method.shows_data() || uses_data(path), "{path}");
                assert!(!is_repair || !uses_data(path), "{path}");
            }
        }
        assert!(!uses_data("/health") && !uses_data("/metrics"));
    }
}

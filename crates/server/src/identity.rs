//! Decides what a client's certificate allows: every tenant, one tenant, or nothing.
//!
//! | common name | strict identity mode | otherwise |
//! |---|---|---|
//! | `kontiki-tenant:NAME` | confined to the tenant | the same |
//! | in `--admin-cert-cn` | unconfined | |
//! | bound to a tenant | confined to the tenant | the same, if the member knows the binding |
//! | formerly bound | rejected | the same, if the member knows the binding |
//! | any other, or none | rejected | unconfined |
//!
//! A client with the member's [local token](crate::arrival::LocalToken) is unconfined, whatever its certificate is.
//!
//! Strict identity mode tells administrators from all other clients by its flag alone. So a stale or unreadable tenant
//! directory never makes an administrator, and never locks one out. Without that mode, an ordinary common name must
//! wait until the member has read the directory once, and a binding takes effect only when the member learns of it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use kontiki_rpc_server::Arrival;
use kontiki_store::tenants::{Bound, Host, Tenants};
use tonic::Status;

use crate::arrival::ListenerKind;
use crate::shared::Server;
use crate::tenant_names::{in_certificate, in_host};

/// Why a member without strict identity mode refuses a certificate.
pub(crate) const BINDINGS_UNKNOWN: &str = "kontiki: this member has not read the tenant directory, so it cannot tell \
    whether the certificate is bound to a tenant: use another member, or restart this one with the administrators' \
    common names in --admin-cert-cn";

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
            Bound::To { tenant, since_ms } if self.issued_ms >= since_ms => return Ok(tenant),
            Bound::To { .. } => {
                return Err(Status::permission_denied(format!(
                    "kontiki: the certificate was issued before its common name {name:?} was bound to the current \
                     tenant, or has been revoked: issue a new certificate, or accept older ones with `kontiki tenant \
                     set --certificates-since`"
                )));
            }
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
    /// The metrics listener exists for probes and scrapers, which are no administrators.
    is_for_metrics: bool,
    /// The member has read the tenant directory, or has found that the cluster had none.
    knows_bindings: AtomicBool,
}

impl Identifier {
    pub fn new(server: &Arc<Server>, kind: ListenerKind) -> Identifier {
        Identifier {
            server: Arc::clone(server),
            tenants: server.store.tenants(),
            is_for_metrics: kind == ListenerKind::Metrics,
            knows_bindings: AtomicBool::new(false),
        }
    }

    /// False if [`Identifier::identify`] could take a bound certificate for an administrator's.
    pub fn can_identify(&self, arrival: &Arrival) -> bool {
        self.knows_bindings.load(Ordering::Acquire)
            || !self.server.settings.administrators.is_empty()
            || arrival.certificate_name.as_deref().is_none_or(|name| in_certificate(name).is_some())
    }

    /// Waits until the member can identify every client.
    pub async fn until_bindings_are_known(&self) -> Result<(), Status> {
        // Before this, the member may not know that the cluster has tenants.
        self.server.until_caught_up().await?;
        if let Some(tenants) = self.tenants.as_ref().filter(|tenants| tenants.are_unknown()) {
            // A directory that is lost would let the client's own timeout hide the reason.
            let is_lost = *self.server.is_opening_overdue.borrow()
                || tenants.running().is_some_and(|host| host.directory_replica().trouble.is_some());
            if is_lost || !tenants.until_known().await {
                self.server.has_refused_certificate.store(true, Ordering::Relaxed);
                return Err(Status::unavailable(BINDINGS_UNKNOWN));
            }
        }
        self.knows_bindings.store(true, Ordering::Release);
        Ok(())
    }

    /// Identifies a client. This never waits for the tenant directory.
    pub fn identify(&self, arrival: &Arrival) -> Client {
        let name = arrival.certificate_name.as_deref();
        let administrators = &self.server.settings.administrators;
        let is_strict = !administrators.is_empty() && !self.is_for_metrics;
        let is_confined = match name {
            Some(name) if in_certificate(name).is_some() => true,
            Some(name) if administrators.contains(name) => false,
            Some(name) => is_strict || self.is_known_as_bound(name),
            None => is_strict,
        };
        if is_confined { Client::Confined(Certificate::of(arrival)) } else { Client::Unconfined }
    }

    fn is_known_as_bound(&self, name: &str) -> bool {
        self.tenants.as_ref().and_then(Tenants::running).is_some_and(|host| host.bound(name) != Bound::Never)
    }

    /// The name under which a connection counts toward `--tenant-max-connections`. None for the default tenant. `port`
    /// is the ID of the tenant whose port the client uses.
    pub fn account(&self, port: Option<u64>, arrival: &Arrival) -> Option<String> {
        let host = self.tenants.as_ref().and_then(Tenants::running);
        if let Client::Confined(certificate) = self.identify(arrival) {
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

/// Why the peer port rejects a certificate with this common name, if it does.
///
/// Bound names are not checked. Strict identity mode keeps all clients from the peer port, with a separate CA or a list
/// of the members' names.
#[doc(hidden)]
#[must_use]
pub fn peer_objection(name: &str) -> Option<String> {
    in_certificate(name)
        .map(|_| format!("the certificate {name:?} belongs to a tenant, and is not accepted on the peer port"))
}

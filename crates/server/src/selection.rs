//! Decides to which tenant a request belongs, and whether its client may use that one.
//!
//! A request that names a tenant in any way never reaches the default tenant. If it names several, it is refused, but for a
//! certificate that the other tenant admits.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use http::{Request, Uri, header};
use kontiki_rpc_server::Arrival;
use kontiki_store::StoreError;
use kontiki_store::tenants::{Host, Record, State, TenantError};
use tonic::Status;

use crate::errors;
use crate::grpc::{Metadata, within};
use crate::shared::Server;
use crate::shared::tenant::Way;
use crate::tenant_names::{in_certificate, in_host, in_path};

/// What a request says about its tenant.
#[derive(Debug)]
pub(crate) struct Selection {
    /// The ID of the tenant whose port it has come to.
    port: Option<u64>,
    /// The tenant of the client's certificate.
    owner: Option<String>,
    /// Tenants in host names and in the path.
    names: Vec<String>,
    way: Way,
}

impl Selection {
    /// None for the default tenant. A tenant in the path is removed from it.
    pub fn of<B>(port: Option<u64>, arrival: &Arrival, request: &mut Request<B>) -> Option<Box<Selection>> {
        let owner = arrival.certificate_name.as_deref().and_then(in_certificate).map(|(tenant, _)| tenant);
        let authority = match request.uri().authority() {
            Some(authority) => Some(authority.as_str()),
            None => request.headers().get(header::HOST).and_then(|host| host.to_str().ok()),
        };
        let hosts = [arrival.server_name.as_deref(), authority].map(|host| Some((host?, in_host(host?)?)));
        let path = request.uri().path_and_query().and_then(|path| in_path(path.as_str()));
        if port.is_none() && owner.is_none() && hosts == [None, None] && path.is_none() {
            return None;
        }
        let way = match hosts.iter().flatten().next() {
            _ if port.is_some() => Way::Port,
            Some((host, _)) => Way::Host(host.split(':').next().unwrap_or(host).to_ascii_lowercase()),
            None => Way::Plain,
        };
        let names = hosts
            .iter()
            .flatten()
            .map(|(_, name)| name.to_ascii_lowercase())
            .chain(path.map(|(name, _)| name.to_owned()));
        let selection = Selection { port, owner: owner.map(str::to_owned), names: names.collect(), way };
        let mut uri = request.uri().clone().into_parts();
        if let Some((_, rest)) = path {
            uri.path_and_query = rest.parse().ok();
            *request.uri_mut() = Uri::from_parts(uri).unwrap_or_default();
        }
        Some(Box::new(selection))
    }

    /// The server of the tenant, when it is this call's turn.
    pub async fn server(self, default: &Server, metadata: Option<&Metadata<'_>>) -> Result<Arc<Server>, Status> {
        within(metadata.and_then(|metadata| metadata.timeout), async {
            if let Some(conflict) = default.store.history_conflict().filter(|conflict| conflict.isolated) {
                tracing::debug!(conflict.text, "rejected a tenant request because of a split brain");
                return Err(Status::unavailable(
                    "kontiki: this member has isolated itself because it detected a split brain; use another endpoint",
                ));
            }
            let host = match default.store.tenants() {
                Some(tenants) => tenants.host().await.map_err(errors::tenant)?,
                None => None,
            };
            let host = host.ok_or_else(|| self.unknown())?;
            let tenant = loop {
                let record = self.record(&host).await?;
                match host.enter(Arc::clone(&record)).await {
                    Err(_) if host.is_superseded(&record) => {}
                    entered => break entered.map_err(errors::tenant)?,
                }
            };
            let server = default.for_tenant(host, tenant, self.way);
            let scope = server.tenant.as_ref().expect("it is the server of a tenant");
            let share = &scope.share;
            if !share.debt().is_zero() {
                scope.tenant.count_delay();
            }
            if share.admit().await { Ok(server) } else { Err(errors::store(StoreError::TooManyRequests)) }
        })
        .await
    }

    /// A tenant's certificate gets the same error for a tenant that does not exist and for one that it may not use.
    fn unknown(&self) -> Status {
        let name = self.names.first().or(self.owner.as_ref().filter(|_| self.port.is_none()));
        match (&self.owner, name) {
            (Some(owner), name) if name != Some(owner) || self.port.is_some() => Status::permission_denied(format!(
                "kontiki: the certificate belongs to tenant {owner:?} and is not authorized for the requested tenant: \
                 check the port or host name. If both tenants have the same owner, you can grant access with `kontiki \
                 tenant set --admit`"
            )),
            (_, Some(name)) => errors::tenant(TenantError::NotFound(name.clone())),
            (_, None) => Status::not_found("kontiki: the tenant assigned to this port has been deleted"),
        }
    }

    async fn record(&self, host: &Host) -> Result<Arc<Record>, Status> {
        if let Some(record) = self.find(host).await? {
            return Ok(record);
        }
        // The operator may have allowed it a moment ago, at another member.
        host.catch_up().await.map_err(errors::tenant)?;
        self.find(host).await?.ok_or_else(|| self.unknown())
    }

    async fn find(&self, host: &Host) -> Result<Option<Arc<Record>>, Status> {
        let found = match (self.port, self.names.first().or(self.owner.as_ref())) {
            (Some(id), _) => host.record(id).filter(|record| record.state == State::Serving && record.port.is_some()),
            (None, Some(name)) => match host.find(name).await {
                Ok(record) => Some(record),
                Err(TenantError::NotFound(_)) => return Err(self.unknown()),
                Err(error) => return Err(errors::tenant(error)),
            },
            (None, None) => unreachable!("a selection names a tenant"),
        };
        let admits = |record: &Arc<Record>| {
            self.owner.as_ref().is_none_or(|owner| *owner == record.name || record.admits.contains(owner))
        };
        let Some(record) = found.filter(admits) else { return Ok(None) };
        match self.names.iter().find(|name| **name != record.name) {
            Some(other) => Err(Status::invalid_argument(format!(
                "kontiki: the request is addressed to two different tenants, {:?} and {other:?}: check the endpoint \
                 address",
                record.name
            ))),
            None => Ok(Some(record)),
        }
    }
}

/// The numbers of connections by tenant, so that one tenant cannot take all.
#[derive(Debug)]
pub(crate) struct TenantConnections {
    counts: Mutex<BTreeMap<String, usize>>,
    most: usize,
}

/// Counts a connection until it is dropped.
struct Counted(Arc<TenantConnections>, String);

impl TenantConnections {
    pub fn new(most: usize) -> TenantConnections {
        TenantConnections { counts: Mutex::default(), most }
    }

    /// None if the tenant has too many.
    pub fn enter(self: &Arc<TenantConnections>, port: Option<u64>, arrival: &Arrival) -> Option<Box<dyn Send>> {
        let owner = arrival.certificate_name.as_deref().and_then(in_certificate).map(|(tenant, _)| tenant);
        let name = owner.or_else(|| in_host(arrival.server_name.as_deref()?)).map(str::to_ascii_lowercase);
        let Some(name) = name.or_else(|| port.map(|id| format!("#{id:x}"))) else { return Some(Box::new(())) };
        let mut counts = self.counts.lock().unwrap_or_else(PoisonError::into_inner);
        let count = counts.entry(name.clone()).or_default();
        if *count == self.most {
            return None;
        }
        *count += 1;
        if *count == self.most {
            tracing::warn!(
                tenant = name,
                most = self.most,
                "a tenant has reached its connection limit (--tenant-max-connections); rejecting new connections"
            );
        }
        Some(Box::new(Counted(Arc::clone(self), name)))
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        let mut counts = self.0.counts.lock().unwrap_or_else(PoisonError::into_inner);
        match counts.get_mut(&self.1) {
            Some(count @ 2..) => *count -= 1,
            Some(_) | None => drop(counts.remove(&self.1)),
        }
    }
}

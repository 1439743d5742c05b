//! Decides to which tenant a request belongs, and whether its client may use that one.
//!
//! A request that names a tenant in any way never reaches the default tenant. If it names several, it is refused, but for a
//! certificate that the other tenant admits.

use std::sync::Arc;
use std::time::Instant;

use http::{Request, Uri, header};
use kontiki_rpc_server::Arrival;
use kontiki_store::StoreError;
use kontiki_store::tenants::{Host, Record, State, TenantError};
use tonic::Status;

use crate::errors;
use crate::grpc::{Metadata, within};
use crate::identity::{Certificate, Client};
use crate::memory::CallMemory;
use crate::share::Lane;
use crate::shared::Server;
use crate::shared::tenant::Way;
use crate::tenant_names::{in_host, in_path};

/// What a request says about its tenant.
#[derive(Debug)]
pub(crate) struct Selection {
    /// The ID of the tenant whose port it has come to.
    port: Option<u64>,
    /// None if the client may use every tenant.
    certificate: Option<Certificate>,
    connected: Instant,
    /// Tenants in host names and in the path.
    names: Vec<String>,
    way: Way,
    /// The lane in which the request begins.
    pub lane: Lane,
}

impl Selection {
    /// The TLS server name and the request's host, each with the tenant in it, if they name one.
    pub fn hosts<'r, B>(arrival: &'r Arrival, request: &'r Request<B>) -> [Option<(&'r str, &'r str)>; 2] {
        let authority = match request.uri().authority() {
            Some(authority) => Some(authority.as_str()),
            None => request.headers().get(header::HOST).and_then(|host| host.to_str().ok()),
        };
        [arrival.server_name.as_deref(), authority].map(|host| Some((host?, in_host(host?)?)))
    }

    /// None for the default tenant. A tenant in the path is removed from it.
    pub fn of<B>(
        port: Option<u64>,
        client: Client,
        arrival: &Arrival,
        request: &mut Request<B>,
    ) -> Option<Box<Selection>> {
        let certificate = match client {
            Client::Unconfined => None,
            Client::Confined(certificate) => Some(certificate),
        };
        let hosts = Selection::hosts(arrival, request);
        let path = request.uri().path_and_query().and_then(|path| in_path(path.as_str()));
        if port.is_none() && certificate.is_none() && hosts == [None, None] && path.is_none() {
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
        let lane = Lane::of_path(path.map_or(request.uri().path(), |(_, rest)| rest));
        let selection = Selection { port, certificate, connected: arrival.at, names: names.collect(), way, lane };
        let mut uri = request.uri().clone().into_parts();
        if let Some((_, rest)) = path {
            uri.path_and_query = rest.parse().ok();
            *request.uri_mut() = Uri::from_parts(uri).unwrap_or_default();
        }
        Some(Box::new(selection))
    }

    /// The server of the tenant, when it is this call's turn. `charge` is given the tenant's ID as soon as that is known.
    pub async fn server(
        self,
        default: &Server,
        metadata: Option<&Metadata<'_>>,
        charge: impl FnOnce(u64) -> Result<CallMemory, Status>,
    ) -> Result<Arc<Server>, Status> {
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
            let host = host.ok_or_else(|| self.without_tenants())?;
            if self.certificate.is_some() {
                default.directory_check.confirm(&host, self.connected).await.map_err(errors::tenant)?;
            }
            let memory = charge(self.record(&host).await?.id)?;
            let tenant = loop {
                let record = self.record(&host).await?;
                match host.enter(Arc::clone(&record)).await {
                    Err(_) if host.is_superseded(&record) => {}
                    entered => break entered.map_err(errors::tenant)?,
                }
            };
            let server = default.for_tenant(host, tenant, self.way, memory);
            let scope = server.tenant.as_ref().expect("it is the server of a tenant");
            let share = &scope.share;
            if !share.debt(self.lane).is_zero() {
                scope.tenant.count_delay();
            }
            if share.admit(self.lane).await { Ok(server) } else { Err(errors::store(StoreError::TooManyRequests)) }
        })
        .await
    }

    /// The error if the cluster has never had a tenant.
    fn without_tenants(&self) -> Status {
        match self.certificate.as_ref().map(|certificate| certificate.owner(None)).transpose() {
            Ok(owner) => self.unknown(owner.as_ref()),
            Err(rejection) => rejection,
        }
    }

    /// A tenant's certificate gets the same error for a tenant that does not exist and for one that it may not use.
    fn unknown(&self, owner: Option<&String>) -> Status {
        let name = self.names.first().or(owner.filter(|_| self.port.is_none()));
        match (owner, name) {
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
        if let Ok(record) = self.find(host) {
            return Ok(record);
        }
        // The operator may have allowed it a moment ago, at another member.
        Box::pin(host.catch_up()).await.map_err(errors::tenant)?;
        self.find(host)
    }

    /// Decides from this member's copy of the directory.
    fn find(&self, host: &Host) -> Result<Arc<Record>, Status> {
        let read_owner = || self.certificate.as_ref().map(|certificate| certificate.owner(Some(host))).transpose();
        let owner = read_owner()?;
        let found = match (self.port, self.names.first().or(owner.as_ref())) {
            (Some(id), _) => host.record(id).filter(|record| record.state == State::Serving && record.port.is_some()),
            (None, Some(name)) => host.named(name),
            (None, None) => unreachable!("a selection names a tenant"),
        };
        // The record's epoch passes the tenant's fence, so the certificate must be checked after the record was read.
        let is_unchanged = read_owner()? == owner;
        let admits = |record: &Arc<Record>| {
            is_unchanged && owner.as_ref().is_none_or(|owner| *owner == record.name || record.admits.contains(owner))
        };
        let record = found.filter(admits).ok_or_else(|| self.unknown(owner.as_ref()))?;
        match self.names.iter().find(|name| **name != record.name) {
            Some(other) => Err(Status::invalid_argument(format!(
                "kontiki: the request is addressed to two different tenants, {:?} and {other:?}: check the endpoint \
                 address",
                record.name
            ))),
            None => Ok(record),
        }
    }
}

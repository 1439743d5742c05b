//! Finds out who does what, for the [`audit`] log and for the ranking of the busiest clients.
//!
//! While either is in use, each call carries an [`Observation`] in its copy of the shared state. The call fills it in as it
//! learns its request, its user and its result. It is reported when it is dropped, so a write is recorded even if its client
//! has gone away. At all other times, a call pays one load of a flag.

mod audit;
mod subject;

use std::net::SocketAddr;
use std::sync::Arc;

use http::{Extensions, Request};
use kontiki_api::rpc::ResponseHeader;
use kontiki_rpc_server::Arrival;
use kontiki_rpc_server::observe::{Observers, Origin};
use kontiki_store::tenants::Record;
use kontiki_sync::Mutex;
use tonic::Code;

use crate::methods::{METHODS, Method};

pub(crate) use subject::{Describe, Effects, Subject};

/// Marks a new request for observation, if anything is interested.
pub(crate) fn notice<B>(observers: &Observers, arrival: &Arrival, request: &mut Request<B>) {
    // Most reads end here, so the audit log costs them nothing.
    let is_audited = observers.audit.is_some() && request.uri().path() != METHODS[Method::Range as usize].path;
    if is_audited || observers.busiest.is_active() {
        let client = Client { address: arrival.address, certificate: arrival.certificate_name.clone() };
        request.extensions_mut().insert(client);
    }
}

/// Where a request comes from.
#[derive(Clone, Debug)]
struct Client {
    address: Option<SocketAddr>,
    /// The common name.
    certificate: Option<Arc<str>>,
}

/// What a client asks for.
#[derive(Debug)]
pub(crate) enum Operation {
    Call(Method),
    /// The verb and the path of a request that changes a tenant.
    Administration(String),
}

impl Operation {
    /// What an HTTP request asks for, if it is a call or changes a tenant.
    pub(crate) fn of_request(verb: &http::Method, path: &str) -> Option<Operation> {
        if let Some(info) = Method::at_path(path).or_else(|| Method::at_gateway(&path.replacen("/v3beta/", "/v3/", 1)))
        {
            return Some(Operation::Call(info.method));
        }
        let is_change = path.starts_with("/tenants") && verb != http::Method::GET;
        is_change.then(|| Operation::Administration(format!("{verb} {path}")))
    }

    fn name(&self) -> &str {
        match self {
            Operation::Call(method) => METHODS[*method as usize].names().1,
            Operation::Administration(request) => request,
        }
    }
}

/// What is known about a call so far.
#[derive(Debug, Default)]
struct Progress {
    user: Option<Arc<str>>,
    subject: Subject,
    /// `None` if the call was dropped before it had a result.
    code: Option<Code>,
    revision: Option<i64>,
    /// Of the request and the response.
    bytes: usize,
}

/// One call.
#[derive(Debug)]
pub(crate) struct Observation {
    observers: Arc<Observers>,
    client: Client,
    /// `None` for the default tenant.
    tenant: Option<Arc<Record>>,
    operation: Operation,
    progress: Mutex<Progress>,
}

impl Observation {
    /// `None` if nothing is interested in this call.
    pub(crate) fn begin(
        observers: &Arc<Observers>,
        tenant: Option<&Arc<Record>>,
        request: &Extensions,
        operation: Operation,
    ) -> Option<Arc<Observation>> {
        let client = request.get::<Client>()?;
        // These streams stay open for as long as their clients like, so they belong to no sample.
        let is_endless = matches!(
            operation,
            Operation::Call(Method::Watch | Method::LeaseKeepAlive | Method::Observe | Method::HealthWatch)
        );
        let is_audited = observers.audit.is_some() && audit::covers(&operation);
        (is_audited || observers.busiest.is_active() && !is_endless).then(|| {
            Arc::new(Observation {
                observers: Arc::clone(observers),
                client: client.clone(),
                tenant: tenant.cloned(),
                operation,
                progress: Mutex::default(),
            })
        })
    }

    pub(crate) fn set_subject(&self, subject: Subject) {
        self.progress.lock().subject = subject;
    }

    pub(crate) fn add_argument(&self, name: &'static str, text: String) {
        match &mut self.progress.lock().subject {
            Subject::Arguments(arguments) => arguments.push((name, text)),
            subject => *subject = Subject::Arguments(vec![(name, text)]),
        }
    }

    pub(crate) fn set_user(&self, user: &Arc<str>) {
        self.progress.lock().user = Some(Arc::clone(user)).filter(|user| !user.is_empty());
    }

    pub(crate) fn add_bytes(&self, bytes: usize) {
        self.progress.lock().bytes += bytes;
    }

    /// The request has been carried out, whether or not its response reaches the client.
    pub(crate) fn succeed(&self, header: Option<ResponseHeader>) {
        let mut progress = self.progress.lock();
        progress.code = Some(Code::Ok);
        progress.revision = header.map(|header| header.revision);
    }

    /// Reduces the subject to what the request has really done.
    pub(crate) fn narrow(&self, response: &dyn Effects) {
        response.narrow(&mut self.progress.lock().subject);
    }

    pub(crate) fn finish(&self, code: Code) {
        self.progress.lock().code.get_or_insert(code);
    }

    fn origin<'a>(&'a self, progress: &'a Progress) -> Origin<'a> {
        Origin {
            tenant: self.tenant.as_ref().map(|record| record.name.as_str()),
            user: progress.user.as_ref(),
            certificate: self.client.certificate.as_ref(),
            address: self.client.address,
        }
    }
}

impl Drop for Observation {
    fn drop(&mut self) {
        let progress = std::mem::take(&mut *self.progress.lock());
        let key = progress.subject.first_key().map(|key| &key[..]);
        self.observers.busiest.count(|busiest| busiest.count(self.origin(&progress), key, progress.bytes));
        if let Some(log) = self.observers.audit.as_ref().filter(|_| audit::covers(&self.operation)) {
            audit::record(log, self, &progress);
        }
    }
}

//! Decides whether a call is allowed. This is the only place that does; it sees the decoded request before the service
//! runs.
//!
//! `rules` has a line for every method; a method without one would not compile. If the rule depends on keys, the
//! request tells which ones (`asks`). [`Store::recognize`] identifies the caller, and kv knows the permissions. Every
//! member checks the permissions of a proposal again when it applies it. A response to a read is sent only if users and
//! roles have not changed meanwhile. While authentication is off, all of this costs one load of a flag.
//!
//! gRPC and the JSON gateway both use this wing. A service receives shared state with the caller's name in it, so its
//! proposals are made in that name.
//!
//! [`Store::recognize`]: kontiki_store::Store::recognize

mod asks;
mod audit;
mod callers;
mod rules;
mod standing;
/// Decides about a request to `/tenants`. Those who may change the members may change the tenants.
pub(crate) async fn administrator(server: &Server, verb: &http::Method, path: &str) -> Result<(), Status> {
    // This member may not know yet that authentication is on.
    server.store.read_barrier().await.map_err(errors::store)?;
    if !server.store.auth_enabled() {
        return Ok(());
    }
    let subject = server.store.recognize(&server.caller).await.map_err(errors::operation)?;
    server.observe(|call| call.set_user(&subject.user));
    let permitted = server.store.permit(&subject, &[Need::Root]).await.map_err(|failure| server.read_failed(failure));
    match &permitted {
        Ok(()) if verb == http::Method::GET => {}
        Ok(()) => tracing::info!(user = &*subject.user, %verb, path, "authorized a tenant administration request"),
        Err(status) => {
            tracing::warn!(user = &*subject.user, %verb, path, reason = status.message(), "denied a tenant \
                                                                                           administration request")
        }
    }
    permitted.map_err(|status| {
        if !server.settings.requires_channel_binding || errors::cause(&status) != Some(OperationError::UserEmpty) {
            return status;
        }
        let advice = "this member runs with --require-channel-binding, so a certificate alone does not authenticate a \
                      user. Send a token, or use `kontiki tenant`";
        Status::new(status.code(), format!("{}: {advice}", status.message()))
    })
}

#[cfg(test)]
mod tests;

use std::sync::Arc;

use kontiki_kv::{Failure, Need, OperationError, Proposer, Subject};
use tonic::{Code, Status};

use crate::errors;
use crate::methods::Method;
use crate::shared::Server;

pub(crate) use asks::{NeedsPermission, NoRequest};
pub(crate) use callers::{caller, is_certified, is_first_hand, tenant_api_caller, web_caller};
use rules::{Rule, rule};
pub(crate) use standing::Permit;

/// How a call was allowed.
#[derive(Debug)]
pub(crate) enum Pass {
    /// Authentication is off, or everybody may call the method.
    Open,
    /// As a user, with its own copy of the shared state.
    As(Box<Admitted>),
}

/// A user whose call was allowed.
pub(crate) struct Admitted {
    server: Arc<Server>,
    subject: Subject,
}

impl std::fmt::Debug for Admitted {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Admitted").field(&self.subject).finish()
    }
}

impl Pass {
    /// The shared state for the service, with the caller's name in it.
    pub(crate) fn server<'a>(&'a self, shared: &'a Arc<Server>) -> &'a Arc<Server> {
        match self {
            Pass::Open => shared,
            Pass::As(admitted) => &admitted.server,
        }
    }

    /// Checks that a read may still be answered. This member may learn of an earlier change only while it reads, such as
    /// a cutover to a standby. After these errors, clients retry.
    pub(crate) fn confirm(&self, server: &Server) -> Result<(), Status> {
        server.store.check_readable().map_err(errors::store)?;
        self.confirm_permissions(server)
    }

    /// Checks that users and roles are the same as when the call was allowed.
    pub(crate) fn confirm_permissions(&self, server: &Server) -> Result<(), Status> {
        let holds = match self {
            Pass::Open => !server.store.auth_enabled(),
            Pass::As(admitted) => admitted.subject.revision >= server.store.reader().auth_status().1,
        };
        if holds { Ok(()) } else { Err(errors::operation(OperationError::AuthOldRevision)) }
    }

    /// The error for the caller. If the call was allowed without a user only because this member did not know yet that
    /// authentication had been switched on, the client gets an error after which it retries and identifies itself.
    pub(crate) fn refusal(&self, server: &Server, status: Status) -> Status {
        let late = matches!(self, Pass::Open)
            && server.store.auth_enabled()
            && errors::cause(&status) == Some(OperationError::UserEmpty);
        if late { errors::operation(OperationError::AuthOldRevision) } else { status }
    }
}

/// Decides about a call. Returns the user for whom it continues.
pub(crate) async fn admit(
    server: &Server,
    method: Method,
    request: &(dyn NeedsPermission + Sync),
) -> Result<Pass, Status> {
    server.observe(|call| call.set_subject(request.subject()));
    if !server.store.auth_enabled() {
        return Ok(Pass::Open);
    }
    Box::pin(decide(server, method, request)).await
}

async fn decide(server: &Server, method: Method, request: &(dyn NeedsPermission + Sync)) -> Result<Pass, Status> {
    let needs = match rule(method) {
        Rule::Everybody => return Ok(Pass::Open),
        Rule::User => vec![Need::User],
        Rule::Root => vec![Need::Root],
        Rule::Request => request.needs(&server.settings)?,
    };
    let subject = server.store.recognize(&server.caller).await.map_err(|refusal| {
        audit::refused(method, "", &needs, &refusal.to_string());
        errors::operation(refusal)
    })?;
    server.observe(|call| call.set_user(&subject.user));
    if needs.is_empty() {
        audit::refused(method, &subject.user, &needs, "cannot determine the permissions that the request requires");
        return Err(errors::operation(OperationError::PermissionDenied));
    }
    if needs.iter().any(|need| matches!(need, Need::LeaseKeys(..) | Need::AllLeases)) {
        server.allow_blocking().await; // a lease can have any number of keys
    }
    if let Err(failure) = server.store.permit(&subject, &needs).await {
        // Authentication may have been switched off without this member knowing it yet. Then calls without a user are
        // allowed.
        let nobody = matches!(failure, Failure::Operation(OperationError::UserEmpty));
        if nobody && server.store.read_barrier().await.is_ok() && !server.store.auth_enabled() {
            return Ok(Pass::Open);
        }
        let status = server.read_failed(failure);
        audit::refused(method, &subject.user, &needs, status.message());
        return Err(status);
    }
    // A follower makes many calls per second.
    if rule(method) == Rule::Root && method != Method::Standby {
        audit::carried_out(method, &subject.user);
    }
    let store = server.store.acting_for(Proposer::User(subject.clone()));
    Ok(Pass::As(Box::new(Admitted { server: server.acting(store), subject })))
}

/// Decides about the start of a stream whose requests are not checked one by one.
pub(crate) async fn enter(server: &Server, method: Method) -> Result<(), Status> {
    match rule(method) {
        Rule::Everybody | Rule::Request => Ok(()),
        Rule::User | Rule::Root => admit(server, method, &NoRequest).await.map(|_| ()),
    }
}

/// Decides about a request that goes on reading for as long as its stream is open.
pub(crate) async fn admit_stream(
    server: &Server,
    method: Method,
    request: &(dyn NeedsPermission + Sync),
) -> Result<Permit, Status> {
    Ok(match admit(server, method, request).await? {
        Pass::Open => Permit::default(),
        Pass::As(admitted) => Permit::of(admitted.subject, request.needs(&server.settings)?),
    })
}

/// Decides about a new watch. The error is the text that etcd's clients expect, in the form of Go's gRPC library.
pub(crate) async fn watch<R: NeedsPermission + Sync>(server: &Server, creation: &R) -> Result<Permit, String> {
    admit_stream(server, Method::Watch, creation).await.map_err(|status| match errors::cause(&status) {
        Some(OperationError::InvalidAuthToken) => go_text(Code::Unauthenticated, status.message()),
        Some(OperationError::AuthOldRevision | OperationError::UserEmpty) => {
            go_text(Code::InvalidArgument, status.message())
        }
        Some(_) | None => go_text(Code::PermissionDenied, &OperationError::PermissionDenied.to_string()),
    })
}

fn go_text(code: Code, text: &str) -> String {
    format!("rpc error: code = {code:?} desc = {text}")
}

/// Logs a failed log-in.
pub(crate) fn log_in_refused(user: &str, status: &Status) {
    audit::refused(Method::Authenticate, user, &[], status.message());
}

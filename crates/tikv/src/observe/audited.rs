//! One record of the audit log, from the beginning of its request to the result.

use kontiki_rpc_server::observe::{AuditLog, Entry};
use kontiki_shards::{Error, ExtendedRequest, Request, Response, Span};
use kontiki_txn::Reply;
use tonic::Code;

use super::subject::Subject;
use crate::access::{Caller, Denied, Session};
use crate::method::Method;
use crate::shared::Server;

/// It is written when it is dropped, because a write may take effect although its client has gone away.
pub(crate) struct Audited<'s> {
    log: &'s AuditLog,
    server: &'s Server,
    caller: &'s Caller,
    subject: Subject,
    /// `None` for a request that has only gone to the wrong place. Its client repeats it.
    result: Option<Code>,
}

impl<'s> Audited<'s> {
    /// Boxed, so that the future of a call stays small.
    fn begin(server: &'s Server, caller: &'s Caller, subject: impl FnOnce() -> Option<Subject>) -> Option<Box<Self>> {
        let log = server.observers.audit.as_deref()?;
        Some(Box::new(Audited { log, server, caller, subject: subject()?, result: Some(Code::Unknown) }))
    }

    pub(crate) fn request(session: &'s Session<'_>, request: &Request) -> Option<Box<Self>> {
        Audited::begin(session, session.caller(), || Subject::of(session, request))
    }

    pub(crate) fn extended(session: &'s Session<'_>, request: &ExtendedRequest) -> Option<Box<Self>> {
        Audited::begin(session, session.caller(), || {
            let ExtendedRequest::ChangeKeyspace(id, change, _) = request else { return None };
            let name = session.store.keyspace_name(*id).unwrap_or_else(|| id.to_string());
            Some(Subject::administration("ChangeKeyspace", vec![("name", name), ("change", format!("{change:?}"))]))
        })
    }

    pub(crate) fn destruction(session: &'s Session<'_>, span: &Span) -> Option<Box<Self>> {
        Audited::begin(session, session.caller(), || Some(Subject::destruction(session, "UnsafeDestroyRange", span)))
    }

    /// For the methods that make their changes with the store's own client, and not through [`Session::call`].
    pub(crate) fn method(session: &'s Session<'_>, method: Method) -> Option<Box<Self>> {
        let is_change = matches!(
            method,
            Method::KvGC
                | Method::SplitRegions
                | Method::UpdateGCSafePoint
                | Method::UpdateServiceGCSafePoint
                | Method::AdvanceTxnSafePoint
                | Method::AdvanceGCSafePoint
                | Method::SetGCBarrier
                | Method::DeleteGCBarrier
        );
        let subject = || is_change.then(|| Subject::administration(method.names().1, Vec::new()));
        Audited::begin(session, session.caller(), subject)
    }

    pub(crate) fn administration(
        server: &'s Server,
        caller: &'s Caller,
        method: &str,
        arguments: Vec<(&'static str, String)>,
    ) -> Option<Box<Self>> {
        Audited::begin(server, caller, || Some(Subject::administration(method, arguments)))
    }

    pub(crate) fn finish(mut self: Box<Self>, code: Code) {
        self.result = Some(code);
    }

    pub(crate) fn finish_with<T>(mut self: Box<Self>, result: &Result<T, Error>) {
        self.result = Some(result.as_ref().map_or_else(code_of, |_| Code::Ok));
    }

    pub(crate) fn finish_request(mut self: Box<Self>, result: &Result<Result<Response, Error>, Denied>) {
        self.result = match result {
            Err(Denied(_)) => Some(Code::PermissionDenied),
            Ok(Err(
                Error::NotLeader { .. }
                | Error::EpochNotMatch { .. }
                | Error::RangeNotFound { .. }
                | Error::KeyNotInRange { .. }
                | Error::StoreNotMatch { .. },
            )) => None,
            Ok(Err(error)) => Some(code_of(error)),
            Ok(Ok(Response::Txn(Reply::Refused(_)) | Response::Swapped { done: false, .. })) => Some(Code::Aborted),
            Ok(Ok(_)) => Some(Code::Ok),
        };
        if let Ok(Ok(Response::Txn(Reply::Prewritten { committed: Some(commit), .. }))) = result {
            self.subject.arguments.push(("commit", commit.to_string()));
        }
    }
}

/// As in the etcd store, a change may still have been applied after `Unknown` and `Unavailable`.
fn code_of(error: &Error) -> Code {
    match error {
        Error::Invalid(_) | Error::TooLarge { .. } => Code::InvalidArgument,
        Error::Full { .. } | Error::Busy => Code::ResourceExhausted,
        Error::Unknown(_) | Error::Storage(_) => Code::Unknown,
        _ => Code::Unavailable,
    }
}

impl Drop for Audited<'_> {
    fn drop(&mut self) {
        let Some(result) = self.result else { return };
        self.log.record(&Entry {
            origin: self.caller.origin(self.server),
            method: &self.subject.method,
            changes: self.subject.changes.as_deref(),
            arguments: &self.subject.arguments,
            result,
            revision: None,
        });
    }
}

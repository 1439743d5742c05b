//! One record of the audit log, from the beginning of its request to the result.

use kontiki_rpc_server::observe::{AuditLog, Entry};
use kontiki_shards::backup::Outcome;
use kontiki_shards::{Error, ExtendedRequest, ExtendedResponse, Request, Response, Span};
use kontiki_txn::{Reply, Secondaries, Status as TxnStatus};
use tonic::{Code, Status};

use super::subject::Subject;
use crate::access::{Caller, Denied, Session};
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
        Audited::begin(session, session.caller(), || Subject::of_extended(session, request))
    }

    pub(crate) fn destruction(session: &'s Session<'_>, span: &Span) -> Option<Box<Self>> {
        Audited::begin(session, session.caller(), || Some(Subject::destruction(session, "UnsafeDestroyRange", span)))
    }

    /// Records `work` that makes its changes with the store's own rights, and not through [`Session::call`].
    pub(crate) async fn around<T>(
        session: &Session<'_>,
        method: &str,
        arguments: Vec<(&'static str, String)>,
        work: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Status> {
        let audited = Audited::administration(session, session.caller(), method, arguments);
        let result = work.await;
        if let Some(mut audited) = audited {
            audited.finish(result.as_ref().map_or_else(Status::code, |_| Code::Ok));
        }
        result
    }

    pub(crate) fn administration(
        server: &'s Server,
        caller: &'s Caller,
        method: &str,
        arguments: Vec<(&'static str, String)>,
    ) -> Option<Box<Self>> {
        Audited::begin(server, caller, || Some(Subject::administration(method, arguments)))
    }

    pub(crate) fn finish(&mut self, code: Code) {
        self.result = Some(code);
    }

    /// The store's errors have no kind for a missing permission.
    pub(crate) fn finish_with<T>(&mut self, is_permitted: bool, result: &Result<T, Error>) {
        self.finish(match result {
            Ok(_) => Code::Ok,
            Err(_) if !is_permitted => Code::PermissionDenied,
            Err(error) => code_of(error),
        });
    }

    pub(crate) fn finish_extended(&mut self, is_permitted: bool, result: &Result<ExtendedResponse, Error>) {
        let Ok(ExtendedResponse::Bytes(outcome)) = result else { return self.finish_with(is_permitted, result) };
        self.finish(match Outcome::decode(outcome) {
            Ok(Outcome::Made(_)) => Code::Ok,
            Ok(Outcome::Failed(_)) => Code::Aborted,
            // The client asks again until the backup has ended.
            _ => Code::Unknown,
        });
    }

    pub(crate) fn finish_request(&mut self, result: &Result<Result<Response, Error>, Denied>) {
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
            Ok(Ok(response)) if self.subject.is_inquiry => is_rollback(response).then_some(Code::Ok),
            Ok(Ok(Response::Txn(Reply::Refused(_)) | Response::Swapped { done: false, .. })) => Some(Code::Aborted),
            Ok(Ok(_)) => Some(Code::Ok),
        };
        if let Ok(Ok(Response::Txn(Reply::Prewritten { committed: Some(commit), .. }))) = result {
            self.subject.arguments.push(("commit", commit.to_string()));
        }
    }
}

fn is_rollback(response: &Response) -> bool {
    matches!(
        response,
        Response::Txn(
            Reply::Status(TxnStatus::Expired | TxnStatus::ExpiredPessimistic | TxnStatus::Missing)
                | Reply::Secondaries(Secondaries::RolledBack)
        )
    )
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

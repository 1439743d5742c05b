//! One record of the audit log, from the beginning of its request to the result.

use kontiki_rpc_server::observe::{AuditLog, Entry, Origin};
use kontiki_shards::backup::Outcome;
use kontiki_shards::{Error, ExtendedResponse, Response};
use kontiki_txn::{Reply, Secondaries, Status as TxnStatus};
use tonic::Code;

use super::subject::Subject;

/// It is written when it is dropped, because a write may take effect although its client has gone away.
pub(crate) struct Audited<'s> {
    log: &'s AuditLog,
    origin: Origin<'s>,
    subject: Subject,
    /// `None` for a request that has only gone to the wrong place. Its client repeats it.
    result: Option<Code>,
}

impl<'s> Audited<'s> {
    /// Boxed, so that the future of a call stays small.
    pub(crate) fn begin(log: &'s AuditLog, origin: Origin<'s>, subject: Subject) -> Box<Self> {
        Box::new(Audited { log, origin, subject, result: Some(Code::Unknown) })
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

    /// `None` stands for a request that was denied.
    pub(crate) fn finish_request(&mut self, result: Option<&Result<Response, Error>>) {
        self.result = match result {
            None => Some(Code::PermissionDenied),
            Some(Err(
                Error::NotLeader { .. }
                | Error::EpochNotMatch { .. }
                | Error::RangeNotFound { .. }
                | Error::KeyNotInRange { .. }
                | Error::StoreNotMatch { .. },
            )) => None,
            Some(Err(error)) => Some(code_of(error)),
            Some(Ok(response)) if self.subject.is_inquiry => is_rollback(response).then_some(Code::Ok),
            Some(Ok(Response::Txn(Reply::Refused(_)) | Response::Swapped { done: false, .. })) => Some(Code::Aborted),
            Some(Ok(_)) => Some(Code::Ok),
        };
        if let Some(Ok(Response::Txn(Reply::Prewritten { committed: Some(commit), .. }))) = result {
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
            origin: self.origin,
            method: &self.subject.method,
            changes: self.subject.changes.as_deref(),
            arguments: &self.subject.arguments,
            result,
            revision: None,
        });
    }
}

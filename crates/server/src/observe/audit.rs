//! Turns a finished call into an entry of the audit log.

use kontiki_rpc_server::observe::{AuditLog, Entry};
use tonic::Code;

use super::subject::Subject;
use super::{Observation, Operation, Progress};
use crate::methods::Method;

/// Whether such a call can change anything, logs a user in, or copies all data.
pub(super) fn covers(operation: &Operation) -> bool {
    let Operation::Call(method) = operation else { return true };
    // A new method is audited unless it is listed here.
    !matches!(
        method,
        Method::Range
            | Method::RangeStream
            | Method::Watch
            | Method::LeaseKeepAlive
            | Method::LeaseTimeToLive
            | Method::LeaseLeases
            | Method::Leader
            | Method::Observe
            | Method::MemberList
            | Method::Status
            | Method::Hash
            | Method::HashKv
            | Method::AuthStatus
            | Method::UserGet
            | Method::UserList
            | Method::RoleGet
            | Method::RoleList
            | Method::HealthCheck
            | Method::HealthWatch
    )
}

pub(super) fn record(log: &AuditLog, call: &Observation, progress: &Progress) {
    let mut possible = Vec::new();
    let (changes, arguments) = match &progress.subject {
        Subject::Read(_) => return,
        Subject::Nothing => (None, &[][..]),
        Subject::Changes(changes) => (Some(&changes[..]), &[][..]),
        Subject::Branches { txn, .. } => {
            txn.collect(None, &mut possible);
            (Some(&possible[..]), &[][..])
        }
        Subject::Arguments(pairs) => (None, &pairs[..]),
    };
    // The responses to other requests have a revision too, which they have not created.
    let has_revision = changes.is_some() || matches!(call.operation, Operation::Call(Method::LeaseRevoke));
    log.record(&Entry {
        origin: call.origin(progress),
        method: call.operation.name(),
        changes,
        arguments,
        result: progress.code.unwrap_or(Code::Unknown),
        revision: progress.revision.filter(|_| has_revision),
    });
}

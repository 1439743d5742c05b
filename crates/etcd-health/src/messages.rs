//! Turns the fixed messages of servers into types. In etcd's protocol many errors differ only in their text, which clients
//! are meant to compare. No other code of the commands looks at these texts.

use tonic::Status;

pub use kontiki_health::notice::entry::SPLIT_BRAIN as HISTORY_CONFLICT;

/// An error of a call that a command treats in a special way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    AuthNotEnabled,
    /// Authentication is enabled, and the call names no user.
    UserEmpty,
    WrongPassword,
    InvalidToken,
    /// The token is older than the last change of users and roles.
    OldToken,
    PermissionDenied,
    /// The user root does not have the role root.
    NoRootRole,
    UserExists,
    RoleExists,
    LeaseExists,
    LeaseNotFound,
    UserNotFound,
    RoleNotFound,
    /// The role or the permission to revoke has not been granted.
    NotGranted,
    Compacted,
    /// The member is overloaded, and has not carried out the request.
    TooManyRequests,
    /// A change of the members would endanger the quorum.
    UnhealthyCluster,
    /// The storage quota is exceeded, or a disk is full.
    NoSpace,
    /// The server gave up on a request, which may still take effect.
    TimedOut,
    /// The member is a learner, and has not carried out the request.
    Learner,
    /// The server uses HTTP/2 but has no gRPC services.
    NotGrpc,
}

impl Refusal {
    /// None for all other errors.
    pub fn of(status: &Status) -> Option<Refusal> {
        Some(match status.message() {
            "etcdserver: authentication is not enabled" => Refusal::AuthNotEnabled,
            "etcdserver: user name is empty" => Refusal::UserEmpty,
            "etcdserver: authentication failed, invalid user ID or password" => Refusal::WrongPassword,
            "etcdserver: invalid auth token" => Refusal::InvalidToken,
            "etcdserver: revision of auth store is old" => Refusal::OldToken,
            "etcdserver: permission denied" => Refusal::PermissionDenied,
            "etcdserver: root user does not have root role" => Refusal::NoRootRole,
            "etcdserver: user name already exists" => Refusal::UserExists,
            "etcdserver: role name already exists" => Refusal::RoleExists,
            "etcdserver: lease already exists" => Refusal::LeaseExists,
            "etcdserver: requested lease not found" => Refusal::LeaseNotFound,
            "etcdserver: user name not found" => Refusal::UserNotFound,
            "etcdserver: role name not found" => Refusal::RoleNotFound,
            "etcdserver: role is not granted to the user" | "etcdserver: permission is not granted to the role" => {
                Refusal::NotGranted
            }
            "etcdserver: mvcc: required revision has been compacted" => Refusal::Compacted,
            "etcdserver: too many requests" => Refusal::TooManyRequests,
            "etcdserver: unhealthy cluster" => Refusal::UnhealthyCluster,
            "etcdserver: mvcc: database space exceeded" => Refusal::NoSpace,
            "etcdserver: rpc not supported for learner" => Refusal::Learner,
            text if text.starts_with("etcdserver: request timed out") => Refusal::TimedOut,
            // This one comes from tonic, which has no type for it.
            text if text.starts_with("grpc-status header missing") => Refusal::NotGrpc,
            _ => return None,
        })
    }
}

/// Why a member knows no leader, according to the reason in its response to `/health`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoLeader<'a> {
    /// It reaches too few members.
    Alone,
    /// The others have another history. The text says how to go on.
    OtherHistory(&'a str),
}

impl NoLeader<'_> {
    /// None if the reason is about something else.
    pub fn read(reason: &str) -> Option<NoLeader<'_>> {
        let detail = reason.strip_prefix("RAFT NO LEADER")?.trim_start_matches(": ");
        Some(if detail.starts_with(HISTORY_CONFLICT) { NoLeader::OtherHistory(detail) } else { NoLeader::Alone })
    }
}

//! Turns the fixed messages of servers into types. In etcd's protocol many errors differ only in their text, which clients
//! are meant to compare. No other code of the commands looks at these texts.

use tonic::Status;

/// Begins what a member says about members of another history.
pub const HISTORY_CONFLICT: &str = "HISTORY CONFLICT";

/// Begins what a member says about a peer that does not accept its certificate, or the reverse.
pub const PEER_TLS: &str = "kontiki: TLS refuses new connections";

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

/// The error of a member whose write to a log is stalled.
pub const DISK_HANGS: &str = "kontiki: the disk with this member's log does not respond";
/// The error of a member that has run out of disk space.
pub const DISK_FULL: &str = "kontiki: a disk of this member is full";

/// Begins the errors about tenants.
pub const TENANTS: &str = "kontiki: tenants: ";
/// Follows [`TENANTS`] if the member serves only the default tenant.
pub const NO_DIRECTORY: &str = "cannot read the tenant directory";

/// One of the errors in the status of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberError<'a> {
    NoLeader,
    Alarm,
    /// Members have different histories. The text says how to go on.
    HistoryConflict(&'a str),
    DiskHangs(&'a str),
    DiskFull(&'a str),
    PeerTls(&'a str),
    /// The member cannot serve some tenants. The text has no prefix.
    Tenants(&'a str),
    Other(&'a str),
}

impl MemberError<'_> {
    pub fn read(text: &str) -> MemberError<'_> {
        // An alarm is a message in the text form of protobuf, which omits an ID of zero and varies its spaces.
        let first_but_id = text.split_whitespace().find(|field| !field.starts_with("memberID:"));
        match text {
            "etcdserver: no leader" => MemberError::NoLeader,
            DISK_HANGS => MemberError::DiskHangs(text),
            DISK_FULL => MemberError::DiskFull(text),
            _ if text.starts_with(PEER_TLS) => MemberError::PeerTls(text),
            _ if text.starts_with(TENANTS) => MemberError::Tenants(&text[TENANTS.len()..]),
            _ if text.starts_with(HISTORY_CONFLICT) => MemberError::HistoryConflict(text),
            _ if first_but_id.is_some_and(|field| field.starts_with("alarm:")) => MemberError::Alarm,
            _ => MemberError::Other(text),
        }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_of_members_are_told_apart_by_their_form_and_not_by_a_word() {
        let cases = [
            ("etcdserver: no leader", MemberError::NoLeader),
            ("memberID:7 alarm:NOSPACE ", MemberError::Alarm),
            ("memberID:7  alarm:CORRUPT", MemberError::Alarm),
            ("alarm:NOSPACE ", MemberError::Alarm),
            ("HISTORY CONFLICT: it has no leader", MemberError::HistoryConflict("HISTORY CONFLICT: it has no leader")),
            ("cannot read the alarm: disk", MemberError::Other("cannot read the alarm: disk")),
        ];
        for (text, expected) in cases {
            assert_eq!(MemberError::read(text), expected);
        }
    }
}

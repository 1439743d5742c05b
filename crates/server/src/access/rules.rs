//! Who may call which method. Every method has a line here; there is no default, so a new one does not compile without
//! it.

use crate::methods::Method;

/// Who may call a method.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rule {
    /// Everybody.
    Everybody,
    /// Every user.
    User,
    /// Users with the role root.
    Root,
    /// Users with the permissions that the request needs.
    Request,
}

/// The rule for a method.
pub(super) fn rule(method: Method) -> Rule {
    match method {
        Method::Range | Method::RangeStream | Method::Put | Method::Txn | Method::DeleteRange | Method::Watch => {
            Rule::Request
        }
        Method::LeaseGrant => Rule::User,
        Method::LeaseRevoke | Method::LeaseKeepAlive | Method::LeaseTimeToLive | Method::LeaseLeases => Rule::Request,
        Method::Lock
        | Method::Unlock
        | Method::Campaign
        | Method::Proclaim
        | Method::Leader
        | Method::Observe
        | Method::Resign => Rule::Request,
        Method::Status | Method::MemberList => Rule::User,
        Method::Alarm => Rule::Request,
        Method::Compact
        | Method::MemberAdd
        | Method::MemberRemove
        | Method::MemberUpdate
        | Method::MemberPromote
        | Method::Defragment
        | Method::Hash
        | Method::HashKv
        | Method::Snapshot
        | Method::MoveLeader
        | Method::Standby
        | Method::Downgrade => Rule::Root,
        Method::AuthStatus | Method::Authenticate => Rule::Everybody,
        Method::UserGet | Method::RoleGet => Rule::Request,
        Method::AuthEnable
        | Method::AuthDisable
        | Method::UserAdd
        | Method::UserList
        | Method::UserDelete
        | Method::UserChangePassword
        | Method::UserGrantRole
        | Method::UserRevokeRole
        | Method::RoleAdd
        | Method::RoleList
        | Method::RoleDelete
        | Method::RoleGrantPermission
        | Method::RoleRevokePermission => Rule::Root,
        Method::HealthCheck | Method::HealthWatch => Rule::Everybody,
    }
}

//! Which permissions a request needs. Requests are read in the same way as in the services, so malformed ones get the
//! same error here.

use bytes::Bytes;
use kontiki_api::election::{CampaignRequest, LeaderKey, LeaderRequest, ProclaimRequest, ResignRequest};
use kontiki_api::lock::{LockRequest, UnlockRequest};
use kontiki_api::rpc;
use kontiki_kv::{self as kv, Access, KeyRange, Need, OperationError, check};
use tonic::Status;

use crate::observe::{Describe, Subject};
use crate::shared::Settings;
use crate::{convert, errors, queue_keys};

/// A request that knows which permissions it needs.
pub(crate) trait NeedsPermission: Describe {
    /// The needed permissions. An empty list means that the rule of the method does not depend on the request. If the
    /// rule does depend on it, an empty list refuses the call.
    fn needs(&self, settings: &Settings) -> Result<Vec<Need>, Status>;

    /// True if the request only reads, without a log entry. Then only this wing checks its permissions.
    fn only_reads(&self) -> bool {
        false
    }
}

/// For methods whose rule does not depend on the request.
pub(crate) struct NoRequest;

impl Describe for NoRequest {
    fn subject(&self) -> Subject {
        Subject::Nothing
    }
}

impl NeedsPermission for NoRequest {
    fn needs(&self, _: &Settings) -> Result<Vec<Need>, Status> {
        Ok(Vec::new())
    }
}

/// Requests of methods whose rule does not depend on them.
macro_rules! needs_depend_on_rule {
    ($($request:ty),* $(,)?) => {
        $(impl NeedsPermission for $request {
            fn needs(&self, _: &Settings) -> Result<Vec<Need>, Status> {
                Ok(Vec::new())
            }
        })*
    };
}

needs_depend_on_rule!(
    rpc::CompactionRequest,
    rpc::LeaseGrantRequest,
    rpc::MemberListRequest,
    rpc::HashKvRequest,
    rpc::MoveLeaderRequest,
    rpc::DowngradeRequest,
    rpc::MemberAddRequest,
    rpc::MemberRemoveRequest,
    rpc::MemberUpdateRequest,
    rpc::MemberPromoteRequest,
    rpc::AuthenticateRequest,
    rpc::AuthUserAddRequest,
    rpc::AuthUserDeleteRequest,
    rpc::AuthUserChangePasswordRequest,
    rpc::AuthUserGrantRoleRequest,
    rpc::AuthUserRevokeRoleRequest,
    rpc::AuthRoleAddRequest,
    rpc::AuthRoleDeleteRequest,
    rpc::AuthRoleGrantPermissionRequest,
    rpc::AuthRoleRevokePermissionRequest,
);

fn refused(refusal: OperationError) -> Status {
    errors::operation(refusal)
}

impl NeedsPermission for rpc::RangeRequest {
    fn needs(&self, _: &Settings) -> Result<Vec<Need>, Status> {
        let request = convert::range_request(self.clone()).map_err(refused)?;
        Ok(vec![Need::of_read(&request.range)])
    }

    fn only_reads(&self) -> bool {
        true
    }
}

impl NeedsPermission for rpc::PutRequest {
    fn needs(&self, _: &Settings) -> Result<Vec<Need>, Status> {
        let request = convert::put_request(self.clone());
        kv::check_put(&request).map_err(refused)?;
        Ok(Need::of_put(&request).collect())
    }
}

impl NeedsPermission for rpc::DeleteRangeRequest {
    fn needs(&self, _: &Settings) -> Result<Vec<Need>, Status> {
        let request = convert::delete_range_request(self.clone());
        kv::check_delete_range(&request).map_err(refused)?;
        Ok(Need::of_delete(&request).collect())
    }
}

impl NeedsPermission for rpc::TxnRequest {
    fn needs(&self, settings: &Settings) -> Result<Vec<Need>, Status> {
        let request = convert::txn_request(self.clone(), settings.txn_ops_max).map_err(refused)?;
        check(&request, settings.txn_ops_max).map_err(refused)?;
        Ok(Need::of_txn(&request))
    }

    fn only_reads(&self) -> bool {
        use rpc::request_op::Request;
        let ranges = |op: &rpc::RequestOp| matches!(op.request, Some(Request::RequestRange(_)));
        self.success.iter().chain(&self.failure).all(ranges)
    }
}

impl NeedsPermission for rpc::WatchCreateRequest {
    /// The permission for the watched range. An empty key means the first possible one.
    fn needs(&self, _: &Settings) -> Result<Vec<Need>, Status> {
        let key = if self.key.is_empty() { Bytes::from_static(&[0]) } else { self.key.clone() };
        Ok(vec![Need::of_read(&KeyRange { key, range_end: self.range_end.clone() })])
    }
}

impl NeedsPermission for rpc::LeaseRevokeRequest {
    fn needs(&self, _: &Settings) -> Result<Vec<Need>, Status> {
        Ok(vec![Need::LeaseKeys(Access::Write, self.id)])
    }
}

impl NeedsPermission for rpc::LeaseKeepAliveRequest {
    fn needs(&self, _: &Settings) -> Result<Vec<Need>, Status> {
        Ok(vec![Need::LeaseKeys(Access::Write, self.id)])
    }
}

impl NeedsPermission for rpc::LeaseTimeToLiveRequest {
    fn needs(&self, _: &Settings) -> Result<Vec<Need>, Status> {
        Ok(vec![if self.keys { Need::LeaseKeys(Access::Read, self.id) } else { Need::User }])
    }

    fn only_reads(&self) -> bool {
        true
    }
}

impl NeedsPermission for rpc::LeaseLeasesRequest {
    fn needs(&self, _: &Settings) -> Result<Vec<Need>, Status> {
        Ok(vec![Need::AllLeases])
    }

    fn only_reads(&self) -> bool {
        true
    }
}

impl NeedsPermission for rpc::AlarmRequest {
    fn needs(&self, _: &Settings) -> Result<Vec<Need>, Status> {
        let looks = self.action == rpc::alarm_request::AlarmAction::Get as i32;
        Ok(vec![if looks { Need::User } else { Need::Root }])
    }
}

impl NeedsPermission for rpc::AuthUserGetRequest {
    fn needs(&self, _: &Settings) -> Result<Vec<Need>, Status> {
        Ok(vec![Need::OwnUser(self.name.clone())])
    }
}

impl NeedsPermission for rpc::AuthRoleGetRequest {
    fn needs(&self, _: &Settings) -> Result<Vec<Need>, Status> {
        Ok(vec![Need::OwnRole(self.role.clone())])
    }
}

/// Joining a queue: reading it, and writing a key in it that belongs to the lease. Without a lease, the key is named
/// after one that does not exist yet, and the permission is checked when the key is proposed.
fn place(name: &Bytes, lease: i64) -> Vec<Need> {
    let prefix = queue_keys::prefix(name);
    let mut needs = vec![Need::of_read(&queue_keys::all(&prefix))];
    if lease != 0 {
        let key = queue_keys::key(&prefix, lease);
        needs.push(Need::Keys(Access::Write, KeyRange { key, range_end: Bytes::new() }));
        needs.push(Need::LeaseKeys(Access::Write, lease));
    }
    needs
}

fn one(access: Access, key: &Bytes) -> Need {
    Need::Keys(access, KeyRange { key: key.clone(), range_end: Bytes::new() })
}

/// Changing what a leader wrote, if it is still the leader.
fn leader_key(leader: Option<&LeaderKey>) -> Vec<Need> {
    let Some(leader) = leader else { return vec![Need::User] }; // refused by the service
    vec![one(Access::Read, &leader.key), one(Access::Write, &leader.key)]
}

impl NeedsPermission for LockRequest {
    fn needs(&self, _: &Settings) -> Result<Vec<Need>, Status> {
        Ok(place(&self.name, self.lease))
    }
}

impl NeedsPermission for UnlockRequest {
    fn needs(&self, _: &Settings) -> Result<Vec<Need>, Status> {
        if self.key.is_empty() {
            return Err(refused(OperationError::EmptyKey));
        }
        Ok(vec![one(Access::Write, &self.key)])
    }
}

impl NeedsPermission for CampaignRequest {
    fn needs(&self, _: &Settings) -> Result<Vec<Need>, Status> {
        Ok(place(&self.name, self.lease))
    }
}

impl NeedsPermission for ProclaimRequest {
    fn needs(&self, _: &Settings) -> Result<Vec<Need>, Status> {
        let mut needs = leader_key(self.leader.as_ref());
        let lease = self.leader.as_ref().map_or(0, |leader| leader.lease);
        needs.extend((lease != 0).then_some(Need::LeaseKeys(Access::Write, lease)));
        Ok(needs)
    }
}

impl NeedsPermission for ResignRequest {
    fn needs(&self, _: &Settings) -> Result<Vec<Need>, Status> {
        Ok(leader_key(self.leader.as_ref()))
    }
}

impl NeedsPermission for LeaderRequest {
    fn needs(&self, _: &Settings) -> Result<Vec<Need>, Status> {
        Ok(vec![Need::of_read(&queue_keys::all(&queue_keys::prefix(&self.name)))])
    }

    fn only_reads(&self) -> bool {
        true
    }
}

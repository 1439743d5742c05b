//! What a request is about. A [`Subject`] has no field for a value or a password, so no record can contain one.

use bytes::Bytes;
use kontiki_api::election::{CampaignRequest, LeaderRequest, ProclaimRequest, ResignRequest};
use kontiki_api::lock::{LockRequest, UnlockRequest};
use kontiki_api::rpc::{self, RequestOp, request_op::Request, response_op::Response};
use kontiki_rpc_server::observe::{Change, Kind};

#[derive(Debug, Default)]
pub(crate) enum Subject {
    /// The method says it all, or the request could not be decoded.
    #[default]
    Nothing,
    /// The request changes nothing. This is the first key that it reads, if any.
    Read(Option<Bytes>),
    /// At least one change of keys.
    Changes(Vec<Change>),
    /// A transaction without a result, which may have taken any branch.
    Branches { first_key: Option<Bytes>, txn: Branches },
    /// The names and IDs in an administrative request.
    Arguments(Vec<(&'static str, String)>),
}

#[derive(Debug)]
pub(crate) struct Branches {
    success: Vec<Step>,
    failure: Vec<Step>,
}

#[derive(Debug)]
enum Step {
    Read,
    Change(Change),
    Txn(Branches),
}

fn change_by_put(put: &rpc::PutRequest) -> Change {
    Change { keyspace: None, key: put.key.clone(), kind: Kind::Put { lease: put.lease } }
}

fn change_by_delete(key: &Bytes, range_end: &Bytes) -> Change {
    Change { keyspace: None, key: key.clone(), kind: Kind::Delete { range_end: range_end.clone(), deleted: None } }
}

fn set_deleted(change: &mut Change, response: &rpc::DeleteRangeResponse) {
    if let Kind::Delete { deleted, .. } = &mut change.kind {
        *deleted = Some(response.deleted);
    }
}

impl Branches {
    fn of(txn: &rpc::TxnRequest) -> Branches {
        let step = |operation: &RequestOp| match &operation.request {
            Some(Request::RequestPut(put)) => Step::Change(change_by_put(put)),
            Some(Request::RequestDeleteRange(delete)) => Step::Change(change_by_delete(&delete.key, &delete.range_end)),
            Some(Request::RequestTxn(inner)) => Step::Txn(Branches::of(inner)),
            Some(Request::RequestRange(_)) | None => Step::Read,
        };
        Branches { success: txn.success.iter().map(step).collect(), failure: txn.failure.iter().map(step).collect() }
    }

    /// Adds the changes of the branches that the response has taken, or of all branches if there is no response.
    pub(super) fn collect(&self, response: Option<&rpc::TxnResponse>, changes: &mut Vec<Change>) {
        for (steps, condition) in [(&self.success, true), (&self.failure, false)] {
            if response.is_some_and(|response| response.succeeded != condition) {
                continue;
            }
            for (position, step) in steps.iter().enumerate() {
                let result = response.and_then(|response| response.responses.get(position)?.response.as_ref());
                match (step, result) {
                    (Step::Read, _) => {}
                    (Step::Change(change), result) => {
                        let mut change = change.clone();
                        if let Some(Response::ResponseDeleteRange(result)) = result {
                            set_deleted(&mut change, result);
                        }
                        changes.push(change);
                    }
                    (Step::Txn(inner), Some(Response::ResponseTxn(result))) => inner.collect(Some(result), changes),
                    (Step::Txn(inner), _) => inner.collect(None, changes),
                }
            }
        }
    }
}

impl Subject {
    /// The key under which the call counts in a ranking.
    pub(super) fn first_key(&self) -> Option<&Bytes> {
        match self {
            Subject::Read(key) | Subject::Branches { first_key: key, .. } => key.as_ref(),
            Subject::Changes(changes) => changes.first().map(|change| &change.key),
            Subject::Nothing | Subject::Arguments(_) => None,
        }
    }
}

/// A response that tells which changes its request has made.
pub(crate) trait Effects {
    fn narrow(&self, _subject: &mut Subject) {}
}

impl Effects for rpc::LeaseLeasesResponse {}

impl Effects for rpc::DeleteRangeResponse {
    fn narrow(&self, subject: &mut Subject) {
        if let Subject::Changes(changes) = subject {
            changes.iter_mut().for_each(|change| set_deleted(change, self));
        }
    }
}

impl Effects for rpc::TxnResponse {
    fn narrow(&self, subject: &mut Subject) {
        let Subject::Branches { first_key, txn } = subject else { return };
        let mut changes = Vec::new();
        txn.collect(Some(self), &mut changes);
        *subject = if changes.is_empty() { Subject::Read(first_key.take()) } else { Subject::Changes(changes) };
    }
}

/// Every request has this, so a new kind does not compile until it says what to record.
pub(crate) trait Describe {
    fn subject(&self) -> Subject;
}

macro_rules! describe {
    ($($request:ty: $subject:expr;)*) => {
        $(impl Describe for $request {
            fn subject(&self) -> Subject {
                let subject: fn(&Self) -> Subject = $subject;
                subject(self)
            }
        })*
    };
}

fn change(key: &Bytes, kind: Kind) -> Subject {
    Subject::Changes(vec![Change { keyspace: None, key: key.clone(), kind }])
}

fn deletion(key: &Bytes, range_end: &Bytes) -> Subject {
    Subject::Changes(vec![change_by_delete(key, range_end)])
}

fn arguments<const N: usize>(pairs: [(&'static str, &str); N]) -> Subject {
    Subject::Arguments(pairs.map(|(name, text)| (name, text.to_owned())).to_vec())
}

/// As `kontiki ctl` shows IDs.
fn hex(id: u64) -> String {
    format!("{id:016x}")
}

fn escaped(key: &Bytes) -> String {
    key.escape_ascii().to_string()
}

fn first_key(txn: &rpc::TxnRequest) -> Option<Bytes> {
    let of_operation = |operation: &RequestOp| match operation.request.as_ref()? {
        Request::RequestRange(range) => Some(range.key.clone()),
        Request::RequestPut(put) => Some(put.key.clone()),
        Request::RequestDeleteRange(delete) => Some(delete.key.clone()),
        Request::RequestTxn(inner) => first_key(inner),
    };
    txn.success.iter().chain(&txn.failure).find_map(of_operation)
}

fn alarm(request: &rpc::AlarmRequest) -> Subject {
    if request.action() == rpc::alarm_request::AlarmAction::Get {
        return Subject::Read(None);
    }
    let action = request.action().as_str_name();
    arguments([("action", action), ("alarm", request.alarm().as_str_name()), ("member", &hex(request.member_id))])
}

fn grant(request: &rpc::AuthRoleGrantPermissionRequest) -> Subject {
    let permission = request.perm.clone().unwrap_or_default();
    arguments([
        ("role", &request.name),
        ("permission", permission.perm_type().as_str_name()),
        ("key", &escaped(&permission.key)),
        ("range_end", &escaped(&permission.range_end)),
    ])
}

describe! {
    rpc::RangeRequest: |it| Subject::Read(Some(it.key.clone()));
    rpc::PutRequest: |it| Subject::Changes(vec![change_by_put(it)]);
    rpc::DeleteRangeRequest: |it| deletion(&it.key, &it.range_end);
    rpc::TxnRequest: |it| Subject::Branches { first_key: first_key(it), txn: Branches::of(it) };
    rpc::CompactionRequest: |it| arguments([("revision", &it.revision.to_string())]);
    rpc::WatchCreateRequest: |it| Subject::Read(Some(it.key.clone()));

    rpc::LeaseGrantRequest: |it| arguments([("ttl", &it.ttl.to_string())]);
    rpc::LeaseRevokeRequest: |it| arguments([("lease", &hex(it.id.cast_unsigned()))]);
    rpc::LeaseKeepAliveRequest: |_| Subject::Read(None);
    rpc::LeaseTimeToLiveRequest: |_| Subject::Read(None);
    rpc::LeaseLeasesRequest: |_| Subject::Read(None);

    LockRequest: |it| change(&it.name, Kind::Enqueue { lease: it.lease });
    UnlockRequest: |it| deletion(&it.key, &Bytes::new());
    CampaignRequest: |it| change(&it.name, Kind::Enqueue { lease: it.lease });
    ProclaimRequest: |it| it.leader.as_ref().map_or(Subject::Nothing, |it| change(&it.key, Kind::Put { lease: it.lease }));
    ResignRequest: |it| it.leader.as_ref().map_or(Subject::Nothing, |it| deletion(&it.key, &Bytes::new()));
    LeaderRequest: |it| Subject::Read(Some(it.name.clone()));

    rpc::MemberListRequest: |_| Subject::Read(None);
    rpc::MemberAddRequest: |it| arguments([("peer_urls", &it.peer_urls.join(","))]);
    rpc::MemberRemoveRequest: |it| arguments([("member", &hex(it.id))]);
    rpc::MemberUpdateRequest: |it| arguments([("member", &hex(it.id)), ("peer_urls", &it.peer_urls.join(","))]);
    rpc::MemberPromoteRequest: |it| arguments([("member", &hex(it.id))]);
    rpc::MoveLeaderRequest: |it| arguments([("member", &hex(it.target_id))]);
    rpc::AlarmRequest: alarm;
    rpc::HashKvRequest: |_| Subject::Read(None);
    rpc::DowngradeRequest: |it| arguments([("action", it.action().as_str_name()), ("version", &it.version)]);

    rpc::AuthenticateRequest: |it| arguments([("user", &it.name)]);
    rpc::AuthUserAddRequest: |it| arguments([("user", &it.name)]);
    rpc::AuthUserGetRequest: |_| Subject::Read(None);
    rpc::AuthUserDeleteRequest: |it| arguments([("user", &it.name)]);
    rpc::AuthUserChangePasswordRequest: |it| arguments([("user", &it.name)]);
    rpc::AuthUserGrantRoleRequest: |it| arguments([("user", &it.user), ("role", &it.role)]);
    rpc::AuthUserRevokeRoleRequest: |it| arguments([("user", &it.name), ("role", &it.role)]);
    rpc::AuthRoleAddRequest: |it| arguments([("role", &it.name)]);
    rpc::AuthRoleGetRequest: |_| Subject::Read(None);
    rpc::AuthRoleDeleteRequest: |it| arguments([("role", &it.role)]);
    rpc::AuthRoleGrantPermissionRequest: grant;
    rpc::AuthRoleRevokePermissionRequest: |it| {
        arguments([("role", &it.role), ("key", &escaped(&it.key)), ("range_end", &escaped(&it.range_end))])
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(key: &'static str) -> RequestOp {
        RequestOp { request: Some(Request::RequestPut(rpc::PutRequest { key: key.into(), ..Default::default() })) }
    }

    fn changed_keys(txn: &rpc::TxnRequest, response: Option<&rpc::TxnResponse>) -> Vec<Bytes> {
        let mut changes = Vec::new();
        Branches::of(txn).collect(response, &mut changes);
        changes.into_iter().map(|change| change.key).collect()
    }

    #[test]
    fn a_transaction_reports_the_branches_that_it_took_or_else_all() {
        let inner = rpc::TxnRequest { success: vec![put("b")], failure: vec![put("c")], ..Default::default() };
        let nested = RequestOp { request: Some(Request::RequestTxn(inner)) };
        let txn = rpc::TxnRequest { success: vec![put("a"), nested], failure: vec![put("d")], ..Default::default() };
        let results = [Response::ResponsePut(Default::default()), Response::ResponseTxn(Default::default())];
        let responses = results.map(|result| rpc::ResponseOp { response: Some(result) }).to_vec();
        assert_eq!(
            changed_keys(&txn, Some(&rpc::TxnResponse { header: None, succeeded: true, responses })),
            ["a", "c"]
        );
        assert_eq!(changed_keys(&txn, Some(&rpc::TxnResponse::default())), ["d"]);
        assert_eq!(changed_keys(&txn, None), ["a", "b", "c", "d"]);
    }
}

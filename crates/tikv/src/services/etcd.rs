//! The calls of etcd's API with which TiKV's clients keep small values in placement, such as their safe point.

use bytes::Bytes;
use kontiki_api::kv::KeyValue;
use kontiki_api::rpc::range_request::{SortOrder, SortTarget};
use kontiki_api::rpc::{self, ResponseHeader};
use kontiki_shards::{Placement, Setting, Span, StoreState};
use tonic::Status;

use crate::access::Session;
use crate::services::outcome::{cluster, number, settings};

pub(super) async fn range(server: &Session<'_>, request: rpc::RangeRequest) -> Result<rpc::RangeResponse, Status> {
    let filters =
        [request.min_mod_revision, request.max_mod_revision, request.min_create_revision, request.max_create_revision];
    if request.revision > 0 || filters != [0; 4] || request.sort_target != i32::from(SortTarget::Key) {
        return Err(unsupported("older revisions, filters, or sorting by anything but the key"));
    }
    let (revision, mut found) = settings(server, Placement::Settings(span(&request.key, &request.range_end)?)).await?;
    let count = found.len();
    if request.sort_order() == SortOrder::Descend {
        found.reverse();
    }
    let limit = usize::try_from(request.limit).ok().filter(|limit| *limit > 0).unwrap_or(count);
    found.truncate(if request.count_only { 0 } else { limit });
    if request.keys_only {
        found.iter_mut().for_each(|setting| setting.value.clear());
    }
    let (kvs, more) = (found.into_iter().map(pair).collect(), !request.count_only && count > limit);
    Ok(rpc::RangeResponse { header: header(server, revision), kvs, more, count: count as i64 })
}

pub(super) async fn put(server: &Session<'_>, request: rpc::PutRequest) -> Result<rpc::PutResponse, Status> {
    if request.lease != 0 || request.prev_kv || request.ignore_value || request.ignore_lease {
        return Err(unsupported("leases, or the Put options prev_kv, ignore_value and ignore_lease"));
    }
    span(&request.key, &[])?;
    let revision = number(server, Placement::PutSetting(request.key, request.value)).await?;
    Ok(rpc::PutResponse { header: header(server, revision), prev_kv: None })
}

pub(super) async fn delete(
    server: &Session<'_>,
    request: rpc::DeleteRangeRequest,
) -> Result<rpc::DeleteRangeResponse, Status> {
    let span = span(&request.key, &request.range_end)?;
    let (revision, removed) = settings(server, Placement::DeleteSettings(span)).await?;
    let deleted = removed.len() as i64;
    let prev_kvs = removed.into_iter().filter(|_| request.prev_kv).map(pair).collect();
    Ok(rpc::DeleteRangeResponse { header: header(server, revision), deleted, prev_kvs })
}

/// The Go client asks this regularly, to keep its endpoints up to date.
pub(super) async fn members(
    server: &Session<'_>,
    _: rpc::MemberListRequest,
) -> Result<rpc::MemberListResponse, Status> {
    let stores = cluster(server).await?.stores.into_iter().map(|store| store.info);
    let members = stores.filter(|store| store.state != StoreState::Removed).map(|store| rpc::Member {
        id: store.id.0,
        name: format!("store-{}", store.id),
        peer_urls: vec![store.peer_url],
        client_urls: vec![store.client_url],
        is_learner: false,
    });
    Ok(rpc::MemberListResponse { header: header(server, 0), members: members.collect() })
}

/// In etcd, an empty end means only the key itself, and a zero byte means no limit.
fn span(key: &Bytes, end: &[u8]) -> Result<Span, Status> {
    if key.is_empty() {
        return Err(Status::invalid_argument("etcdserver: key is not provided"));
    }
    let end = match end {
        [] => [key, &[0][..]].concat(),
        [0] => Vec::new(),
        _ => end.to_vec(),
    };
    Ok(Span::new(key.clone(), end))
}

fn pair(setting: Setting) -> KeyValue {
    KeyValue {
        key: setting.key,
        create_revision: setting.created as i64,
        mod_revision: setting.modified as i64,
        version: setting.version as i64,
        value: setting.value,
        lease: 0,
    }
}

fn header(server: &Session<'_>, revision: u64) -> Option<ResponseHeader> {
    let (cluster_id, member_id) = (server.store.cluster(), server.store.id().0);
    Some(ResponseHeader { cluster_id, member_id, revision: revision as i64, raft_term: 0 })
}

fn unsupported(what: &str) -> Status {
    Status::unimplemented(format!(
        "the sharded store implements only enough of etcd's API to hold a few client settings, and does not support \
         {what}"
    ))
}

//! Sends the etcd requests of Kamaji, vcluster and HyperShift to a cluster that is set up as in
//! `docs/etcd/tenants/hosted-control-planes.md`.

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use kontiki_api::auth::permission::Type;
use kontiki_api::auth::{Permission, UserAddOptions};
use kontiki_api::rpc::auth_client::AuthClient;
use kontiki_api::rpc::cluster_client::ClusterClient;
use kontiki_api::rpc::compare::{CompareTarget, TargetUnion};
use kontiki_api::rpc::kv_client::KvClient;
use kontiki_api::rpc::lease_client::LeaseClient;
use kontiki_api::rpc::maintenance_client::MaintenanceClient;
use kontiki_api::rpc::request_op::Request;
use kontiki_api::rpc::watch_client::WatchClient;
use kontiki_api::rpc::watch_request::RequestUnion;
use kontiki_api::rpc::{self, Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest};
use tonic::transport::Channel;
use tonic::{Code, Status};

use super::secured::{STRICT, Secured};
use super::{get, put};
use crate::support::wait_for;

const UID: &str = "7c9e6679-7425-40de-944b-e07fc1f90ae7";

fn start() -> Secured {
    Secured::start(1, &[STRICT, "--require-tenant", "--auto-compaction-retention=5m"])
}

/// The range of a prefix that ends with a slash.
fn below(prefix: &str) -> RangeRequest {
    let range_end = format!("{}0", prefix.strip_suffix('/').unwrap());
    RangeRequest { key: prefix.to_owned().into(), range_end: range_end.into(), ..RangeRequest::default() }
}

async fn list(channel: &Channel, request: RangeRequest) -> Result<Vec<(Bytes, Bytes)>, Status> {
    let found = KvClient::new(channel.clone()).range(request).await?.into_inner();
    Ok(found.kvs.into_iter().map(|pair| (pair.key, pair.value)).collect())
}

/// Returns the number of deleted keys.
async fn delete_prefix(channel: &Channel, prefix: &str) -> Result<i64, Status> {
    let RangeRequest { key, range_end, .. } = below(prefix);
    let request = DeleteRangeRequest { key, range_end, prev_kv: false };
    Ok(KvClient::new(channel.clone()).delete_range(request).await?.into_inner().deleted)
}

/// Writes a key if it has this revision, and otherwise reads it. Returns the new revision if it has written.
async fn swap(channel: &Channel, key: &str, revision: i64, lease: i64) -> Option<i64> {
    let key = Bytes::from(key.to_owned());
    let compare = Compare {
        key: key.clone(),
        target: CompareTarget::Mod.into(),
        target_union: Some(TargetUnion::ModRevision(revision)),
        ..Compare::default()
    };
    let write = PutRequest { key: key.clone(), value: "object".into(), lease, ..PutRequest::default() };
    let request = TxnRequest {
        compare: vec![compare],
        success: vec![RequestOp { request: Some(Request::RequestPut(write)) }],
        failure: vec![RequestOp { request: Some(Request::RequestRange(RangeRequest { key, ..Default::default() })) }],
    };
    let response = KvClient::new(channel.clone()).txn(request).await.unwrap().into_inner();
    response.succeeded.then(|| response.header.unwrap().revision)
}

/// The kinds of request that an API server sends. It leaves two keys below the prefix. Returns the last revision.
async fn run_api_server(channel: &Channel, prefix: &str) -> i64 {
    let health = format!("{prefix}health");
    wait_for(async || get(channel, &health).await.map_err(|status| status.to_string())).await;
    let status = MaintenanceClient::new(channel.clone()).status(rpc::StatusRequest {}).await.unwrap().into_inner();
    assert!(status.version.starts_with("3."), "{}", status.version);
    assert!(list(channel, RangeRequest { limit: 10_000, ..below(prefix) }).await.unwrap().is_empty());

    let RangeRequest { key, range_end, .. } = below(prefix);
    let create = rpc::WatchCreateRequest { key, range_end, prev_kv: true, progress_notify: true, ..Default::default() };
    let request = rpc::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let requests = stream::iter([request]).chain(stream::pending());
    let mut watch = WatchClient::new(channel.clone()).watch(requests).await.unwrap().into_inner();
    assert!(watch.message().await.unwrap().unwrap().created);

    let pod = format!("{prefix}pods/default/web");
    let created = swap(channel, &pod, 0, 0).await.unwrap();
    assert_eq!(watch.message().await.unwrap().unwrap().events[0].kv.as_ref().unwrap().mod_revision, created);
    assert_eq!(swap(channel, &pod, 0, 0).await, None);
    swap(channel, &pod, created, 0).await.unwrap();
    assert!(watch.message().await.unwrap().unwrap().events[0].prev_kv.is_some());

    let lease = LeaseClient::new(channel.clone()).lease_grant(rpc::LeaseGrantRequest { ttl: 3_660, id: 0 }).await;
    swap(channel, &format!("{prefix}events/default/web"), 0, lease.unwrap().into_inner().id).await.unwrap()
}

/// What Kamaji does with a `DataStore`'s certificate for a new control plane. The UID names the user and the prefix.
async fn kamaji_sets_up(channel: &Channel) {
    let mut auth = AuthClient::new(channel.clone());
    wait_for(async || {
        AuthClient::new(channel.clone()).auth_status(rpc::AuthStatusRequest {}).await.map_err(|it| it.to_string())
    })
    .await;
    // Kamaji compares these texts.
    let missing = auth.user_get(rpc::AuthUserGetRequest { name: UID.into() }).await.unwrap_err();
    assert_eq!(missing.message(), "etcdserver: user name not found");
    let options = Some(UserAddOptions { no_password: true });
    let user = rpc::AuthUserAddRequest { name: UID.into(), password: "unused".into(), options, ..Default::default() };
    auth.user_add(user).await.unwrap();
    let missing = auth.role_get(rpc::AuthRoleGetRequest { role: UID.into() }).await.unwrap_err();
    assert_eq!(missing.message(), "etcdserver: role name not found");
    auth.role_add(rpc::AuthRoleAddRequest { name: UID.into() }).await.unwrap();
    let RangeRequest { key, range_end, .. } = below(&format!("/{UID}/"));
    let perm = Some(Permission { perm_type: Type::Readwrite.into(), key, range_end });
    auth.role_grant_permission(rpc::AuthRoleGrantPermissionRequest { name: UID.into(), perm }).await.unwrap();
    auth.user_grant_role(rpc::AuthUserGrantRoleRequest { user: UID.into(), role: UID.into() }).await.unwrap();
    assert_eq!(auth.user_get(rpc::AuthUserGetRequest { name: UID.into() }).await.unwrap().into_inner().roles, [UID]);
}

#[tokio::test(flavor = "multi_thread")]
async fn kamaji_creates_migrates_and_deletes_a_control_plane() {
    let secured = start();
    let site = &secured.site;
    for name in ["shop", "target"] {
        site.told(&format!("tenant create {name} --port"));
        secured.issue(name, &format!("kontiki-tenant:{name}"));
    }
    secured.issue("plane", UID);
    let prefix = format!("/{UID}/");
    let source = secured.channel("shop", &site.url("shop", 0)).await;
    kamaji_sets_up(&source).await;
    let api_server = secured.channel("plane", &site.url("shop", 0)).await;
    assert_eq!(get(&api_server, "key").await.unwrap_err().code(), Code::PermissionDenied);
    site.told(&format!("tenant set shop --bind {UID}"));
    run_api_server(&api_server, &prefix).await;

    let target = secured.channel("target", &site.url("target", 0)).await;
    kamaji_sets_up(&target).await;
    let objects = list(&source, below(&prefix)).await.unwrap();
    assert_eq!(objects.len(), 2);
    for (key, value) in &objects {
        put(&target, std::str::from_utf8(key).unwrap(), value.clone()).await.unwrap();
    }
    let api_server = secured.channel("plane", &site.url("target", 0)).await;
    assert_eq!(get(&api_server, "key").await.unwrap_err().code(), Code::PermissionDenied);
    site.told(&format!("tenant set shop --unbind {UID}"));
    site.told(&format!("tenant set target --bind {UID}"));
    assert_eq!(get(&api_server, "key").await.unwrap_err().code(), Code::PermissionDenied);
    site.told(&format!("tenant set target --bind {UID} --certificates-since any"));
    assert_eq!(list(&api_server, below(&prefix)).await.unwrap(), objects);

    let mut auth = AuthClient::new(target.clone());
    auth.role_delete(rpc::AuthRoleDeleteRequest { role: UID.into() }).await.unwrap();
    assert_eq!(delete_prefix(&target, &prefix).await.unwrap(), 2);
    auth.user_delete(rpc::AuthUserDeleteRequest { name: UID.into() }).await.unwrap();
    assert_eq!(list(&source, below(&prefix)).await.unwrap(), objects);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_misses_its_tenant_gets_an_error_instead_of_the_default_tenant() {
    let secured = start();
    secured.site.told("tenant create shop");
    secured.site.insists("ctl --tenant shop put /plane/key value");
    let shared = secured.channel("admin", &secured.url(0)).await;
    let errors = [
        delete_prefix(&shared, "/plane/").await.unwrap_err(),
        list(&shared, below("/plane/")).await.unwrap_err(),
        get(&shared, "/plane/key").await.unwrap_err(),
        put(&shared, "/plane/key", "copy").await.unwrap_err(),
    ];
    for error in errors {
        assert_eq!(error.code(), Code::FailedPrecondition);
        assert!(error.message().contains("--require-tenant"), "{error}");
    }
    secured.site.refuses("ctl lease grant 60", "--require-tenant");
    for line in ["ctl endpoint health", "ctl status", "ctl member list", "snapshot save default.db"] {
        secured.site.insists(line);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn vcluster_starts_takes_a_snapshot_and_restores_it() {
    let secured = start();
    for name in ["shop", "bank"] {
        secured.site.told(&format!("tenant create {name}"));
        secured.issue(name, &format!("kontiki-tenant:{name}"));
    }
    let shop = secured.channel("shop", &secured.url(0)).await;
    let bank = secured.channel("bank", &secured.url(0)).await;
    for channel in [&shop, &bank] {
        let members = ClusterClient::new(channel.clone()).member_list(rpc::MemberListRequest::default()).await;
        assert_eq!(members.unwrap().into_inner().members.len(), 1);
        run_api_server(channel, "/registry/").await;
    }

    // Every virtual cluster has the same keys, and its snapshot and restore cover all keys that it can see.
    let snapshot = list(&shop, RangeRequest { limit: 1_000, ..below("/") }).await.unwrap();
    assert_eq!(delete_prefix(&shop, "/").await.unwrap(), 2);
    for (key, _) in &snapshot {
        swap(&shop, std::str::from_utf8(key).unwrap(), 0, 0).await.unwrap();
    }
    assert_eq!(list(&shop, below("/")).await.unwrap(), snapshot);
    assert_eq!(list(&bank, below("/")).await.unwrap().len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_api_servers_of_hypershift_share_a_tenant_and_compact_only_that() {
    let secured = start();
    for name in ["shop", "bank"] {
        secured.site.told(&format!("tenant create {name}"));
        secured.issue(name, &format!("kontiki-tenant:{name}"));
    }
    let bank = secured.channel("bank", &secured.url(0)).await;
    run_api_server(&bank, "/kubernetes.io/").await;
    let kube = secured.channel("shop", &secured.url(0)).await;
    let openshift = secured.channel("shop", &secured.url(0)).await;
    run_api_server(&kube, "/kubernetes.io/").await;
    let revision = run_api_server(&openshift, "/openshift.io/").await;

    // The API servers compete for each compaction through one key.
    assert!(swap(&kube, "compact_rev_key", 0, 0).await.is_some());
    assert!(swap(&openshift, "compact_rev_key", 0, 0).await.is_none());
    KvClient::new(kube.clone()).compact(rpc::CompactionRequest { revision, physical: false }).await.unwrap();
    let old = || RangeRequest { revision: 2, ..below("/kubernetes.io/") };
    assert_eq!(list(&openshift, old()).await.unwrap_err().code(), Code::OutOfRange);
    assert_eq!(list(&bank, old()).await.unwrap().len(), 1);
}

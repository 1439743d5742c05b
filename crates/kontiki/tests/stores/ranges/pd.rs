//! PD's API for keyspaces, and the safe timestamp of a store.

use kontiki_tikv_api::{keyspacepb, kvrpcpb, pdpb};
use prost::Message;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::grpc::Call;
use super::{Operated, commit, keyspace, state};
use crate::support::wait_for;

async fn call<R: Message + Default>(cluster: &Operated, path: &str, request: impl Message) -> Result<R, String> {
    let mut call = Call::open(&cluster.stores[0].address, None, path, &[], &request.encode_to_vec()).await;
    Ok(R::decode(call.next().await?).unwrap())
}

/// Sends a request with the name of a Kubernetes Service in its `Host` header.
async fn http(cluster: &Operated, method: &str, path: &str, headers: &str, body: Value) -> (u16, Value) {
    let body = body.to_string();
    let request = format!(
        "{method} /pd/api/v2/keyspaces{path} HTTP/1.1\r\nHost: pd.storage.svc:2379\r\nConnection: close\r\n\
         Content-Type: application/json\r\nContent-Length: {}\r\n{headers}\r\n{body}",
        body.len()
    );
    let mut stream = TcpStream::connect(&cluster.stores[0].address).await.unwrap();
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    (response[9..12].parse().unwrap(), serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap())
}

async fn create(cluster: &Operated, name: &str, config: Value) -> u16 {
    http(cluster, "POST", "", "", json!({ "name": name, "config": config })).await.0
}

fn gc(management: &str) -> Value {
    json!({ "gc_management_type": management })
}

#[tokio::test(flavor = "multi_thread")]
async fn keyspaces_are_created_configured_and_listed() {
    let cluster = Operated::start(1, &[]).await;
    let get = async |path: &str| http(&cluster, "GET", path, "", Value::Null).await;
    assert_eq!(create(&cluster, "a/b", gc("keyspace_level")).await, 200);
    assert_eq!(create(&cluster, "a/b", gc("unified")).await, 409);
    assert_eq!(create(&cluster, "wrong", gc("sometimes")).await, 400);
    assert_eq!(create(&cluster, "wrong", (0..65).map(|key| (key.to_string(), "v")).collect()).await, 400);
    let from_browser = "Origin: http://pd.storage.svc:2379\r\n";
    assert_eq!(http(&cluster, "POST", "", from_browser, json!({ "name": "wrong" })).await.0, 403);
    assert_eq!(get("/wrong").await.0, 404);
    assert_eq!(create(&cluster, "plain", Value::Null).await, 200);

    let first = json!({ "id": 1, "name": "a/b", "state": "ENABLED", "config": gc("keyspace_level") });
    assert_eq!(get("/a%2Fb").await.1, first);
    assert_eq!(get("/id/1").await.1, first);
    assert_eq!(get("?page_token=1&limit=1").await.1, json!({ "keyspaces": [first], "next_page_token": "2" }));
    assert_eq!(get("").await.1["keyspaces"].as_array().unwrap().len(), 3);

    assert_eq!(http(&cluster, "PATCH", "/plain/config", "", json!({ "config": gc("unified") })).await.0, 200);
    cluster.terminal.text("keyspace delete plain").await;
    let all: keyspacepb::DescribedKeyspaces = call(&cluster, "/keyspacepb.Keyspace/GetAllKeyspaces", ()).await.unwrap();
    let details = keyspacepb::KeyspaceMetaExtension::decode(all.keyspaces[2].clone()).unwrap();
    assert_eq!(details.state(), keyspacepb::KeyspaceState::Disabled);
    assert_eq!(json!(details.config), gc("unified"));
}

#[tokio::test(flavor = "multi_thread")]
async fn other_configuration_is_stored_and_a_repeated_request_completes_it() {
    let cluster = Operated::start(1, &[]).await;
    assert_eq!(create(&cluster, "shop", Value::Null).await, 200);
    let config = json!({ "gc_management_type": "unified", "team/owner": "sales" });
    for _ in 0..2 {
        let (status, created) = http(&cluster, "POST", "", "", json!({ "name": "shop", "config": config })).await;
        assert_eq!(status, 200, "{created}");
        assert!(created["warnings"][0].as_str().unwrap().contains("team/owner"));
    }
    assert_eq!(create(&cluster, "shop", json!({ "team/owner": "support" })).await, 409);
    assert_eq!(http(&cluster, "GET", "/shop", "", Value::Null).await.1["config"], config);

    let patch = json!({ "config": { "team/owner": null, "tier": "1" } });
    let patched = http(&cluster, "PATCH", "/shop/config", "", patch).await.1;
    assert_eq!(patched["config"], json!({ "gc_management_type": "unified", "tier": "1" }));
    cluster.terminal.text("keyspace delete shop --keep 0s").await;
    wait_for(async || {
        let metadata = cluster.client.policy().await.unwrap().keyspace_metadata;
        metadata.is_empty().then_some(()).ok_or(format!("{metadata:?}"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_its_own_clients_collect_the_garbage_of_a_keyspace_with_keyspace_level_gc() {
    let cluster = Operated::start(1, &["--gc-keep=2s"]).await;
    assert_eq!(create(&cluster, "own", gc("keyspace_level")).await, 200);
    assert_eq!(create(&cluster, "shared", gc("unified")).await, 200);
    let own = keyspace(&cluster, "own").await;
    let shared = keyspace(&cluster, "shared").await;
    let past = commit(&own, &[("k", "old")]).await;
    commit(&own, &[("k", "new")]).await;

    wait_for(async || state(&shared, Some(past)).await.err().ok_or("nothing is collected".to_owned())).await;
    cluster.client.collect_garbage(cluster.client.timestamp().await.unwrap()).await.unwrap();
    let target = cluster.client.timestamp().await.unwrap().0;
    let advance = async |keyspace_id| {
        let keyspace_scope = Some(pdpb::KeyspaceScope { keyspace_id, keyspace_identity: None });
        let first = pdpb::AdvanceTxnSafePointRequest { header: None, keyspace_scope: keyspace_scope.clone(), target };
        call::<()>(&cluster, "/pdpb.PD/AdvanceTxnSafePoint", first).await?;
        let second = pdpb::AdvanceGcSafePointRequest { header: None, keyspace_scope, target };
        call::<pdpb::AdvanceGcSafePointResponse>(&cluster, "/pdpb.PD/AdvanceGCSafePoint", second).await
    };
    assert!(advance(u32::MAX).await.unwrap().new_gc_safe_point >= target);
    assert_eq!(state(&own, Some(past)).await.unwrap(), "k=old");
    assert!(advance(2).await.unwrap_err().contains("is unified"));
    assert_eq!(advance(1).await.unwrap().new_gc_safe_point, target);
    assert!(state(&own, Some(past)).await.is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_without_peers_reports_its_safe_timestamp_and_serves_reads_at_it() {
    let mut cluster = Operated::start(3, &[]).await;
    let written = commit(&cluster.client, &[("k", "v")]).await;
    let safe_timestamp = async |cluster: &Operated| {
        call::<kvrpcpb::StoreSafeTsResponse>(cluster, "/tikvpb.Tikv/GetStoreSafeTS", ()).await.unwrap().safe_ts
    };
    wait_for(async || (safe_timestamp(&cluster).await >= written.0).then_some(()).ok_or("it lags".to_owned())).await;
    let found: pdpb::GetRegionResponse = call(&cluster, "/pdpb.PD/GetRegion", ()).await.unwrap();
    let region = found.region.unwrap();
    cluster.kill(2);
    cluster.kill(3);

    let context = kvrpcpb::Context {
        region_id: region.id,
        region_epoch: region.region_epoch,
        stale_read: true,
        ..Default::default()
    };
    let version = safe_timestamp(&cluster).await;
    let read = kvrpcpb::GetRequest { context: Some(context), key: "k".into(), version, need_commit_ts: false };
    assert_eq!(call::<kvrpcpb::GetResponse>(&cluster, "/tikvpb.Tikv/KvGet", read).await.unwrap().value, "v");
}

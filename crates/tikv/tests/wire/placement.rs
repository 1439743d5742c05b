//! What clients ask of PD.

use bytes::Bytes;
use kontiki_api::rpc;
use kontiki_shards::{Request, Steer};
use kontiki_tikv_api::keyspacepb::*;
use kontiki_tikv_api::kvrpcpb::{GcRequest, GcResponse, GetRequest, GetResponse};
use kontiki_tikv_api::pdpb::*;
use tonic::Code;

use crate::served::{FIRST, Served, Wire, until};
use crate::transactions::{locked, locks};

fn starts(regions: &[Region]) -> Vec<Bytes> {
    regions.iter().map(|it| it.region.clone().unwrap().start_key).collect()
}

#[tokio::test]
async fn every_store_describes_the_cluster() {
    let served = Served::start(3).await;
    for id in served.cluster.ids() {
        let (wire, url) = (Wire::to(served.cluster.client_url(id)), served.cluster.client_url(id));
        let members: GetMembersResponse = wire.pd("GetMembers", GetMembersRequest::default()).await;
        let cluster_id = members.header.unwrap().cluster_id;
        assert_eq!(cluster_id, served.cluster.store(id).cluster());
        assert!(members.members.contains(&members.leader.unwrap()));
        assert!(members.members.iter().any(|member| member.member_id == id.0 && member.client_urls == [url]));
        let request = GetStoreRequest { header: Some(RequestHeader { cluster_id }), store_id: id.0 };
        let store = served.wire.pd::<GetStoreResponse>("GetStore", request).await.store.unwrap();
        assert_eq!(format!("http://{}", store.address), url);
    }
    let wire = &served.wire;
    assert_eq!(wire.pd::<GetAllStoresResponse>("GetAllStores", GetAllStoresRequest::default()).await.stores.len(), 3);
    let missing: GetStoreResponse = wire.pd("GetStore", GetStoreRequest { header: None, store_id: 9 }).await;
    assert_eq!(missing.header.unwrap().error.unwrap().message, "invalid store ID 9, not found");
    let new_id = async || wire.pd::<AllocIdResponse>("AllocID", AllocIdRequest::default()).await.id;
    assert_ne!(new_id().await, new_id().await);
    let foreign = IsBootstrappedRequest { header: Some(RequestHeader { cluster_id: 7 }) };
    let refused = wire.call::<IsBootstrappedResponse>("/pdpb.PD/IsBootstrapped", foreign).await.unwrap_err();
    assert_eq!(refused.code(), Code::FailedPrecondition);
    let foreign = GetMembersRequest { header: Some(RequestHeader { cluster_id: 7 }) };
    let refused = wire.call::<GetMembersResponse>("/pdpb.PD/GetMembers", foreign).await.unwrap_err();
    assert_eq!(refused.code(), Code::FailedPrecondition);
}

#[tokio::test]
async fn a_store_without_a_majority_names_no_leader() {
    let mut served = Served::start(3).await;
    for store in served.cluster.ids().into_iter().filter(|store| *store != FIRST) {
        served.cluster.stop(store).await;
    }
    let ask =
        async || served.wire.call::<GetMembersResponse>("/pdpb.PD/GetMembers", GetMembersRequest::default()).await;
    let refused = until(async || ask().await.err()).await;
    assert!(refused.code() == Code::Unavailable && refused.message().starts_with("no leader"), "{refused:?}");
}

#[tokio::test]
async fn timestamps_of_requests_that_arrive_together_do_not_overlap() {
    let Served { wire, .. } = &Served::start(1).await;
    let mut last = wire.timestamp().await as i64;
    let (requests, mut responses) = wire.stream::<_, TsoResponse>("/pdpb.PD/Tso").await;
    let counts = [1, 64, 100_000, 100_000, 1 << 17, 3].repeat(3);
    counts.iter().for_each(|&count| requests.send(TsoRequest { header: None, count }).unwrap());
    for count in counts {
        let response = responses.message().await.unwrap().unwrap();
        let Timestamp { physical, logical } = response.timestamp.unwrap();
        let first = logical + 1 - i64::from(count);
        assert!(response.count == count && first >= 0 && physical << 18 | first > last, "{response:?} after {last}");
        last = physical << 18 | logical;
    }
    requests.send(TsoRequest { header: None, count: 0 }).unwrap();
    assert_eq!(responses.message().await.unwrap_err().code(), Code::InvalidArgument);
}

#[tokio::test]
async fn regions_are_found_by_keys_spans_and_ids() {
    let Served { wire, .. } = &Served::start(1).await;
    let split = SplitRegionsRequest { header: None, split_keys: ["f", "d", "b", "d", ""].map(Bytes::from).into() };
    let new = wire.pd::<SplitRegionsResponse>("SplitRegions", split.clone()).await.regions_id;
    let scan = async |start: &'static str, end: &'static str, limit| {
        let request = ScanRegionsRequest { header: None, start_key: start.into(), end_key: end.into(), limit };
        starts(&wire.pd::<ScanRegionsResponse>("ScanRegions", request).await.regions)
    };
    until(async || (scan("", "", 0).await == ["", "b", "d", "f"]).then_some(())).await;
    assert_eq!(wire.pd::<SplitRegionsResponse>("SplitRegions", split).await.regions_id, [0; 0]);
    assert_eq!(scan("c", "f", -1).await, ["b", "d"]);
    assert_eq!(scan("c", "", 1).await, ["b"]);
    let ranges = [("b1", "b2"), ("b3", "b4"), ("g", "h"), ("i", "")];
    let ranges = ranges.map(|(start, end)| KeyRange { start_key: start.into(), end_key: end.into() }).into();
    let request = BatchScanRegionsRequest { header: None, ranges, limit: 9 };
    assert_eq!(starts(&wire.pd::<BatchScanRegionsResponse>("BatchScanRegions", request).await.regions), ["b", "f"]);

    for (key, id) in [("e", Some(new[0])), ("d", Some(new[0])), ("a", None)] {
        let request = GetRegionRequest { header: None, region_key: key.into() };
        assert_eq!(wire.pd::<GetRegionResponse>("GetPrevRegion", request).await.region.map(|it| it.id), id, "{key}");
    }
    for (region_id, start) in [(new[1], Some(Bytes::from("d"))), (1, None), (1 << 40, None)] {
        let response: GetRegionResponse =
            wire.pd("GetRegionByID", GetRegionByIdRequest { header: None, region_id }).await;
        assert_eq!(response.region.map(|region| region.start_key), start);
    }
    let (requests, mut responses) = wire.stream::<_, QueryRegionResponse>("/pdpb.PD/QueryRegion").await;
    let (keys, prev_keys) = (vec!["c".into()], vec!["a".into(), "g".into()]);
    requests.send(QueryRegionRequest { header: None, ids: vec![new[2]], keys, prev_keys }).unwrap();
    let response = responses.message().await.unwrap().unwrap();
    assert_eq!((response.key_id_map, response.prev_key_id_map), (vec![new[0]], vec![0, new[1]]));
    assert_eq!(response.regions_by_id.len(), 3);
    let request = GetOperatorRequest { header: None, region_id: new[0] };
    assert_eq!(wire.pd::<GetOperatorResponse>("GetOperator", request).await.status(), OperatorStatus::Success);
}

#[tokio::test]
async fn the_safe_point_waits_for_services_and_resolves_old_locks() {
    let Served { wire, .. } = &Served::start(1).await;
    let hold = async |service: &'static str, safe_point, ttl| {
        let request = UpdateServiceGcSafePointRequest { header: None, service_id: service.into(), ttl, safe_point };
        wire.pd::<UpdateServiceGcSafePointResponse>("UpdateServiceGCSafePoint", request).await.min_safe_point
    };
    let raise = async |safe_point| {
        let request = UpdateGcSafePointRequest { header: None, safe_point };
        let response = wire.call::<UpdateGcSafePointResponse>("/pdpb.PD/UpdateGCSafePoint", request).await;
        response.map(|response| response.new_safe_point).map_err(|status| status.code())
    };
    let needed = wire.timestamp().await;
    locked(wire, &["key"]).await;
    let now = wire.timestamp().await;
    assert!(hold("backup", needed, 600).await <= needed);
    assert_eq!(hold("gc_worker", now, i64::MAX).await, needed);
    assert_eq!(raise(now).await, Ok(needed));
    assert_eq!(hold("late", needed - 1, 600).await, needed);
    assert_eq!(hold("backup", 0, 0).await, now);
    assert_eq!(wire.kv::<GcResponse>("KvGC", GcRequest { context: None, safe_point: now }).await, Default::default());
    assert_eq!(raise(needed).await, Ok(now));
    assert_eq!(raise(u64::MAX).await, Err(Code::InvalidArgument));
    assert_eq!(wire.pd::<GetGcSafePointResponse>("GetGCSafePoint", ()).await.safe_point, now);
    assert_eq!(locks(wire).await, [""; 0]);
    let old = GetRequest { context: wire.context("").await, key: "key".into(), version: needed, need_commit_ts: false };
    let refused = until(async || wire.kv::<GetResponse>("KvGet", old.clone()).await.error).await;
    assert!(refused.abort.contains("safe point"));
}

#[tokio::test]
async fn keyspaces_are_found_by_name() {
    let served = Served::start(1).await;
    let load = async |name: &str| {
        let request = LoadKeyspaceRequest { header: None, name: name.to_owned() };
        served.wire.call::<LoadKeyspaceResponse>("/keyspacepb.Keyspace/LoadKeyspace", request).await.unwrap()
    };
    assert_eq!(load("DEFAULT").await.keyspace.unwrap().id, 0);
    assert_eq!(load("boats").await.header.unwrap().error.unwrap().r#type(), ErrorType::EntryNotFound);
    served.cluster.store(FIRST).call(Request::Steer(Steer::CreateKeyspace("boats".into()))).await.unwrap();
    let request = GetAllKeyspacesRequest { header: None, start_id: 1, limit: 0 };
    let all = served.wire.call::<GetAllKeyspacesResponse>("/keyspacepb.Keyspace/GetAllKeyspaces", request).await;
    assert_eq!(all.unwrap().keyspaces, [load("boats").await.keyspace.unwrap()]);
}

#[tokio::test]
async fn the_raw_keys_of_a_loaded_keyspace_are_in_a_region_with_an_end() {
    let served = Served::start(1).await;
    let load = async || {
        let request = LoadKeyspaceRequest { header: None, name: "DEFAULT".to_owned() };
        served.wire.call::<LoadKeyspaceResponse>("/keyspacepb.Keyspace/LoadKeyspace", request).await.unwrap();
    };
    tokio::join!(load(), load(), load());
    load().await;
    let request = GetRegionRequest { region_key: kontiki_txn::key::encode(b"r\0\0\0key").into(), ..Default::default() };
    let region = served.wire.pd::<GetRegionResponse>("GetRegion", request).await.region.unwrap();
    assert_eq!(region.end_key, kontiki_txn::key::encode(b"r\0\0\x01"));
}

#[tokio::test]
async fn settings_are_kept_through_the_api_of_etcd() {
    let served = Served::start(1).await;
    let channel =
        tonic::transport::Channel::from_shared(format!("http://{}", served.address())).unwrap().connect_lazy();
    let mut kv = rpc::kv_client::KvClient::new(channel.clone());
    for key in ["a", "a1", "b", "a"] {
        kv.put(rpc::PutRequest { key: key.into(), value: "value".into(), ..Default::default() }).await.unwrap();
    }
    let only = rpc::RangeRequest { key: "a".into(), ..Default::default() };
    let found = kv.range(only.clone()).await.unwrap().into_inner();
    assert_eq!((found.count, found.kvs[0].version, found.kvs[0].mod_revision), (1, 2, found.header.unwrap().revision));
    let last = rpc::RangeRequest { range_end: "\0".into(), limit: 1, sort_order: 2, ..only.clone() };
    let found = kv.range(last).await.unwrap().into_inner();
    assert_eq!((found.count, found.more, &found.kvs[0].key[..]), (3, true, &b"b"[..]));
    let delete = rpc::DeleteRangeRequest { key: "a".into(), range_end: "b".into(), prev_kv: false };
    assert_eq!(kv.delete_range(delete).await.unwrap().into_inner().deleted, 2);
    assert_eq!(kv.range(rpc::RangeRequest { revision: 1, ..only }).await.unwrap_err().code(), Code::Unimplemented);
    assert!(
        kv.txn(rpc::TxnRequest::default()).await.unwrap_err().message().contains("only Range, Put and DeleteRange")
    );

    let members =
        rpc::cluster_client::ClusterClient::new(channel.clone()).member_list(rpc::MemberListRequest::default()).await;
    assert_eq!(members.unwrap().into_inner().members[0].client_urls, [served.cluster.client_url(FIRST)]);
    let mut health = kontiki_api::health::health_client::HealthClient::new(channel);
    assert_eq!(health.check(kontiki_api::health::HealthCheckRequest::default()).await.unwrap().into_inner().status, 1);
}

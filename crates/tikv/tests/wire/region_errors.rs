//! The errors by which clients find the right store and region.

use kontiki_shards::{LocalCluster, Settings};
use kontiki_tikv_api::errorpb::Error;
use kontiki_tikv_api::kvrpcpb::{Context, RawGetResponse, RawPutResponse};
use kontiki_tikv_api::metapb::Peer;

use crate::raw::{get, put};
use crate::served::{FIRST, Served, Wire, until};

async fn error(wire: &Wire, context: Context, key: &'static str) -> Error {
    wire.kv::<RawPutResponse>("RawPut", put(&Some(context), key, "value")).await.region_error.unwrap()
}

#[tokio::test]
async fn a_client_with_an_old_map_learns_what_has_changed() {
    let Served { wire, .. } = &Served::start(1).await;
    let old = wire.context("").await.unwrap();
    let parts = wire.split(&["m"], true).await;
    let mut current = error(wire, old, "z").await.epoch_not_match.unwrap().current_regions;
    current.sort_by_key(|region| region.id);
    assert_eq!(current, parts);

    let left = wire.context("").await.unwrap();
    let outside = error(wire, left.clone(), "z").await.key_not_in_region.unwrap();
    assert_eq!((outside.region_id, &outside.key[..], &outside.end_key[..]), (left.region_id, &b"z"[..], &b"m"[..]));
    for region_id in [0, 1, 1 << 40] {
        let missing = error(wire, Context { region_id, ..left.clone() }, "a").await.region_not_found;
        assert_eq!(missing.unwrap().region_id, region_id);
    }
    let peer = Some(Peer { id: 9, store_id: 9, role: 0 });
    let stores = error(wire, Context { peer, ..left.clone() }, "a").await.store_not_match.unwrap();
    assert_eq!((stores.request_store_id, stores.actual_store_id), (9, FIRST.0));
    let foreign = Some(Context { cluster_id: 7, ..left });
    assert!(wire.kv::<RawGetResponse>("RawGet", get(&foreign, "a")).await.error.contains("for cluster 7"));
}

#[tokio::test]
async fn a_follower_names_the_leader_and_reads_if_it_may() {
    let served = Served::start(3).await;
    let (leader, context) = until(async || {
        let context = served.wire.context("").await;
        let leader = kontiki_shards::StoreId(context.as_ref()?.peer?.store_id);
        let response: RawPutResponse =
            Wire::to(served.cluster.client_url(leader)).kv("RawPut", put(&context, "key", "value")).await;
        response.region_error.is_none().then_some((leader, context?))
    })
    .await;
    let follower = served.cluster.ids().into_iter().find(|store| *store != leader).unwrap();
    let wire = Wire::to(served.cluster.client_url(follower));
    let context = Context { peer: Some(Peer { id: follower.0, store_id: follower.0, role: 0 }), ..context };
    let named = error(&wire, context.clone(), "key").await.not_leader.unwrap();
    assert_eq!((named.region_id, named.leader.unwrap().store_id), (context.region_id, leader.0));
    for (replica_read, stale_read) in [(true, false), (false, true)] {
        let context = Some(Context { replica_read, stale_read, ..context.clone() });
        assert_eq!(wire.kv::<RawGetResponse>("RawGet", get(&context, "key")).await.value, "value");
    }
}

#[tokio::test]
async fn a_write_without_a_quorum_gets_no_error_of_the_region() {
    let request_timeout = std::time::Duration::from_millis(500);
    let mut served = Served::with(2, Settings { request_timeout, ..LocalCluster::quick_settings() }).await;
    let context = served.wire.context("").await;
    assert_eq!(served.wire.kv::<RawPutResponse>("RawPut", put(&context, "key", "old")).await, Default::default());
    served.cluster.stop(kontiki_shards::StoreId(2)).await;
    let single = served.wire.call::<RawPutResponse>("/tikvpb.Tikv/RawPut", put(&context, "one", "new"));
    let (single, batched) = tokio::join!(single, crate::batches::one(&served.wire, 15, put(&context, "two", "new")));
    assert_eq!(single.unwrap_err().code(), tonic::Code::Unknown);
    assert_eq!(batched, "");
}

#[tokio::test]
async fn too_much_data_is_refused() {
    let served = Served::with(1, Settings { quota_bytes: Some(1000), ..LocalCluster::quick_settings() }).await;
    let context = served.wire.context("").await;
    let write = async |bytes| served.wire.kv::<RawPutResponse>("RawPut", put(&context, "key", vec![7; bytes])).await;
    let large = write(13 << 20).await.region_error.unwrap();
    assert!(large.raft_entry_too_large.unwrap().entry_size >= 13 << 20);
    let full = until(async || write(2000).await.region_error).await;
    assert_eq!(full.disk_full.unwrap().store_id, [FIRST.0]);
}

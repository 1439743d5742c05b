//! PD's newer calls for garbage collection.

use kontiki_shards::{Scope, StoreId};
use kontiki_tikv_api::pdpb::*;
use tonic::Code;

use crate::served::{Served, until};

fn scope(keyspace_id: u32) -> Option<KeyspaceScope> {
    Some(KeyspaceScope { keyspace_id, keyspace_identity: None })
}

#[tokio::test]
async fn a_collection_is_announced_and_stops_at_barriers() {
    let Served { wire, .. } = &Served::start(1).await;
    let announce = async |keyspace, target| {
        let request = AdvanceTxnSafePointRequest { header: None, keyspace_scope: scope(keyspace), target };
        wire.call::<AdvanceTxnSafePointResponse>("/pdpb.PD/AdvanceTxnSafePoint", request).await
    };
    let raise = async |target| {
        let request = AdvanceGcSafePointRequest { target, ..Default::default() };
        let response = wire.call::<AdvanceGcSafePointResponse>("/pdpb.PD/AdvanceGCSafePoint", request).await;
        response.map(|response| response.new_gc_safe_point).map_err(|status| status.code())
    };
    let set = async |id: &str, barrier_ts| {
        let (barrier_id, ttl_seconds) = (id.to_owned(), i64::MAX);
        let request =
            SetGcBarrierRequest { header: None, keyspace_scope: scope(u32::MAX), barrier_id, barrier_ts, ttl_seconds };
        let response = wire.call::<SetGcBarrierResponse>("/pdpb.PD/SetGCBarrier", request).await;
        response.map(|response| response.new_barrier_info.unwrap()).map_err(|status| status.code())
    };
    let state = async || {
        let state = wire.pd::<GetGcStateResponse>("GetGCState", ()).await.gc_state.unwrap();
        (state.txn_safe_point, state.gc_safe_point, state.gc_barriers)
    };
    let (needed, now) = (wire.timestamp().await, wire.timestamp().await);
    let barrier = set("export", needed).await.unwrap();
    let blocked = announce(u32::MAX, now).await.unwrap();
    assert_eq!((blocked.old_txn_safe_point, blocked.new_txn_safe_point), (0, needed));
    assert!(blocked.blocker_description.contains("export"));
    assert_eq!(set("late", needed - 1).await, Err(Code::FailedPrecondition));
    assert_eq!(state().await, (needed, 0, vec![barrier.clone()]));
    assert_eq!([raise(now).await, raise(needed).await], [Err(Code::FailedPrecondition), Ok(needed)]);

    let delete = DeleteGcBarrierRequest { barrier_id: "export".into(), ..Default::default() };
    assert_eq!(wire.pd::<DeleteGcBarrierResponse>("DeleteGCBarrier", delete).await.deleted_barrier_info, Some(barrier));
    assert_eq!(announce(u32::MAX, u64::MAX).await.unwrap_err().code(), Code::InvalidArgument);
    assert_eq!(announce(0, now).await.unwrap().new_txn_safe_point, now);
    assert_eq!(announce(1, needed).await.unwrap().new_txn_safe_point, needed, "a keyspace has a safe point of its own");
    assert_eq!(
        announce(u32::MAX, needed).await.unwrap().new_txn_safe_point,
        needed,
        "and does not speak for the others"
    );
    assert_eq!((state().await.0, raise(now).await), (needed, Err(Code::FailedPrecondition)));
    assert_eq!(announce(u32::MAX, now).await.unwrap().new_txn_safe_point, now);
    assert_eq!(announce(u32::MAX, needed).await.unwrap().new_txn_safe_point, now);
    assert_eq!(state().await, (now, needed, Vec::new()));
}

#[tokio::test]
async fn the_barrier_of_a_keyspace_holds_only_its_keys_and_gives_it_ranges_of_its_own() {
    let Served { wire, cluster, .. } = &Served::start(1).await;
    let store = cluster.store(StoreId(1));
    let (needed, now) = (wire.timestamp().await, wire.timestamp().await);
    let barrier = SetGcBarrierRequest {
        header: None,
        keyspace_scope: scope(0),
        barrier_id: "export".into(),
        barrier_ts: needed,
        ttl_seconds: 600,
    };
    wire.pd::<SetGcBarrierResponse>("SetGCBarrier", barrier).await;
    let [_, own] = Scope::spans(0);
    let is_apart = async || {
        let request = GetRegionRequest { region_key: own.start.clone(), ..Default::default() };
        let range = wire.pd::<GetRegionResponse>("GetRegion", request).await.region?;
        (range.start_key == own.start && range.end_key == own.end).then_some(())
    };
    until(is_apart).await;

    wire.pd::<UpdateGcSafePointResponse>(
        "UpdateGCSafePoint",
        UpdateGcSafePointRequest { header: None, safe_point: now },
    )
    .await;
    let collected = async |scope| store.safe_points_in(scope).await.unwrap().collected.0;
    assert_eq!([collected(Scope::Keyspace(0)).await, collected(Scope::Unnamed).await], [needed, now]);

    let delete = DeleteGcBarrierRequest { barrier_id: "export".into(), ..Default::default() };
    let refusal = wire.call::<DeleteGcBarrierResponse>("/pdpb.PD/DeleteGCBarrier", delete).await.unwrap_err();
    assert!(refusal.message().contains("was set with a different key scope"), "{refusal}");
}

//! Forced ranges and a forced placement, until their recovery has finished.

use std::time::Duration;

use kontiki_shards::health::Checkup;
use kontiki_shards::rescue::{Step, Survey, plan};
use kontiki_shards::{
    Error, Operation, Placement, RangeId, Request, Response, Settings, Steer, Store, StoreId, Warning,
};

use crate::support::{Cluster, key, settings, target, until};

async fn survey(store: &Store) -> Survey {
    loop {
        match store.survey().await {
            Err(Error::Busy) => {}
            survey => return survey.unwrap(),
        }
    }
}

/// The order to force a replica as it is now.
async fn forcing(store: &Store, range: RangeId) -> Step {
    let replicas = survey(store).await.replicas;
    let replica = replicas.iter().find(|replica| replica.descriptor.id == range).unwrap();
    Step::GoOnAlone { range, last: replica.last.1 }
}

#[tokio::test]
async fn a_forced_range_waits_for_the_rest_of_its_recovery_even_after_a_restart() {
    let mut cluster = Cluster::start(1, settings()).await;
    cluster.fill(0..10).await;
    let own = StoreId(1);
    let range = cluster.ranges().await.remove(0);
    // The range has its quorum here, so its log can grow between the survey and the order.
    let mut order = Step::Finish;
    until("the range is forced", async || {
        let store = cluster.stores.store(own);
        order = forcing(&store, range.descriptor.id).await;
        store.rescue(order.clone()).await.is_ok()
    })
    .await;
    cluster.stores.restart(own).await.unwrap();
    let store = cluster.stores.store(own);
    assert_eq!(survey(&store).await.forced[0].0, range.descriptor.id);
    until("a split is refused", async || {
        let split = store.call(Request::Range(target(&range), Operation::Split(vec![key(5)]))).await;
        split.unwrap_err().to_string().contains("has not finished")
    })
    .await;

    let unfinished =
        |is_blocked| [Warning::RecoveryUnfinished { store: own, ranges: vec![range.descriptor.id], is_blocked }];
    assert_eq!(store.warnings(), unfinished(true));
    assert!(Checkup::of(&store, &cluster.client).await.refusal.unwrap().0.contains("requests for those keys fail"));

    let steps = plan(&[survey(&store).await], &[].into()).stages.concat();
    let [(_, fit @ Step::Fit { .. })] = &steps[..] else { panic!("{steps:?}") };
    store.rescue(fit.clone()).await.unwrap();
    cluster.assert_has(0..10).await;
    assert_eq!(store.warnings(), unfinished(false));

    let other = cluster.stores.add().await.unwrap();
    cluster.administer(Steer::Replicas(2)).await.unwrap();
    until("a replica is planned", async || cluster.ranges().await[0].plan.voters.is_some()).await;
    // Many rounds, in each of which the leader would add it.
    tokio::time::sleep(10 * settings().report_interval).await;
    assert!(!cluster.ranges().await[0].descriptor.has(other));

    // The operator's connection drops while the last step waits for the disk.
    let has_finished = tokio::select! {
        biased;
        outcome = store.rescue(Step::Finish) => outcome.is_ok(),
        () = std::future::ready(()) => false,
    };
    assert_eq!(survey(&store).await.forced.is_empty(), has_finished);

    store.rescue(Step::Finish).await.unwrap();
    assert_eq!(survey(&store).await.forced, []);
    assert_eq!(store.warnings(), []);
    until("the range has the replica", async || cluster.ranges().await[0].descriptor.has(other)).await;
    for late in [order, fit.clone()] {
        assert!(store.rescue(late).await.unwrap_err().to_string().contains("changed during the"));
    }
    // The step does nothing until the store has created its replica.
    until("a late order leaves the new replica alone", async || {
        let late = cluster.stores.store(other).rescue(Step::Discard(range.descriptor.id)).await;
        late.is_err_and(|error| error.to_string().contains("changed during the"))
    })
    .await;
}

#[tokio::test]
async fn requests_that_have_waited_for_a_forced_placement_get_nothing_that_the_lost_stores_may_have_given_out() {
    let settings = Settings { request_timeout: Duration::from_secs(60), ..settings() };
    let mut cluster = Cluster::start(3, settings).await;
    for lost in [1, 2] {
        cluster.stores.stop(StoreId(lost)).await;
    }
    // After a restart, the survivor knows no leader.
    cluster.stores.restart(StoreId(3)).await.unwrap();
    let store = cluster.stores.store(StoreId(3));
    let order = forcing(&store, RangeId::PLACEMENT).await;
    // The requests are polled first, so they are waiting when placement is forced.
    let (id, keyspace, forced) = futures_util::future::join3(
        store.call(Request::Placement(Placement::NewId)),
        store.call(Request::Steer(Steer::CreateKeyspace("new".to_owned()))),
        store.rescue(order),
    )
    .await;
    forced.unwrap();
    assert!(matches!(id, Ok(Response::Number(id)) if id > 1 << 24), "{id:?}");
    assert!(matches!(keyspace, Ok(Response::Number(number)) if number > 1 << 16), "{keyspace:?}");
}

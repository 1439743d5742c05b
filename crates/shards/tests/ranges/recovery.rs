//! What a store remembers of a forced recovery.

use kontiki_shards::rescue::Step;
use kontiki_shards::{Steer, StoreId};

use crate::support::{Cluster, settings, until};

#[tokio::test]
async fn a_forced_range_stays_on_record_and_alone_until_the_recovery_finishes() {
    let mut cluster = Cluster::start(1, settings()).await;
    let own = StoreId(1);
    let range = cluster.ranges().await.remove(0).descriptor;
    cluster.stores.store(own).rescue(Step::GoOnAlone { range: range.id, last: 0 }).await.unwrap();
    cluster.stores.restart(own).await.unwrap();
    let store = cluster.stores.store(own);
    assert_eq!(store.survey().await.unwrap().forced, [(range.id, range.epoch.version)]);

    let other = cluster.stores.add().await.unwrap();
    cluster.steer(Steer::Replicas(2)).await.unwrap();
    until("a replica is planned", async || {
        store.survey().await.unwrap();
        cluster.ranges().await[0].plan.voters.is_some()
    })
    .await;
    // Many rounds, in each of which the leader would add it.
    tokio::time::sleep(10 * settings().report_interval).await;
    assert!(!cluster.ranges().await[0].descriptor.has(other));

    store.rescue(Step::Finish).await.unwrap();
    assert_eq!(store.survey().await.unwrap().forced, []);
    until("the range has the replica", async || cluster.ranges().await[0].descriptor.has(other)).await;
}

//! A member that was down gets the entries that it has missed, or a snapshot if that is cheaper.

use kontiki_api::rpc::PutRequest;

use crate::support::{Cluster, http_get, told, wait_for};

async fn write_mebibytes(cluster: &Cluster, leader: usize, count: usize) {
    for number in 0..count {
        let put =
            PutRequest { key: format!("key{number}").into(), value: vec![7; 1 << 20].into(), ..Default::default() };
        wait_for(async || cluster.kv(leader).put(put.clone()).await.map_err(|status| status.to_string())).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_state_is_sent_only_to_a_member_that_has_missed_half_as_much() {
    // Only the leader knows what the others lack, so it must stay the same.
    let mut cluster = Cluster::start(3, &["--election-timeout=3s"]).await;
    let leader = cluster.wait_leader().await;
    let follower = (leader + 1) % 3;

    // The first writes are the whole state, and the later ones a smaller part of it.
    for missed in [48, 24] {
        let endpoint = format!("--endpoints={}", cluster.client_url(follower));
        told(cluster.directory(), &["ctl", "get", "none", &endpoint, "--command-timeout=60s"]);
        cluster.kill(follower);
        // The log is always kept for a follower that has responded recently.
        wait_for(async || {
            let raft = http_get(cluster.client_port(leader), "/ui/raft").await.unwrap();
            raft.contains(r#""active":false"#).then_some(()).ok_or(raft)
        })
        .await;
        write_mebibytes(&cluster, leader, missed).await;
        // This waits for a checkpoint, after which the log is compacted.
        let endpoint = format!("--endpoints={}", cluster.client_url(leader));
        told(cluster.directory(), &["ctl", "snapshot", "save", "saved.db", &endpoint]);
        cluster.start_member(follower).await;
        let snapshots = cluster.log(leader).matches(r#""sending a snapshot""#).count();
        assert_eq!(snapshots, 1, "after {missed} MiB");
    }
}

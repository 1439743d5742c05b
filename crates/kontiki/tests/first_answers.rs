//! The first responses of a restarted member: none before it has caught up with its cluster, and then the current
//! state.

use std::time::Duration;

use futures_util::StreamExt as _;
use kontiki_api::rpc::watch_client::WatchClient;
use kontiki_api::rpc::watch_request::RequestUnion;
use kontiki_api::rpc::{PutRequest, RangeRequest, WatchCreateRequest, WatchRequest, WatchResponse};
use tokio::time::timeout;
use tonic::Streaming;

use crate::support::{Cluster, PATIENCE, http_get, run};

/// Long enough for a response that a member must not send.
const SILENCE: Duration = Duration::from_secs(2);
const KEYS: usize = 200;

async fn put(cluster: &Cluster, member: usize, key: &str, value: &str) -> i64 {
    let request = PutRequest { key: key.to_owned().into(), value: value.to_owned().into(), ..PutRequest::default() };
    let answer = timeout(PATIENCE, cluster.kv(member).put(request)).await.unwrap().unwrap();
    answer.into_inner().header.unwrap().revision
}

/// A read that only uses this member's own data.
fn serializable(key: &str) -> RangeRequest {
    RangeRequest { key: key.to_owned().into(), serializable: true, ..RangeRequest::default() }
}

async fn watch(cluster: &Cluster, member: usize, key: &str) -> Streaming<WatchResponse> {
    let create = WatchCreateRequest { key: key.to_owned().into(), ..WatchCreateRequest::default() };
    let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let requests = futures_util::stream::iter([request]).chain(futures_util::stream::pending());
    timeout(PATIENCE, WatchClient::new(cluster.channel(member)).watch(requests)).await.unwrap().unwrap().into_inner()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restarted_member_serves_its_newest_state_and_no_old_events() {
    let mut cluster = Cluster::start(1, &[]).await;
    let mut revision = 0;
    for number in 0..KEYS {
        revision = put(&cluster, 0, "a", &number.to_string()).await;
    }
    cluster.kill(0);
    cluster.spawn(0);
    // The port is open before the log is replayed; the first request may come at that moment.
    while http_get(cluster.client_port(0), "/version").await.is_err() {
        assert!(cluster.exited(0).is_none(), "{}", cluster.log(0));
    }
    let answer = timeout(PATIENCE, cluster.kv(0).range(serializable("a"))).await.unwrap().unwrap().into_inner();
    assert_eq!(answer.kvs[0].value, (KEYS - 1).to_string());
    assert_eq!(answer.header.unwrap().revision, revision);

    let mut events = watch(&cluster, 0, "a").await;
    let created = timeout(PATIENCE, events.message()).await.unwrap().unwrap().unwrap();
    assert!(created.created && created.events.is_empty());
    let next = put(&cluster, 0, "a", "new").await;
    let first = timeout(PATIENCE, events.message()).await.unwrap().unwrap().unwrap();
    let revisions: Vec<i64> = first.events.iter().map(|event| event.kv.as_ref().unwrap().mod_revision).collect();
    assert_eq!(revisions, [next], "an old event was reported as new");
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_quorum_a_restarted_member_serves_nobody_but_probes() {
    let mut cluster = Cluster::start(3, &[]).await;
    let revision = put(&cluster, 0, "a", "b").await;
    (0..3).for_each(|index| cluster.kill(index));

    cluster.spawn(0);
    let port = cluster.client_port(0);
    while http_get(port, "/version").await.is_err() {
        assert!(cluster.exited(0).is_none(), "{}", cluster.log(0));
    }
    let health = timeout(PATIENCE, http_get(port, "/health")).await.unwrap().unwrap();
    assert!(health.starts_with("HTTP/1.1 503") && health.contains("RAFT NO LEADER"), "{health}");
    assert!(timeout(PATIENCE, http_get(port, "/metrics")).await.unwrap().unwrap().contains("etcd_server_has_leader 0"));
    let unanswered = timeout(SILENCE, cluster.kv(0).range(serializable("a"))).await;
    assert!(unanswered.is_err(), "{unanswered:?}");

    let work = tempfile::tempdir().unwrap();
    let (status, report, _) = run(work.path(), &["ctl", "--endpoints", &cluster.client_url(0), "status"]);
    assert_eq!(status.code(), Some(1));
    assert!(report.contains("has not reached a quorum") && report.contains("start the other members"), "{report}");

    // A waiting request gets its response as soon as the member has caught up.
    let mut client = cluster.kv(0);
    let waiting = tokio::spawn(async move { client.range(serializable("a")).await });
    cluster.spawn(1);
    let answer = timeout(PATIENCE, waiting).await.unwrap().unwrap().unwrap().into_inner();
    assert_eq!(answer.kvs[0].value, "b");
    assert!(answer.header.unwrap().revision >= revision);
}

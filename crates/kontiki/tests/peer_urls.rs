//! Peer URLs: changes to `https` while the cluster runs, and Unix sockets.

use kontiki_api::rpc::cluster_client::ClusterClient;
use kontiki_api::rpc::{MemberAddRequest, MemberListRequest, MemberUpdateRequest, PutRequest};

use crate::support::{Cluster, wait_for};

/// Gives a member an `https` URL, first in the cluster's list of members and then in its flags, and starts it again.
async fn move_to_https(cluster: &mut Cluster, at: usize) {
    let mut client = ClusterClient::new(cluster.channel(at));
    let members = client.member_list(MemberListRequest::default()).await.unwrap().into_inner().members;
    let member = members.iter().find(|member| member.name == format!("m{at}")).unwrap();
    let peer_urls = vec![member.peer_urls[0].replace("http://", "https://")];
    client.member_update(MemberUpdateRequest { id: member.id, peer_urls }).await.unwrap();
    assert!(cluster.terminate(at).await.success(), "{}", cluster.log(at));
    let secure = |flag: String| match flag.strip_prefix("--listen-peer-urls=http:") {
        Some(rest) => format!("--listen-peer-urls=https:{rest}"),
        None => flag,
    };
    let flags = cluster.flags(at).into_iter().map(secure).collect();
    cluster.set_flags(at, flags);
    cluster.start_member(at).await;
}

/// Waits until a member accepts a write.
async fn put(cluster: &Cluster, at: usize, value: &str) {
    let request = PutRequest { key: "a".into(), value: value.to_owned().into(), ..PutRequest::default() };
    let failed = |_| format!("no write at m{at}:\n{}", cluster.log(at));
    wait_for(async || cluster.kv(at).put(request.clone()).await.map_err(failed)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn members_change_to_https_one_after_another_and_the_cluster_stays_usable() {
    let mut cluster = Cluster::start(3, &["--peer-auto-tls"]).await;
    for at in 0..3 {
        move_to_https(&mut cluster, at).await;
        // While another member is down, writes need the member with the new URL.
        let (away, left) = ((at + 1) % 3, (at + 2) % 3);
        assert!(cluster.terminate(away).await.success(), "{}", cluster.log(away));
        put(&cluster, left, &at.to_string()).await;
        cluster.start_member(away).await;
    }
}

/// Gives every member a Unix socket as its peer URL.
fn move_to_paths(cluster: &mut Cluster, scheme: &str) {
    let dir = cluster.directory().to_owned();
    let url = |at: usize| format!("{scheme}://{}", dir.join(format!("peer{at}.sock")).display());
    let all: Vec<String> = (0..cluster.size()).map(|at| format!("m{at}={}", url(at))).collect();
    for at in 0..cluster.size() {
        cluster.add_flag(at, format!("--listen-peer-urls={}", url(at)));
        cluster.add_flag(at, format!("--initial-advertise-peer-urls={}", url(at)));
        cluster.add_flag(at, format!("--initial-cluster={}", all.join(",")));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn members_on_one_machine_may_talk_over_unix_sockets() {
    for (scheme, flags) in [("unix", &[][..]), ("unixs", &["--peer-auto-tls"])] {
        let mut cluster = Cluster::prepare(3, flags);
        move_to_paths(&mut cluster, scheme);
        cluster.start_all().await;
        // Two of three members need each other, and the socket of the member that returns still exists.
        cluster.kill(0);
        put(&cluster, 1, "1").await;
        cluster.start_member(0).await;
        assert!(cluster.terminate(1).await.success());
        put(&cluster, 0, "2").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_member_that_is_alone_runs_without_its_socket() {
    let mut cluster = Cluster::prepare(1, &[]);
    move_to_paths(&mut cluster, "unix");
    cluster.add_flag(0, format!("--listen-peer-urls=unix://{}/missing/peer", cluster.directory().display()));
    cluster.start_member(0).await;
    assert!(cluster.log(0).contains("cannot open the peer socket"), "{}", cluster.log(0));

    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let add =
        MemberAddRequest { peer_urls: vec![format!("http://{}", silent.local_addr().unwrap())], is_learner: true };
    ClusterClient::new(cluster.channel(0)).member_add(add).await.unwrap();
    assert!(cluster.terminate(0).await.success());
    cluster.spawn(0);
    assert!(!cluster.ended(0).await.success());
    assert!(cluster.log(0).lines().last().unwrap().contains("cannot be opened"), "{}", cluster.log(0));
}

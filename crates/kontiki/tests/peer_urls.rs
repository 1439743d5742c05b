//! Peer URLs: changes to `https` while the cluster runs, Unix sockets, unreachable URLs, and URLs of other clusters.

use std::process::Command;
use std::time::Duration;

use kontiki_api::rpc::cluster_client::ClusterClient;
use kontiki_api::rpc::{MemberAddRequest, MemberListRequest, MemberRemoveRequest, MemberUpdateRequest, PutRequest};

use crate::support::{Cluster, free_ports, run, wait_for};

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

async fn member_id(cluster: &Cluster, at: usize) -> u64 {
    wait_for(async || cluster.status(at).await.ok_or_else(|| cluster.log(at))).await.header.unwrap().member_id
}

/// Repeats a command of `kontiki ctl` until it succeeds.
async fn ctl(cluster: &Cluster, words: &[&str]) {
    let endpoints = format!("--endpoints={}", cluster.endpoints().join(","));
    wait_for(async || {
        let (status, output, error) = run(cluster.directory(), &[&["ctl", &endpoints], words].concat());
        if status.success() { Ok(()) } else { Err(output + &error) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_can_only_connect_out_serves_leads_and_votes() {
    let mut cluster = Cluster::prepare(3, &[]);
    cluster.add_flag(2, format!("--listen-peer-urls=http://127.0.0.1:{}", free_ports(1)[0]));
    cluster.start_all().await;
    put(&cluster, 2, "serves").await;
    ctl(&cluster, &["move-leader", &format!("{:x}", member_id(&cluster, 2).await)]).await;
    put(&cluster, 0, "leads").await;
    ctl(&cluster, &["status"]).await;
    cluster.kill(0);
    cluster.kill(2);
    cluster.start_member(2).await;
    put(&cluster, 1, "votes").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_cluster_is_rolled_over_an_old_one() {
    let mut cluster = Cluster::start(3, &[]).await;
    put(&cluster, 0, "old").await;
    for at in 0..3 {
        cluster.kill(at);
        std::fs::remove_dir_all(cluster.data_dir(at)).unwrap();
        cluster.add_flag(at, "--initial-cluster-token=new".to_owned());
        cluster.spawn(at);
        if at == 0 {
            cluster.wait_logged(0, "waiting for a quorum of the initial members").await;
            put(&cluster, 1, "the old cluster still serves").await;
        }
    }
    for at in 0..3 {
        put(&cluster, at, "new").await;
    }
    ctl(&cluster, &["status"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn forced_clones_keep_serving_when_the_original_removes_their_member() {
    let mut original = Cluster::start(3, &[]).await;
    put(&original, 0, "original").await;
    let id = member_id(&original, 0).await;
    assert!(original.terminate(0).await.success());
    let [mut early, mut late] = [(); 2].map(|()| {
        let clone = Cluster::prepare(1, &["--force-new-cluster"]);
        let copied = Command::new("cp").arg("-a").arg(original.data_dir(0)).arg(clone.data_dir(0)).status();
        assert!(copied.unwrap().success());
        clone
    });
    original.start_member(0).await;
    early.start_member(0).await;

    let mut client = ClusterClient::new(original.channel(1));
    wait_for(async || client.member_remove(MemberRemoveRequest { id }).await.map_err(|error| error.to_string())).await;
    original.ended(0).await;
    late.start_member(0).await;
    tokio::time::sleep(Duration::from_secs(3)).await; // longer than the interval at which former peers are probed
    for clone in [&early, &late] {
        clone.wait_logged(0, "continuing as an independent clone").await;
        put(clone, 0, "clone").await;
        let log = clone.log(0);
        assert!(!log.contains("stopped serving") && !log.contains("connected to peer"), "{log}");
    }
    put(&original, 1, "original").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_waits_with_a_mistaken_token_is_no_split_brain_and_joins_without_the_token() {
    let mut cluster = Cluster::prepare(3, &[]);
    let remove_token = |cluster: &mut Cluster, at: usize| {
        let mut flags = cluster.flags(at);
        flags.retain(|flag| !flag.starts_with("--initial-cluster-token"));
        cluster.set_flags(at, flags);
    };
    for at in 0..2 {
        remove_token(&mut cluster, at);
        cluster.spawn(at);
    }
    put(&cluster, 0, "two").await;
    cluster.spawn(2);
    cluster.wait_logged(2, "waiting for a quorum of the initial members").await;
    tokio::time::sleep(Duration::from_secs(3)).await; // time for several connection attempts and probes
    for at in 0..3 {
        assert!(!cluster.log(at).contains("split brain"), "{}", cluster.log(at));
    }
    cluster.kill(2);
    remove_token(&mut cluster, 2);
    cluster.start_member(2).await;
    put(&cluster, 2, "three").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forced_member_that_cannot_be_reached_reports_former_members_until_they_stop() {
    let mut cluster = Cluster::prepare(3, &[]);
    cluster.add_flag(2, format!("--listen-peer-urls=http://127.0.0.1:{}", free_ports(1)[0]));
    cluster.start_all().await;
    put(&cluster, 2, "together").await;
    cluster.terminate(2).await;
    cluster.add_flag(2, "--force-new-cluster".to_owned());
    cluster.spawn(2);
    cluster.wait_logged(2, "a former member is still running").await;
    put(&cluster, 2, "forced").await;
    cluster.kill(0);
    cluster.kill(1);
    cluster.wait_logged(2, "split brain cleared").await;
}

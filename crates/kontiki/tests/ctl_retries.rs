//! `kontiki ctl` waits and retries where scripts that were written for etcdctl expect it to.

use std::path::PathBuf;
use std::time::Duration;

use crate::support::{Cluster, Process, eventually, free_ports, kontiki, run, told, until};

/// Starts a command against the first member. Returns its process and the file with its output.
fn start_ctl(cluster: &Cluster, command: &str) -> (Process, PathBuf) {
    let log = cluster.directory().join(format!("{command}.log"));
    let mut ctl = kontiki();
    ctl.args(["ctl", "--endpoints", &cluster.client_url(0)]).args(command.split(' '));
    (Process::with_log(&mut ctl, &log), log)
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_wait_for_a_member_that_starts_within_the_command_timeout() {
    let mut cluster = Cluster::prepare(1, &[]);
    let waiting = ["put a 1", "get a", "endpoint health", "endpoint status", "endpoint hashkv", "defrag"]
        .map(|command| start_ctl(&cluster, &format!("{command} --dial-timeout=500ms --command-timeout=60s")));
    tokio::time::sleep(Duration::from_millis(1_500)).await;
    cluster.start_member(0).await;
    for (mut process, log) in waiting {
        assert!(process.ended().success(), "{}: {}", log.display(), std::fs::read_to_string(&log).unwrap());
    }
}

#[test]
fn a_member_that_never_starts_is_reported_as_a_timeout_with_its_cause() {
    let cluster = Cluster::prepare(1, &[]);
    for command in ["get a", "endpoint health"] {
        let (mut process, log) = start_ctl(&cluster, &format!("{command} --dial-timeout=1s --command-timeout=1s"));
        assert!(!process.ended().success());
        let output = std::fs::read_to_string(log).unwrap();
        assert!(output.contains("context deadline exceeded") && output.contains("connection refused"), "{output}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_keep_alive_outlasts_an_outage_that_is_shorter_than_the_lease() {
    let mut cluster = Cluster::start(1, &[]).await;
    let granted = told(cluster.directory(), &["ctl", "--endpoints", &cluster.client_url(0), "lease", "grant", "21"]);
    let lease = granted.split(' ').nth(1).unwrap();
    let (mut keeper, log) = start_ctl(&cluster, &format!("lease keep-alive {lease} --command-timeout=2s"));
    let renewals = || std::fs::read_to_string(&log).unwrap().matches("keepalived").count();
    until("the lease is renewed", || renewals() > 0);
    cluster.kill(0);
    // The next renewal is due after seven seconds, and times out after two more.
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert_eq!(keeper.exited(), None);
    let before = renewals();
    cluster.start_member(0).await;
    until("the lease is renewed again", || renewals() > before);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_keep_alive_moves_from_a_hung_member_to_the_next_endpoint() {
    let cluster = Cluster::start(3, &[]).await;
    let leader = cluster.wait_leader().await;
    let follower = (leader + 1) % 3;
    let endpoints = format!("--endpoints={},{}", cluster.client_url(follower), cluster.client_url(leader));
    let granted = told(cluster.directory(), &["ctl", &endpoints, "lease", "grant", "18"]);
    let lease = granted.split(' ').nth(1).unwrap();
    let log = cluster.directory().join("keep-alive.log");
    let mut ctl = kontiki();
    // Otherwise a failed ping could close the connection in time.
    ctl.args(["ctl", &endpoints, "--keepalive-time=60s", "lease", "keep-alive", lease]);
    let _keeper = Process::with_log(&mut ctl, &log);
    let renewals = || std::fs::read_to_string(&log).unwrap().matches("keepalived").count();
    until("the lease is renewed", || renewals() > 0);
    cluster.pause(follower);
    let before = renewals();
    until("another member renews the lease", || renewals() > before);
    cluster.resume(follower);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_learner_among_the_endpoints_is_skipped() {
    let cluster = Cluster::start(1, &[]).await;
    let dir = cluster.directory();
    let voter = cluster.client_url(0);
    let ports = free_ports(2);
    let learner = format!("http://127.0.0.1:{}", ports[0]);
    let peer = format!("http://127.0.0.1:{}", ports[1]);
    let added = told(dir, &["ctl", "--endpoints", &voter, "member", "add", "new", "--learner", "--peer-urls", &peer]);
    let variables = added.lines().filter(|line| line.starts_with("ETCD_")).filter_map(|line| line.split_once('='));
    let mut server = kontiki();
    server.current_dir(dir).envs(variables.map(|(name, value)| (name, value.trim_matches('"'))));
    server.args(["server", "--listen-peer-urls", &peer]);
    server.args(["--listen-client-urls", &learner, "--advertise-client-urls", &learner]);
    let _server = Process::with_log(&mut server, &dir.join("learner.log"));
    eventually(|| {
        let (_, _, error) = run(dir, &["ctl", "--endpoints", &learner, "put", "a", "1"]);
        if error.contains("not supported for learner") { Ok(()) } else { Err(error) }
    });

    let ctl = |command: &str| {
        let line = format!("ctl --endpoints {learner},{voter} --command-timeout=60s {command}");
        told(dir, &line.split(' ').collect::<Vec<_>>())
    };
    assert_eq!(ctl("put a 1"), "OK\n");
    assert_eq!(ctl("get a --stream"), "a\n1\n");
    ctl("user add root:secret");
    ctl("auth enable");
    assert_eq!(ctl("--user root:secret get a"), "a\n1\n");
}

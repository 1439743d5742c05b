//! Runs `kontiki ctl` against real members, for everything that unit tests cannot check.

use std::process::{ExitStatus, Stdio};
use std::time::{Duration, Instant};

use kontiki_api::rpc::LeaseKeepAliveResponse;
use prost::Message as _;
use rustix::process::Signal;

use crate::effort;
use crate::support::{Cluster, Process, kontiki, run, until};

/// Runs `kontiki ctl` against all members of a cluster.
fn ctl(cluster: &Cluster, words: &[&str]) -> (ExitStatus, String, String) {
    let directory = tempfile::tempdir().unwrap();
    let endpoints = format!("--endpoints={}", cluster.endpoints().join(","));
    let words: Vec<&str> = ["ctl", &endpoints].into_iter().chain(words.iter().copied()).collect();
    run(directory.path(), &words)
}

/// The output of a command that must succeed.
fn said(cluster: &Cluster, words: &[&str]) -> String {
    let (status, out, err) = ctl(cluster, words);
    assert!(status.success(), "{words:?}: {err}");
    out
}

/// Runs `kontiki ctl` with these variables, and returns its exit code, output and errors.
fn with_variables(variables: &[(&str, &str)], words: &[&str]) -> (i32, String, String) {
    let mut command = kontiki();
    command.arg("ctl").args(words).envs(variables.iter().copied()).stdin(Stdio::null());
    let output = command.output().unwrap();
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
    (output.status.code().unwrap(), text(output.stdout), text(output.stderr))
}

/// Starts `kontiki` and leaves it running, with its output in a file.
fn started(words: &[&str], out: &std::path::Path) -> Process {
    let file = std::fs::File::create(out).unwrap();
    Process::start(kontiki().args(words).stdin(Stdio::null()).stdout(file))
}

#[tokio::test(flavor = "multi_thread")]
async fn locks_run_commands_and_end_with_their_code() {
    let cluster = Cluster::start(1, &[]).await;
    let out = said(&cluster, &["lock", "door", "--", "sh", "-c", "echo $ETCD_LOCK_KEY"]);
    assert!(out.starts_with("door/"), "{out}");
    let (status, _, err) = ctl(&cluster, &["lock", "door", "--", "sh", "-c", "exit 7"]);
    assert_eq!(status.code(), Some(7));
    assert_eq!(err, "Error: exit status 7\n");
    assert_eq!(said(&cluster, &["get", "door", "--prefix"]), "", "both are free again");
    assert_eq!(said(&cluster, &["lease", "list"]), "found 0 leases\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_election_is_won_watched_and_given_up() {
    let cluster = Cluster::start(1, &[]).await;
    let directory = tempfile::tempdir().unwrap();
    let endpoint = format!("--endpoints={}", cluster.client_url(0));
    let (won, seen) = (directory.path().join("won"), directory.path().join("seen"));
    let mut leader = started(&["ctl", &endpoint, "elect", "captain", "ahab"], &won);
    let mut listener = started(&["ctl", &endpoint, "elect", "-l", "captain"], &seen);
    for path in [&won, &seen] {
        until("the election is won and seen", || std::fs::read_to_string(path).unwrap().ends_with("\nahab\n"));
    }
    assert!(leader.end(Signal::INT).success());
    assert!(listener.end(Signal::INT).success());
    assert_eq!(said(&cluster, &["get", "captain", "--prefix"]), "");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_status_of_a_cluster_tells_what_is_wrong() {
    let mut cluster = Cluster::start(3, &[]).await;
    cluster.wait_leader().await;
    let out = said(&cluster, &["status"]);
    assert!(out.contains("is healthy.\n3 of 3 voting members are responding"), "{out}");
    assert!(out.contains("The cluster can tolerate one member failure"), "{out}");
    let leader = cluster.wait_leader().await;
    cluster.kill((leader + 1) % 3);
    let (status, out, _) = ctl(&cluster, &["status"]);
    assert_eq!(status.code(), Some(1), "{out}");
    assert!(out.contains("2 of 3 voting members are responding") && out.contains("cannot be reached"), "{out}");
    let (status, out, _) = ctl(&cluster, &["status", "-w", "json"]);
    assert_eq!(status.code(), Some(1));
    assert!(out.starts_with("{\"healthy\":false,") && out.contains("\"failuresSurvived\":0"), "{out}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mirror_has_what_was_there_and_what_comes() {
    let (source, copy) = (Cluster::start(1, &[]).await, Cluster::start(1, &[]).await);
    for key in ["a/1", "a/2", "b/1"] {
        said(&source, &["put", key, "x"]);
    }
    let directory = tempfile::tempdir().unwrap();
    let (endpoint, target) = (format!("--endpoints={}", source.client_url(0)), copy.client_url(0));
    let words = ["ctl", &endpoint, "make-mirror", &target, "--prefix=a/", "--dest-prefix=c/"];
    let mut mirror = started(&words, &directory.path().join("out"));
    until("what was there is copied", || said(&copy, &["get", "", "--prefix"]) == "c/1\nx\nc/2\nx\n");
    said(&source, &["put", "a/3", "y"]);
    said(&source, &["del", "a/1"]);
    until("what comes is copied", || said(&copy, &["get", "", "--prefix"]) == "c/2\nx\nc/3\ny\n");
    assert!(mirror.end(Signal::INT).success());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_goes_on_and_a_lease_is_kept_when_a_member_goes_away() {
    let mut cluster = Cluster::start(3, &[]).await;
    let directory = tempfile::tempdir().unwrap();
    let endpoints = format!("--endpoints={}", cluster.endpoints().join(","));
    let out = directory.path().join("out");
    let mut held = started(&["ctl", &endpoints, "lock", "door", "--ttl=3"], &out);
    until("the lock is held", || std::fs::read_to_string(&out).unwrap().starts_with("door/"));
    let follower = (cluster.wait_leader().await + 1) % 3;
    cluster.kill(follower);
    std::thread::sleep(Duration::from_secs(5)); // longer than the lease's time to live
    assert!(said(&cluster, &["get", "door", "--prefix", "--keys-only"]).starts_with("door/"), "the lock was lost");
    assert!(held.end(Signal::INT).success());
}

#[tokio::test(flavor = "multi_thread")]
async fn endpoints_and_variables_as_people_write_them() {
    let cluster = Cluster::start(1, &[]).await;
    said(&cluster, &["put", "a", "1"]);
    let url = cluster.client_url(0);
    let port = url.rsplit(':').next().unwrap();
    for endpoints in [
        format!(" {url} "),
        format!("127.0.0.1:1, {url}"),
        format!("{url},"),
        format!("\"{url}\""),
        format!(":{port}"),
        url.replace("http", "HTTP"),
    ] {
        let (code, out, err) = with_variables(&[("ETCDCTL_ENDPOINTS", &endpoints)], &["get", "a"]);
        assert_eq!((code, out.as_str(), err.as_str()), (0, "a\n1\n", ""), "{endpoints:?}");
    }
    let names = "USER PASSWORD CACERT CERT KEY WRITE_OUT DIAL_TIMEOUT COMMAND_TIMEOUT KEEPALIVE_TIME MAX_RECV_BYTES \
                 INSECURE_TRANSPORT INSECURE_SKIP_TLS_VERIFY HEX DEBUG DISCOVERY_SRV AUTH_JWT_TOKEN WATCH_KEY API";
    let names: Vec<String> = names.split_whitespace().map(|name| format!("ETCDCTL_{name}")).collect();
    let mut variables: Vec<(&str, &str)> = names.iter().map(|name| (name.as_str(), "")).collect();
    variables.push(("ETCDCTL_ENDPOINTS", &url));
    assert_eq!(
        with_variables(&variables, &["get", "a"]),
        (0, "a\n1\n".into(), String::new()),
        "empty ones are not set"
    );

    let variables = [("ETCDCTL_DIAL_TIMEOUT", "5"), ("ETCDCTL_CA_FILE", "/none")];
    let (code, out, err) = with_variables(&variables, &["--endpoints", &url, "get", "a"]);
    assert_eq!((code, out.as_str()), (0, "a\n1\n"), "{err}");
    assert!(err.contains("ETCDCTL_DIAL_TIMEOUT is ignored") && err.contains("did you mean ETCDCTL_CACERT?"), "{err}");

    let twice =
        ["--endpoints=127.0.0.1:1", "--endpoints", &url, "--dial-timeout=0", "get", "b", "--limit=1", "--limit=2"];
    assert_eq!(with_variables(&[], &twice), (0, String::new(), String::new()));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_endpoint_of_no_use_is_explained_at_once() {
    let cluster = Cluster::start(1, &[]).await;
    let url = cluster.client_url(0);
    let peer = cluster.flags(0).iter().find_map(|flag| flag.strip_prefix("--listen-peer-urls=").map(str::to_owned));
    let refused = "http://127.0.0.1:1".to_string();
    for (endpoint, reason) in [
        (url.replace("http", "https"), format!("does not use TLS: use the endpoint {url}")),
        (peer.unwrap(), "peer port, not a client port: clients usually connect to port 2379".to_string()),
        (refused.clone(), "nothing is listening on port 1".to_string()),
        ("ftp://a:1".to_string(), "unknown scheme ftp://".to_string()),
    ] {
        // Only a refused connection is worth waiting for.
        let timeout = if endpoint == refused { "--command-timeout=1s" } else { "--command-timeout=5s" };
        let start = Instant::now();
        let (code, _, err) = with_variables(&[("ETCDCTL_ENDPOINTS", &endpoint)], &["get", "a", timeout]);
        assert!(code == 2 && err.to_lowercase().contains(&reason.to_lowercase()), "{endpoint}: {err}");
        assert!(start.elapsed() < effort::time_limit(Duration::from_secs(4)), "{endpoint}: {:?}", start.elapsed());
        let (code, out, _) = with_variables(&[("ETCDCTL_ENDPOINTS", &endpoint)], &["status"]);
        assert!(code == 1 && out.to_lowercase().contains(&reason.to_lowercase()), "{endpoint}: {out}");
        assert!(out.contains("Cluster health is unknown") && !out.contains("writes"), "nobody could be asked: {out}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_with_tls_is_found_by_what_the_messages_say() {
    let mut cluster = Cluster::prepare(1, &["--auto-tls"]);
    let plain = cluster.client_url(0);
    let secure = plain.replace("http", "https");
    cluster.add_flag(0, format!("--listen-client-urls={secure}"));
    cluster.add_flag(0, format!("--advertise-client-urls={secure}"));
    cluster.spawn(0);
    let words = ["--endpoints", &secure, "--insecure-skip-tls-verify", "put", "a", "1"];
    until("the member serves", || with_variables(&[], &words).0 == 0);

    let (code, _, err) = with_variables(&[], &["--endpoints", &plain, "get", "a"]);
    assert!(code == 2 && err.contains("expects TLS") && err.contains(&secure), "{err}");
    let (code, _, err) = with_variables(&[], &["--endpoints", &secure, "get", "a"]);
    assert!(code == 2 && err.contains("--insecure-skip-tls-verify"), "{err}");
    let (_, out, _) = with_variables(&[], &["--endpoints", &secure, "status"]);
    assert!(out.contains("Cluster health is unknown") && out.contains("--insecure-skip-tls-verify"), "{out}");
}

/// Serves one connection as etcd's proxy does: a stream of renewals ends without a response when its client closes the
/// stream of requests.
async fn serve_as_proxy(stream: tokio::net::TcpStream) {
    let mut connection = h2::server::handshake(stream).await.unwrap();
    while let Some(Ok((request, mut respond))) = connection.accept().await {
        let head = http::Response::builder().header("content-type", "application/grpc");
        if !request.uri().path().ends_with("/LeaseKeepAlive") {
            let unknown = head.header("grpc-status", "12").body(()).unwrap();
            respond.send_response(unknown, true).unwrap();
            continue;
        }
        tokio::spawn(async move {
            let mut requests = request.into_body();
            requests.data().await.unwrap().unwrap();
            if let Ok(None) = tokio::time::timeout(Duration::from_millis(200), requests.data()).await {
                let cancelled = head.header("grpc-status", "1").header("grpc-message", "context canceled");
                respond.send_response(cancelled.body(()).unwrap(), true).unwrap();
                return;
            }
            let renewed = LeaseKeepAliveResponse { id: 7, ttl: 9, header: None }.encode_to_vec();
            let frame = [&[0, 0, 0, 0, u8::try_from(renewed.len()).unwrap()], renewed.as_slice()].concat();
            let mut answers = respond.send_response(head.body(()).unwrap(), false).unwrap();
            answers.send_data(frame.into(), false).unwrap();
            let _ = requests.data().await; // the client closes the connection after the response
        });
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lease_is_renewed_behind_a_proxy() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(serve_as_proxy(stream));
        }
    });
    let words = ["--endpoints", &endpoint, "lease", "keep-alive", "--once", "7"];
    let (code, out, err) = with_variables(&[], &words);
    assert_eq!((code, out.as_str()), (0, "lease 0000000000000007 keepalived with TTL(9)\n"), "{err}");
}

#[test]
fn what_works_on_files_needs_no_certificates() {
    let variables = [("ETCDCTL_CACERT", "/none"), ("ETCDCTL_CERT", "/none"), ("ETCDCTL_ENDPOINTS", "ftp://x")];
    for words in [&["version"][..], &["completion", "bash"], &["options"]] {
        assert_eq!(with_variables(&variables, words).0, 0, "{words:?}");
    }
    let (code, _, err) = with_variables(&variables, &["snapshot", "status", "/no/such/file"]);
    assert!(code == 1 && err.contains("/no/such/file"), "{err}");
    let (code, _, err) = with_variables(&variables, &["get", "a"]);
    assert!(code == 128 && err.contains("--cacert (or ETCDCTL_CACERT): /none"), "{err}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mirror_from_a_revision_on_copies_only_what_came_since() {
    let (source, copy) = (Cluster::start(1, &[]).await, Cluster::start(1, &[]).await);
    for key in ["a", "b", "c"] {
        said(&source, &["put", key, "x"]);
    }
    let directory = tempfile::tempdir().unwrap();
    let (endpoint, target) = (format!("--endpoints={}", source.client_url(0)), copy.client_url(0));
    let mut mirror = started(&["ctl", &endpoint, "make-mirror", &target, "--rev=3"], &directory.path().join("out"));
    until("the later ones are copied", || said(&copy, &["get", "", "--prefix"]) == "b\nx\nc\nx\n");
    assert!(mirror.end(Signal::INT).success());
}

#[test]
fn scripts_for_shells_and_the_list_of_options() {
    let directory = tempfile::tempdir().unwrap();
    for shell in ["bash", "zsh", "fish", "powershell"] {
        let (status, out, _) = run(directory.path(), &["ctl", "completion", shell]);
        assert!(status.success() && out.contains("make-mirror"), "{shell}");
    }
    let (status, out, _) = run(directory.path(), &["ctl", "options"]);
    assert!(status.success() && out.contains("--insecure-skip-tls-verify"), "{out}");
}

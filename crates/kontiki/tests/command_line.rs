//! Tests of the command line: output, exit codes and error messages.

use std::net::TcpListener;

use kontiki_api::rpc::{PutRequest, RangeRequest};

use crate::support::{self, Cluster, http_get, run};

/// Starts the server with invalid flags, and returns its error message.
fn refused(arguments: &[&str]) -> String {
    let directory = tempfile::tempdir().unwrap();
    let (status, _, error) = run(directory.path(), arguments);
    assert_eq!(status.code(), Some(1), "{arguments:?}: {error}");
    error
}

#[test]
fn the_version_is_printed_as_etcd_prints_it() {
    let directory = tempfile::tempdir().unwrap();
    for arguments in [&["--version"][..], &["version"], &["server", "--version"]] {
        let (status, out, _) = run(directory.path(), arguments);
        assert!(status.success());
        assert!(out.starts_with("etcd Version: 3.7"), "{out}");
        assert_eq!(out.lines().count(), 5, "{out}");
    }
}

#[test]
fn help_of_the_server_is_found_in_every_way() {
    let directory = tempfile::tempdir().unwrap();
    for arguments in [&["help", "server"][..], &["server", "-h"], &["server", "--help"], &["--name=a", "--help"]] {
        let (status, out, error) = run(directory.path(), arguments);
        assert!(status.success(), "{arguments:?}: {error}");
        assert!(out.contains("--listen-client-urls") && !out.contains("--max-wals"), "{arguments:?}: {out}");
    }
    let (_, out, _) = run(directory.path(), &["server", "--help-all"]);
    assert!(out.contains("--listen-client-urls") && out.contains("--max-wals"), "{out}");
    let (_, out, _) = run(directory.path(), &["help"]);
    assert!(out.contains("completion") && out.contains("behaves like `kontiki server`"), "{out}");
    let sharded = out.split("\n\n").find(|group| group.starts_with("Commands for the sharded store:")).unwrap();
    assert!(
        sharded.contains("  ranges ") && !sharded.contains("  ctl ") && out.starts_with("Kontiki provides"),
        "{out}"
    );
}

#[test]
fn a_wrong_command_is_answered_with_the_right_one() {
    let directory = tempfile::tempdir().unwrap();
    for (word, expected) in [
        ("serve", "`kontiki server`"),
        ("start", "kontiki server"),
        ("get", "kontiki ctl get"),
        ("member", "kontiki ctl member"),
        ("grpc-proxy", "is not part of Kontiki"),
    ] {
        let (status, _, error) = run(directory.path(), &[word, "a"]);
        assert_eq!(status.code(), Some(2), "{word}: {error}");
        assert!(error.contains(expected), "{word}: {error}");
    }
}

#[test]
fn shells_complete_commands_and_the_flags_of_the_server() {
    let directory = tempfile::tempdir().unwrap();
    for shell in ["bash", "zsh", "fish", "powershell", "elvish"] {
        let (status, out, error) = run(directory.path(), &["completion", shell]);
        assert!(status.success(), "{shell}: {error}");
        for word in ["make-mirror", "initial-advertise-peer-urls", "check-config", "existing"] {
            assert!(out.contains(word), "{shell}: {word}");
        }
    }
}

#[test]
fn settings_are_checked_without_a_start() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("etcd.yml");
    std::fs::write(&path, "name: m0\ndebug: true\nlisten-client-urls: http://127.0.0.1:1\n").unwrap();
    let arguments = ["server", "--check-config", "--config-file", path.to_str().unwrap()];
    let (status, out, error) = run(directory.path(), &arguments);
    assert!(status.success(), "{error}");
    assert_eq!(out, "listen-client-urls: \"http://127.0.0.1:1\"\nname: m0\n");
    assert!(error.contains("line 2: unknown key \"debug\""), "{error}");
    std::fs::write(&path, "election-timeout: 1\n").unwrap();
    let (status, out, error) = run(directory.path(), &arguments);
    assert_eq!((status.code(), out.as_str()), (Some(1), ""), "{error}");
    assert!(error.contains("--election-timeout"), "{error}");
    assert!(!directory.path().join("m0.etcd").exists(), "nothing is written");
}

#[test]
fn a_check_rejects_a_number_of_cores_that_a_start_would_reject() {
    let directory = tempfile::tempdir().unwrap();
    for command in ["server", "store"] {
        let mut check = std::process::Command::new(crate::support::program());
        check.current_dir(directory.path()).args([command, "--check-config", "--data-dir", "data"]);
        let out = check.env("KONTIKI_CORES", "many").output().unwrap();
        assert!(!out.status.success() && String::from_utf8_lossy(&out.stderr).contains("KONTIKI_CORES"), "{out:?}");
    }
}

/// Scripts call `etcdctl`, and containers call the path of `etcd`.
#[test]
fn the_program_answers_to_the_names_of_etcds_programs() {
    let directory = tempfile::tempdir().unwrap();
    let etcdctl = directory.path().join("etcdctl");
    std::os::unix::fs::symlink(crate::support::program(), &etcdctl).unwrap();
    let out = std::process::Command::new(&etcdctl).arg("version").output().unwrap();
    assert!(String::from_utf8_lossy(&out.stdout).starts_with("etcdctl version: "), "{out:?}");
    let (status, out, _) = run(directory.path(), &["/usr/local/bin/etcd", "--version"]);
    assert!(status.success() && out.starts_with("etcd Version: "), "{out}");
}

#[test]
fn a_mistyped_flag_ends_the_program_with_a_suggestion() {
    assert!(refused(&["--data-dri=x"]).contains("did you mean --data-dir?"));
    assert!(refused(&["server", "--data-dri=x"]).contains("did you mean --data-dir?"));
}

#[test]
fn half_a_certificate_is_refused() {
    assert!(refused(&["--cert-file=server.crt"]).contains("--key-file: is required when --cert-file is set"));
}

#[test]
fn a_port_in_use_is_named_with_its_flag_and_nothing_is_written() {
    let held = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", held.local_addr().unwrap());
    let directory = tempfile::tempdir().unwrap();
    let listen = format!("--listen-client-urls={url}");
    let advertise = format!("--advertise-client-urls={url}");
    let (status, _, error) = run(directory.path(), &[&listen, &advertise]);
    assert_eq!(status.code(), Some(1));
    assert!(error.contains("--listen-client-urls") && error.contains(&url), "{error}");
    assert!(!directory.path().join("default.etcd").exists());
}

#[test]
fn an_initial_cluster_that_does_not_fit_is_explained() {
    assert!(refused(&["--name=a", "--initial-cluster=b=http://127.0.0.1:2380"]).contains("does not list this member"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_says_that_it_is_ready_and_stops_when_asked() {
    let mut cluster = Cluster::start(1, &[]).await;
    let port = cluster.client_url(0).rsplit(':').next().unwrap().parse().unwrap();
    assert!(http_get(port, "/version").await.unwrap().contains("etcdserver"));
    cluster.wait_logged(0, "\"msg\":\"ready to serve client requests\"").await;
    let (_, version, _) = run(tempfile::tempdir().unwrap().path(), &["--version"]);
    let commit = version.lines().find_map(|line| line.strip_prefix("Git SHA: ")).unwrap();
    assert!(cluster.log(0).contains(&format!("\"git-sha\":\"{commit}\"")), "{commit}: {}", cluster.log(0));
    let status = cluster.terminate(0).await;
    assert!(status.success(), "{status}: {}", cluster.log(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_data_directory_in_use_is_refused() {
    let cluster = Cluster::start(1, &[]).await;
    let data_dir = format!("--data-dir={}", cluster.data_dir(0).display());
    let ports = support::free_ports(2);
    let urls = [
        format!("--listen-client-urls=http://127.0.0.1:{}", ports[0]),
        format!("--advertise-client-urls=http://127.0.0.1:{}", ports[0]),
        format!("--listen-peer-urls=http://127.0.0.1:{}", ports[1]),
        format!("--initial-advertise-peer-urls=http://127.0.0.1:{}", ports[1]),
    ];
    let arguments: Vec<&str> = ["--name=m0", &data_dir].into_iter().chain(urls.iter().map(String::as_str)).collect();
    let error = refused(&arguments);
    assert!(error.contains("in use"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_is_asked_to_stop_hands_over_and_nothing_is_lost() {
    let mut cluster = Cluster::start(3, &[]).await;
    let leader = cluster.wait_leader().await;
    let (other, third) = ((leader + 1) % 3, (leader + 2) % 3);
    let put = PutRequest { key: "boat".into(), value: "Fram".into(), ..PutRequest::default() };
    cluster.kv(other).put(put).await.unwrap();

    assert!(cluster.terminate(leader).await.success(), "{}", cluster.log(leader));
    let successor = cluster.wait_leader().await;
    assert_ne!(successor, leader);
    for index in [other, third] {
        cluster.wait_ready(index).await;
        let get = RangeRequest { key: "boat".into(), ..RangeRequest::default() };
        let answer = cluster.kv(index).range(get).await.unwrap().into_inner();
        assert_eq!(answer.kvs[0].value.as_ref(), b"Fram");
    }

    cluster.start_member(leader).await;
    let revision = answer_revision(&cluster, successor).await;
    let mut hashes = Vec::new();
    for index in 0..3 {
        hashes.push(cluster.hash_kv(index, revision).await.unwrap().hash);
    }
    assert!(hashes.iter().all(|hash| *hash == hashes[0]), "members disagree: {hashes:?}");
}

async fn answer_revision(cluster: &Cluster, index: usize) -> i64 {
    cluster.status(index).await.and_then(|status| status.header).map(|header| header.revision).unwrap()
}

/// The data directory of a stopped member that contains a value.
async fn with_data() -> Cluster {
    let mut cluster = Cluster::start(1, &[]).await;
    let put = PutRequest { key: "boat".into(), value: "Fram".into(), ..PutRequest::default() };
    cluster.kv(0).put(put).await.unwrap();
    cluster.kill(0);
    cluster
}

/// The error message of a member that must end by itself with status 1.
async fn refusal(cluster: &mut Cluster, index: usize) -> String {
    let status = cluster.ended(index).await;
    let text = cluster.log(index);
    assert_eq!(status.code(), Some(1), "{text}");
    assert!(!text.contains("panicked"), "{text}");
    text
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_with_data_starts_with_bare_flags() {
    let mut cluster = with_data().await;
    let mut flags = cluster.flags(0);
    flags.retain(|flag| !["--initial", "--name", "--listen-peer"].iter().any(|start| flag.starts_with(start)));
    cluster.set_flags(0, flags);
    let port = support::free_ports(1)[0];
    cluster.add_flag(0, format!("--listen-peer-urls=http://127.0.0.1:{port}"));
    cluster.start_member(0).await;
    let get = RangeRequest { key: "boat".into(), ..RangeRequest::default() };
    assert_eq!(cluster.kv(0).range(get).await.unwrap().into_inner().kvs[0].value.as_ref(), b"Fram");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_or_newer_identity_is_told_with_its_path() {
    let mut cluster = with_data().await;
    let path = cluster.data_dir(0).join("member/identity");
    let whole = std::fs::read_to_string(&path).unwrap();
    for (wrong, expected) in [
        (whole.replacen("token test", "token best", 1), "the identity file is corrupt"),
        (whole.replacen("identity 3", "identity 9", 1), "format 9, from a newer version"),
        (whole.replacen("identity 3", "identity 1", 1), "format 1, from an older version"),
        (String::new(), "not a Kontiki identity file"),
    ] {
        std::fs::write(&path, wrong).unwrap();
        cluster.spawn(0);
        let text = refusal(&mut cluster, 0).await;
        assert!(text.contains(expected) && text.contains("member/identity"), "{expected}: {text}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_whose_headers_are_all_lost_is_told_with_its_path() {
    let mut cluster = with_data().await;
    let log = cluster.data_dir(0).join("member/wal");
    let files: Vec<_> = std::fs::read_dir(&log).unwrap().map(|entry| entry.unwrap().path()).collect();
    let first = files.iter().filter(|path| path.extension().is_some_and(|end| end == "log")).min().unwrap();
    for file in files.iter().filter(|path| path.file_stem() == first.file_stem()) {
        let mut bytes = std::fs::read(file).unwrap();
        bytes[20] ^= 0xff; // in the segment and in its ledger
        std::fs::write(file, bytes).unwrap();
    }
    cluster.spawn(0);
    let text = refusal(&mut cluster, 0).await;
    assert!(text.contains("is corrupt at byte") && text.contains(first.to_str().unwrap()), "{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_state_file_without_a_header_is_rebuilt_from_the_log() {
    let mut cluster = with_data().await;
    let state = cluster.data_dir(0).join("member/state/state.redb");
    let mut bytes = std::fs::read(&state).unwrap();
    let header = bytes.len().min(64 << 10);
    bytes[..header].fill(0x5a);
    std::fs::write(&state, bytes).unwrap();
    cluster.start_member(0).await;
    cluster.wait_logged(0, "the state file is corrupt").await;
    let get = RangeRequest { key: "boat".into(), ..RangeRequest::default() };
    assert_eq!(cluster.kv(0).range(get).await.unwrap().into_inner().kvs[0].value.as_ref(), b"Fram");
}

#[tokio::test(flavor = "multi_thread")]
async fn members_that_disagree_on_their_cluster_say_so_and_can_be_corrected() {
    for wrong in ["--initial-cluster-token=other", "list"] {
        let mut cluster = Cluster::prepare(2, &[]);
        let right = cluster.flags(1);
        let flag = match wrong {
            "list" => {
                let list = right.iter().find(|flag| flag.starts_with("--initial-cluster=")).unwrap();
                format!("{list},m2=http://127.0.0.1:{}", support::free_ports(1)[0])
            }
            token => token.to_owned(),
        };
        cluster.add_flag(1, flag);
        (0..2).for_each(|index| cluster.spawn(index));
        for index in 0..2 {
            cluster.wait_logged(index, "waiting for a quorum of the initial members").await;
            assert!(cluster.log(index).contains("cluster id mismatch"), "{}", cluster.log(index));
        }
        // Only the misconfigured member needs a restart.
        cluster.kill(1);
        cluster.set_flags(1, right);
        cluster.spawn(1);
        cluster.wait_ready(1).await;
        assert!(cluster.log(1).contains("never joined a cluster"), "{}", cluster.log(1));
    }
}

#[test]
fn a_command_line_that_ctl_cannot_read_ends_it_with_etcdctls_codes() {
    let directory = tempfile::tempdir().unwrap();
    let (status, _, error) = run(directory.path(), &["ctl", "--no-such-flag", "get", "a"]);
    assert_eq!(status.code(), Some(1), "{error}");
    let (status, _, error) = run(directory.path(), &["ctl", "put", "key"]);
    assert_eq!(status.code(), Some(128), "{error}");
    assert!(error.contains("standard input is empty"), "{error}");
}

#[test]
fn a_second_demo_in_the_same_directory_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    let held = std::fs::File::create(directory.path().join("demo.lock")).unwrap();
    held.lock().unwrap();
    let data_dir = format!("--data-dir={}", directory.path().display());
    let (status, _, error) = run(directory.path(), &["demo", "--no-tty", &data_dir]);
    assert_eq!(status.code(), Some(1));
    assert!(error.contains("another demo"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_that_take_longer_than_allowed_are_logged_in_etcds_words() {
    let cluster = Cluster::start(1, &["--experimental-warning-apply-duration=1ns"]).await;
    let put = PutRequest { key: "slow".into(), value: "secret".into(), ..PutRequest::default() };
    cluster.kv(0).put(put).await.unwrap();
    cluster.kv(0).range(RangeRequest { key: "slow".into(), ..RangeRequest::default() }).await.unwrap();
    let log = cluster.log(0);
    let lines: Vec<serde_json::Value> = log.lines().filter_map(|line| serde_json::from_str(line).ok()).collect();
    let found = |prefix: &str, request: &str| {
        let is_slow = |line: &&serde_json::Value| line["msg"] == "apply request took too long";
        lines.iter().filter(is_slow).any(|line| line["prefix"] == prefix && line["request"] == request)
    };
    assert!(found("", "put:<key:\"slow\" value_size:6 >"), "{log}");
    assert!(found("read-only range ", "key:\"slow\" "), "{log}");
    assert!(!log.contains("secret"));
    let metrics = http_get(cluster.client_port(0), "/metrics").await.unwrap();
    let count = metrics.lines().find_map(|line| line.strip_prefix("etcd_server_slow_apply_total ")).unwrap();
    assert!(count.parse::<u64>().unwrap() >= 2, "{count}");
}

/// Three members do not know each other, but use the same registry, which expects two members.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_find_each_other_in_a_registry() {
    let registry = Cluster::start(1, &[]).await;
    let size =
        PutRequest { key: "/_etcd/registry/blue/_config/size".into(), value: "2".into(), ..PutRequest::default() };
    registry.kv(0).put(size).await.unwrap();
    let mut found = Cluster::prepare(3, &["--discovery-token=blue"]);
    for index in 0..3 {
        let told = |flag: &String| !flag.starts_with("--initial-cluster");
        let mut flags: Vec<String> = found.flags(index).into_iter().filter(told).collect();
        flags.push(format!("--discovery-endpoints={}", registry.client_url(0)));
        found.set_flags(index, flags);
    }
    found.spawn(0);
    found.spawn(1);
    found.wait_ready(0).await;
    found.wait_ready(1).await;
    let written = found.kv(0).put(PutRequest { key: "k".into(), ..PutRequest::default() }).await.unwrap().into_inner();
    let read =
        found.kv(1).range(RangeRequest { key: "k".into(), ..RangeRequest::default() }).await.unwrap().into_inner();
    assert_eq!(read.count, 1, "both are of one cluster");
    assert_eq!(read.header.unwrap().cluster_id, written.header.unwrap().cluster_id);

    found.spawn(2);
    assert!(!found.ended(2).await.success());
    let log = found.log(2);
    assert!(log.contains("--discovery-token=blue: all 2 initial members have already registered"), "{log}");

    drop(registry); // it is needed only for the first start
    found.terminate(1).await;
    found.start_member(1).await;
}

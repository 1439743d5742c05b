//! Flags that fit together, and flags that do not.
#![allow(clippy::unwrap_used)]

use super::*;
use crate::flags::{Request, read};

fn settle(words: &[&str]) -> Result<ServerConfig, ConfigError> {
    let words: Vec<String> = words.iter().map(|word| (*word).to_owned()).collect();
    match read(&words, &[]).unwrap() {
        Request::Serve(settings) => ServerConfig::settle(&settings),
        other => panic!("expected to serve, got {other:?}"),
    }
}

fn message(words: &[&str]) -> String {
    settle(words).unwrap_err().to_string()
}

#[test]
fn without_flags_everything_is_etcds_default() {
    let config = settle(&[]).unwrap();
    assert_eq!(config.name, "default");
    assert_eq!(config.data_dir, PathBuf::from("default.etcd"));
    assert_eq!(joined(&config.listen_client), "http://localhost:2379");
    assert_eq!(joined(&config.advertise_peer), "http://localhost:2380");
    assert_eq!(config.initial_cluster.len(), 1);
    assert_eq!(config.initial_cluster[0].name, "default");
    assert_eq!(joined(&config.initial_cluster[0].peer_urls), "http://localhost:2380");
    assert_eq!(config.initial_cluster_token, "etcd-cluster");
    assert!(config.new_cluster && config.pre_vote);
    assert_eq!(config.heartbeat_interval, Duration::from_millis(100));
    assert_eq!(config.election_timeout, Duration::from_secs(1));
    assert_eq!(config.request_bytes_max, 1_572_864);
}

#[test]
fn the_static_cluster_of_etcds_documentation_is_understood() {
    let config = settle(&[
        "--name",
        "infra1",
        "--initial-advertise-peer-urls",
        "http://10.0.1.11:2380",
        "--listen-peer-urls",
        "http://10.0.1.11:2380",
        "--listen-client-urls",
        "http://10.0.1.11:2379,http://127.0.0.1:2379",
        "--advertise-client-urls",
        "http://10.0.1.11:2379",
        "--initial-cluster-token",
        "etcd-cluster-1",
        "--initial-cluster",
        "infra0=http://10.0.1.10:2380,infra1=http://10.0.1.11:2380,infra2=http://10.0.1.12:2380",
        "--initial-cluster-state",
        "new",
    ])
    .unwrap();
    assert_eq!(config.data_dir, PathBuf::from("infra1.etcd"));
    assert_eq!(config.initial_cluster.len(), 3);
    assert_eq!(config.listen_client.len(), 2);
}

#[test]
fn a_name_alone_makes_a_cluster_of_that_name() {
    let config = settle(&["--name=solo"]).unwrap();
    assert_eq!(config.initial_cluster[0].name, "solo");
}

#[test]
fn a_member_may_have_several_peer_urls() {
    let config = settle(&[
        "--name=a",
        "--initial-advertise-peer-urls=http://127.0.0.1:1,http://127.0.0.1:2",
        "--initial-cluster=a=http://127.0.0.1:2, b = \"http://127.0.0.1:3\",a=http://127.0.0.1:1,a=http://127.0.0.1:1,",
    ])
    .unwrap();
    assert_eq!(config.initial_cluster[0].peer_urls.len(), 2);
    assert_eq!((config.initial_cluster.len(), config.initial_cluster[1].name.as_str()), (2, "b"));
}

#[test]
fn mistakes_between_flags_are_explained() {
    let cases: [(&[&str], &str); 37] = [
        (&["--election-timeout=400"], "at least 500"),
        (&["--election-timeout=60000"], "between 1 and 50000"),
        (&["--heartbeat-interval=0"], "out of range"),
        (&["--initial-cluster=a=http://h:1"], "does not list this member"),
        (&["--name=a", "--initial-cluster=a=http://127.0.0.1:9"], "the two must match"),
        (&["--initial-cluster=default=http://h:1,x=http://h:1"], "both \"default\" and \"x\""),
        (&["--initial-cluster=default"], "name=peer-url"),
        (&["--initial-cluster-state=newish"], "new or existing"),
        (&["--listen-client-urls=http://127.0.0.1:1"], "is required when --listen-client-urls is set"),
        (&["--listen-peer-urls=ftp://127.0.0.1:1"], "scheme"),
        (&["--listen-peer-urls=http://localhost:2379"], "choose a different port"),
        (&["--log-level=loud"], "--log-level"),
        (&["--console=on"], "read or write or off"),
        (&["--listen-metrics-urls=https://127.0.0.1:1"], "must be provided for metrics secure url"),
        (&["--cert-file=a.pem"], "--key-file: is required when --cert-file is set"),
        (&["--peer-key-file=a.pem"], "--peer-cert-file: is required"),
        (&["--peer-cert-allowed-cn=a", "--peer-cert-allowed-hostname=b"], "choose one"),
        (&["--tls-min-version=TLS1.1"], "TLS1.2 or TLS1.3"),
        (&["--tls-min-version=TLS1.3", "--tls-max-version=TLS1.2"], "lower than --tls-min-version"),
        (&["--tls-min-version=TLS1.3", "--cipher-suites=TLS_AES_128_GCM_SHA256"], "are not configurable"),
        (&["--auth-token=basic"], "`simple`, or `jwt`"),
        (&["--auth-token=jwt"], "sign-method"),
        (&["--auth-token=jwt,sign-method=RS256"], "require a key"),
        (&["--auto-compaction-mode=sometimes"], "periodic or revision"),
        (&["--auto-compaction-mode=revision", "--auto-compaction-retention=1h"], "number of revisions"),
        (&["--auto-compaction-retention=-1"], "negative"),
        (&["--compact-hash-check-time=0s"], "greater than zero"),
        (&["--feature-gates=LeaseCheckpointPersist=true"], "requires LeaseCheckpoint=true"),
        (&["--enable-log-rotation"], "exactly one file"),
        (&["--enable-log-rotation", "--log-outputs=/tmp/a", "--log-rotation-config-json={"], "must be an object"),
        (&["--enable-distributed-tracing", "--distributed-tracing-sampling-rate=1000001"], "between 0 and 1000000"),
        (&["--discovery-srv=x", "--initial-cluster=default=http://localhost:2380"], "only one of"),
        (&["--discovery-token=t"], "--discovery-endpoints: is required"),
        (&["--discovery-endpoints=http://r:2379"], "--discovery-token: is required"),
        (&["--name=a\nb"], "control character"),
        (&["--initial-cluster-token=a\tb"], "control character"),
        (&["--initial-cluster=default=http://localhost:2380,a\u{7f}=http://h:1"], "control character"),
    ];
    for (words, expected) in cases {
        let error = message(words);
        assert!(error.contains(expected), "{words:?}: {error}");
    }
}

#[test]
fn a_member_with_data_no_longer_minds_the_initial_cluster() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::create_dir(directory.path().join("member")).unwrap();
    let data_dir = format!("--data-dir={}", directory.path().display());
    let words = [data_dir.as_str(), "--initial-cluster=a=http://h:1"];
    assert!(settle(&words).is_err(), "there is no identity yet");
    std::fs::write(directory.path().join("member/identity"), "").unwrap();
    assert!(settle(&words).is_ok());
}

#[test]
fn typed_settings_carry_what_the_flags_say() {
    use super::compaction::AutoCompaction;
    let config = settle(&[
        "--cert-file=c.pem",
        "--key-file=k.pem",
        "--client-cert-auth",
        "--trusted-ca-file=ca.pem",
        "--peer-auto-tls",
        "--peer-cert-allowed-cn=a,b",
        "--tls-min-version=TLS1.3",
        "--auth-token=jwt,pub-key=p.pem,priv-key=q.pem,sign-method=RS256,ttl=10m",
        "--bcrypt-cost=3",
        "--auto-compaction-retention=010",
        "--feature-gates=AllAlpha=true,InitialCorruptCheck=false",
    ])
    .unwrap();
    assert_eq!(config.client_tls.cert_file, Some(PathBuf::from("c.pem")));
    assert!(config.client_tls.client_cert_auth && !config.client_tls.auto_tls && config.peer_tls.auto_tls);
    assert_eq!(config.peer_tls.allowed_cn, ["a", "b"]);
    assert_eq!(config.peer_tls.min_version, Some(kontiki_tls::TlsVersion::Tls13));
    assert!(config.auth.token.starts_with("jwt,pub-key=p.pem"));
    assert_eq!(config.auth.bcrypt_cost, 10, "an impossible cost is replaced");
    assert_eq!(config.auto_compaction, AutoCompaction::Periodic(Duration::from_secs(10 * 3600)));
    let on = |name: &str| config.gates.all.iter().any(|(gate, _, on)| *gate == name && *on);
    assert!(on("CompactHashCheck") && on("LeaseCheckpointPersist") && !on("InitialCorruptCheck"));
    for expected in ["plaintext even though TLS", "--bcrypt-cost", "give each member a unique name"] {
        assert!(config.warnings.iter().any(|warning| warning.contains(expected)), "{:?}", config.warnings);
    }
}

#[test]
fn words_may_have_capitals_and_empty_ones_are_the_default() {
    let words =
        ["--log-level=DEBUG", "--log-format=JSON", "--auto-compaction-mode=Revision", "--initial-cluster-state="];
    assert!(settle(&words).unwrap().new_cluster);
    let log = |flag: &str| format!("{:?}", settle(&[flag]).unwrap().log);
    assert_eq!(log("--log-outputs=STDERR"), log("--log-outputs=stderr"));
    assert!(settle(&["--metrics=EXTENSIVE"]).unwrap().metrics_extensive);
    for (word, expected) in [("", Console::Read), ("Write", Console::Write), ("off", Console::Off)] {
        assert_eq!(settle(&[&format!("--console={word}")]).unwrap().console, expected, "{word}");
    }
    assert!(message(&["--log-level=loud"]).contains("unknown level \"loud\""));
}

#[test]
fn the_interval_of_progress_reports_has_etcds_bounds() {
    for (given, milliseconds) in [("0s", 600_000), ("1ms", 100), ("5s", 5_000)] {
        let flag = format!("--watch-progress-notify-interval={given}");
        assert_eq!(settle(&[&flag]).unwrap().progress_notify_interval, Duration::from_millis(milliseconds), "{given}");
    }
}

#[test]
fn the_request_memory_of_tenants_has_the_default_of_the_server_and_bounds() {
    assert_eq!(settle(&[]).unwrap().tenants.request_memory_bytes, kontiki_server::TENANT_REQUEST_MEMORY_DEFAULT);
    assert_eq!(settle(&["--tenant-request-memory=1GiB"]).unwrap().tenants.request_memory_bytes, 1 << 30);
    assert!(message(&["--tenant-request-memory=1MiB"]).contains("--tenant-request-memory"));
}

#[test]
fn the_idle_timeout_of_tenants_has_a_default_and_bounds() {
    assert_eq!(settle(&[]).unwrap().tenants.idle_timeout, Duration::from_secs(30));
    assert_eq!(settle(&["--tenant-idle-timeout=5m"]).unwrap().tenants.idle_timeout, Duration::from_secs(300));
    for flag in ["--tenant-idle-timeout=0", "--tenant-idle-timeout=999ms", "--tenant-idle-timeout=8761h"] {
        let message = message(&[flag]);
        assert!(message.contains("--tenant-idle-timeout") && message.contains("between 1s and 8760h"), "{message}");
    }
}

#[test]
fn an_address_that_is_there_twice_is_listened_on_once() {
    for (given, listened) in [
        ("http://127.0.0.1:1,http://127.0.0.1:1", "http://127.0.0.1:1"),
        ("HTTP://127.0.0.1:1/, http://127.0.0.1:1 ,", "http://127.0.0.1:1"),
        ("http://0.0.0.0:1,http://127.0.0.1:1,http://127.0.0.1:2", "http://0.0.0.0:1,http://127.0.0.1:2"),
        ("http://localhost:1,http://0.0.0.0:1", "http://0.0.0.0:1"),
        ("http://[::]:1,http://10.0.0.1:1", "http://[::]:1,http://10.0.0.1:1"),
    ] {
        let listen = format!("--listen-client-urls={given}");
        let config = settle(&[&listen, "--advertise-client-urls=http://127.0.0.1:1"]).unwrap();
        assert_eq!(joined(&config.listen_client), listened, "{given}");
    }
}

#[test]
fn clients_may_use_http_and_https_on_one_port_and_members_a_path() {
    let words = [
        "--listen-client-urls=http://0.0.0.0:2379,https://0.0.0.0:2379",
        "--advertise-client-urls=https://10.0.0.1:2379",
        "--cert-file=a",
        "--key-file=b",
        "--listen-peer-urls=unix:///run/m0.sock",
        "--initial-advertise-peer-urls=unix:///run/m0.sock",
    ];
    let config = settle(&words).unwrap();
    assert_eq!(joined(&config.listen_client), "http://0.0.0.0:2379,https://0.0.0.0:2379");
    assert_eq!(joined(&config.listen_peer), "unix:///run/m0.sock");
    assert_eq!(config.initial_cluster[0].peer_urls, config.advertise_peer);
    assert!(message(&["--listen-peer-urls=https://localhost:2379"]).contains("choose a different port"));
}

#[test]
fn an_address_that_no_other_machine_can_use_is_warned_of() {
    let words = ["--listen-client-urls=http://0.0.0.0:1", "--advertise-client-urls=http://0.0.0.0:1"];
    let warnings = settle(&words).unwrap().warnings;
    assert!(warnings.iter().any(|warning| warning.contains("cannot connect to http://0.0.0.0:1")), "{warnings:?}");
}

/// Settles the text of a settings file.
fn settled_file(text: &str) -> Result<ServerConfig, ConfigError> {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("etcd.yml");
    std::fs::write(&path, text).unwrap();
    settle(&["--config-file", path.to_str().unwrap()])
}

#[test]
fn a_file_need_not_say_what_clients_are_told() {
    for (file, advertised) in [
        ("listen-client-urls: http://10.0.0.1:1", "http://10.0.0.1:1"),
        (
            "listen-client-urls: http://0.0.0.0:1,http://[::]:1\ninitial-advertise-peer-urls: http://m0.example:2",
            "http://m0.example:1",
        ),
        ("listen-client-urls: http://0.0.0.0:1", "http://localhost:1"),
        ("name: m0", "http://localhost:2379"),
        (
            "advertise-client-urls: http://Node-A.Example:1,HTTP://NODE-A.example:2",
            "http://Node-A.Example:1,http://NODE-A.example:2",
        ),
        ("listen-client-urls: http://0.0.0.0:1\ninitial-advertise-peer-urls: http://M0:2", "http://M0:1"),
    ] {
        assert_eq!(joined(&settled_file(file).unwrap().advertise_client), advertised, "{file}");
    }
}

/// The shape that installation guides for Kubernetes hand on, with keys of etcd 3.3.
#[test]
fn settings_files_of_old_guides_are_accepted_with_warnings() {
    let file = "name: 'cp1'\nwal-dir:\nlisten-peer-urls: 'http://127.0.0.1:1'\nlisten-client-urls: \
                'http://127.0.0.1:2'\n\
                cors:\ninitial-advertise-peer-urls: 'http://127.0.0.1:1'\nadvertise-client-urls: \
                'http://127.0.0.1:2'\n\
                discovery:\ndiscovery-fallback: 'proxy'\ndiscovery-proxy:\ninitial-cluster: 'cp1=http://127.0.0.1:1'\n\
                proxy: 'on'\nenable-v2: true\ndebug: false\nlog-package-levels: a=INFO\nlog-output: default\n\
                log-outputs: [default]\nclient-transport-security:\n  ca-file: a.pem\n  cert-file:\n  auto-tls: \
                false\n\
                peer-transport-security:\n  peer-client-cert-auth: true\n";
    let config = settled_file(file).unwrap();
    assert_eq!(config.name, "cp1");
    assert!(!config.peer_tls.client_cert_auth, "as in etcd, which ignores the key");
    for key in ["debug", "log-package-levels", "log-output", "ca-file", "peer-client-cert-auth", "proxy"] {
        let is_named =
            |warning: &&String| warning.contains(&format!("\"{key}\"")) || warning.contains(&format!(": {key} "));
        assert_eq!(config.warnings.iter().filter(is_named).count(), 1, "{key}: {:?}", config.warnings);
    }
}

#[test]
fn retention_is_read_in_both_modes() {
    use super::compaction::AutoCompaction;
    let minutes = |minutes: u64| AutoCompaction::Periodic(Duration::from_secs(minutes * 60));
    for (mode, retention, expected) in [
        ("periodic", "0", AutoCompaction::Off),
        ("periodic", "1", minutes(60)),
        ("periodic", "5m", minutes(5)),
        ("periodic", "0s", AutoCompaction::Off),
        ("revision", "0", AutoCompaction::Off),
        ("revision", "1000", AutoCompaction::Revision(1000)),
    ] {
        let words = [format!("--auto-compaction-mode={mode}"), format!("--auto-compaction-retention={retention}")];
        let config = settle(&[&words[0], &words[1]]).unwrap();
        assert_eq!(config.auto_compaction, expected, "{mode} {retention}");
    }
}

#[test]
fn the_local_address_is_found_as_etcd_finds_it() {
    let found = |urls: &str, flag: &str| {
        let config = settle(&["--name=a", &format!("--initial-advertise-peer-urls={urls}"), flag]).unwrap();
        let warned = config.warnings.iter().any(|warning| warning.contains("unable to set a member local address"));
        (config.local_address.map(|address| address.to_string()), warned)
    };
    let gate = "--feature-gates=SetMemberLocalAddr=true";
    let several = "http://node:1,http://127.0.0.1:1,http://[::]:1,http://[2001:db8::1]:1,http://192.0.2.1:1";
    assert_eq!(found(several, gate), (Some("2001:db8::1".to_owned()), false));
    assert_eq!(found("http://192.0.2.1:1", "--experimental-set-member-localaddr").0.as_deref(), Some("192.0.2.1"));
    assert_eq!(found("http://192.0.2.1:1", "--feature-gates="), (None, false));
    assert_eq!(found("http://node:1,http://[::1]:1,unix://192.0.2.1", gate), (None, true));
}

#[test]
fn a_feature_gate_takes_every_spelling_of_a_boolean() {
    let is_on = |value: &str| {
        let gate = format!("--feature-gates=SetMemberLocalAddr={value}");
        let config = settle(&["--name=a", "--initial-advertise-peer-urls=http://192.0.2.1:1", &gate]).unwrap();
        config.local_address.is_some()
    };
    for value in ["true", "1", "T", "on", "yes", "y", "ON", "tRuE"] {
        assert!(is_on(value), "{value}");
    }
    for value in ["false", "0", "F", "off", "no", "n"] {
        assert!(!is_on(value), "{value}");
    }
}

#[test]
fn a_missing_gate_is_an_error_only_in_etcds_syntax() {
    let problem = "requires LeaseCheckpoint=true";
    let warns = |flag: &str| settle(&[flag]).unwrap().warnings.iter().any(|warning| warning.contains(problem));
    assert!(message(&["--feature-gates=AllAlpha=true,LeaseCheckpoint=off"]).contains(problem));
    assert!(warns("--feature-gates=LeaseCheckpointPersist=on"));
    assert!(warns("--feature-gates=AllAlpha=yes,LeaseCheckpoint=false"));
    assert!(!warns("--feature-gates=LeaseCheckpointPersist=true,LeaseCheckpoint=on"));
}

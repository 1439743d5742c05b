//! The command line as etcd's users type it.
#![allow(clippy::unwrap_used)]

use std::time::Duration;

use super::value::Value;
use super::*;

fn serve(words: &[&str], environment: &[(&str, &str)]) -> Result<Settings, FlagError> {
    let words: Vec<String> = words.iter().map(|word| (*word).to_owned()).collect();
    let environment: Vec<(String, String)> =
        environment.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    match read(&words, &environment)? {
        Request::Serve(settings) => Ok(settings),
        other => panic!("expected to serve, got {other:?}"),
    }
}

fn message(words: &[&str]) -> String {
    serve(words, &[]).unwrap_err().to_string()
}

#[test]
fn the_table_has_each_name_once_and_readable_defaults() {
    let mut names: Vec<&str> = all().map(|flag| flag.name).collect();
    let count = names.len();
    names.sort_unstable();
    names.dedup();
    assert_eq!(names.len(), count, "a name stands twice in the table");
    for flag in all() {
        assert!(Value::read(flag.kind, flag.default).is_ok(), "--{}", flag.name);
        assert!(!flag.help.is_empty(), "--{}", flag.name);
    }
    for twin in table::EXPERIMENTAL_TWINS {
        assert!(all().any(|flag| flag.name == *twin), "{twin}");
    }
}

#[test]
fn one_or_two_dashes_and_both_forms_of_values() {
    let settings = serve(&["-name", "a", "--data-dir=/x=y", "--pre-vote=false", "--socket-reuse-port"], &[]).unwrap();
    assert_eq!(settings.text("name"), "a");
    assert_eq!(settings.text("data-dir"), "/x=y");
    assert!(!settings.switch("pre-vote"));
    assert!(settings.switch("socket-reuse-port"));
    assert!(settings.is_set("name"));
    assert!(!settings.is_set("wal-dir"));
}

#[test]
fn a_flag_wins_over_its_variable_and_a_variable_over_the_default() {
    let environment = [("ETCD_NAME", "env"), ("ETCD_ELECTION_TIMEOUT", "2000"), ("ETCD_NONSENSE", "1"), ("PATH", "x")];
    let settings = serve(&["--name", "flag"], &environment).unwrap();
    assert_eq!(settings.text("name"), "flag");
    assert_eq!(settings.unsigned("election-timeout"), 2000);
    assert_eq!(settings.unsigned("heartbeat-interval"), 100);
    assert_eq!(settings.warnings.len(), 2, "{:?}", settings.warnings);
    assert!(settings.warnings.iter().any(|warning| warning.contains("ETCD_NONSENSE")));
}

#[test]
fn experimental_spellings_mean_the_same() {
    let settings = serve(&["--experimental-watch-progress-notify-interval=5s"], &[]).unwrap();
    assert_eq!(settings.duration("watch-progress-notify-interval"), Duration::from_secs(5));
    assert!(settings.warnings.is_empty());
    assert!(message(&["--experimental-name=x"]).contains("unknown flag --experimental-name"));
}

#[test]
fn mistakes_say_what_and_what_to_do() {
    assert!(message(&["--datadir", "x"]).contains("did you mean --data-dir?"));
    assert!(message(&["--election-timeout", "soon"]).contains("--election-timeout: \"soon\""));
    assert!(message(&["--quota-backend-bytes", "plenty"]).contains("--quota-backend-bytes: \"plenty\""));
    assert!(message(&["--name"]).contains("--name=VALUE"));
    assert!(message(&["--pre-vote", "never"]).contains("unexpected argument \"never\""));
    assert!(message(&["--name", "--data-dir=/x"]).contains("flag --name needs a value"));
    assert!(message(&["\u{2013}\u{2013}name=a"]).contains("typographic dash"));
    assert!(message(&["--ca-file=a.pem"]).contains("did you mean --trusted-ca-file?"));
    assert!(message(&["--discovery=http://example.org"]).contains("--discovery-endpoints"));
    assert!(message(&["--feature-gates=LeaseChekpoint=true"]).contains("LeaseCheckpoint"));
}

#[test]
fn a_flag_without_effect_warns_only_when_it_asks_for_a_change() {
    let settings = serve(&["--auto-tls=false", "--snapshot-count=10000", "--strict-reconfig-check"], &[]).unwrap();
    assert!(settings.warnings.is_empty(), "{:?}", settings.warnings);
    let settings = serve(&["--max-wals=7", "--max-wals=7", "--vv", "--force"], &[]).unwrap();
    assert_eq!(settings.warnings.len(), 3, "{:?}", settings.warnings);
}

#[test]
fn values_that_templates_leave_empty_are_not_set() {
    let words =
        ["", "--discovery=", "--quota-backend-bytes=", "--listen-client-urls=", "--log-outputs", "", "--pre-vote="];
    let settings = serve(&words, &[("ETCD_ELECTION_TIMEOUT", " "), ("ETCD_MAX_TXN_OPS", "\"\"")]).unwrap();
    for flag in
        ["quota-backend-bytes", "listen-client-urls", "log-outputs", "pre-vote", "election-timeout", "max-txn-ops"]
    {
        assert!(!settings.is_set(flag), "--{flag}");
    }
    assert!(settings.switch("pre-vote"));
}

#[test]
fn switches_take_a_word_and_of_two_values_the_last_counts() {
    let words =
        ["--pre-vote", "false", "--enable-pprof", "--name=a", "--vv", "--name", "b", "--auto-tls", "TRUE", "--"];
    let settings = serve(&words, &[]).unwrap();
    assert!(!settings.switch("pre-vote") && settings.switch("enable-pprof") && settings.switch("auto-tls"));
    assert_eq!(settings.text("name"), "b");
    assert!(settings.warnings.iter().any(|warning| warning.contains("--name is given more than once")));
}

#[test]
fn values_of_docker_and_windows_lose_their_quotes_and_line_ends() {
    let environment = [
        ("ETCD_NAME", "\"m0\""),
        ("ETCD_DATA_DIR", "/var/lib/etcd \r"),
        ("ETCD_LISTEN_CLIENT_URLS", "'http://a:1, http://b:2,'"),
        ("ETCD_DISCOVERY_PASSWORD", "\"secret\""),
    ];
    let settings = serve(&[], &environment).unwrap();
    assert_eq!((settings.text("name"), settings.text("data-dir")), ("m0", "/var/lib/etcd"));
    assert_eq!(settings.list("listen-client-urls"), ["http://a:1".to_owned(), "http://b:2".to_owned()]);
    assert_eq!(settings.text("discovery-password"), "\"secret\"");
    assert!(settings.warnings.iter().any(|warning| warning.starts_with("environment variable ETCD_NAME: ")));
    assert!(settings.warnings.iter().all(|warning| !warning.contains("secret")), "{:?}", settings.warnings);
}

#[test]
fn variables_of_other_tools_never_stop_a_member() {
    let environment = [
        ("ETCD_VERSION", "v3.5.1"),
        ("ETCD_UNSUPPORTED_ARCH", "arm64"),
        ("ETCD_IMAGE", "quay.io/coreos/etcd"),
        ("ETCD_PORT", "tcp://10.0.0.1:2379"),
        ("ETCD_DEBUG", "true"),
        ("ETCD_PROXY", "on"),
        ("ETCD_MAX_WALS", "many"),
    ];
    let warnings = serve(&["--debug=false", "--log-package-levels", "etcdserver=WARN"], &environment).unwrap().warnings;
    assert_eq!(warnings.len(), 6, "{warnings:?}");
    let others = "environment variables ETCD_VERSION, ETCD_UNSUPPORTED_ARCH, ETCD_IMAGE, ETCD_PORT are ignored: they \
                  do not match any flag";
    assert!(warnings.iter().any(|warning| warning == others), "{warnings:?}");
    assert!(message(&["--proxy=on"]).contains("cannot be used"));
}

#[test]
fn help_and_version_are_found_anywhere() {
    assert!(matches!(read(&["--name=x".into(), "-h".into()], &[]).unwrap(), Request::Help));
    assert!(matches!(read(&["--version".into()], &[]).unwrap(), Request::Version));
    assert_eq!(asked(&["--help-all".into()]).unwrap(), Asked::HelpAll);
    assert_eq!(asked(&["--check-config".into(), "--name=a".into()]).unwrap(), Asked::Check);
}

#[test]
fn help_has_the_flags_that_do_something_and_help_all_has_all() {
    let (short, long) = (help(), help::help_all());
    let has =
        |text: &str, name: &str| text.lines().any(|line| line.split_whitespace().next() == Some(&format!("--{name}")));
    for flag in all() {
        assert!(has(&long, flag.name), "--{}", flag.name);
        let is_useful = !matches!(flag.effect, Effect::Idle(_) | Effect::Refused(_));
        assert_eq!(has(&short, flag.name), is_useful, "--{}", flag.name);
    }
    assert!(long.lines().all(|line| line.chars().count() <= 120), "{long}");
}

#[test]
fn the_client_certificate_that_a_member_does_not_read_is_marked_as_a_difference() {
    for name in ["client-cert-file", "client-key-file"] {
        assert!(matches!(find(name).unwrap().effect, Effect::Differs(_)), "--{name}");
    }
}

#[test]
fn a_settings_file_replaces_flags_and_environment() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("etcd.json");
    let text = r#"{"name": "filed", "election-timeout": 3000, "pre-vote": false, "grpc-keepalive-interval": 1000000000,
        "client-transport-security": {"cert-file": "", "auto-tls": false}}"#;
    std::fs::write(&path, text).unwrap();
    let path = path.to_str().unwrap();
    let settings = serve(&["--name=flag", "--config-file", path], &[("ETCD_NAME", "env")]).unwrap();
    assert_eq!(settings.text("name"), "filed");
    assert_eq!(settings.unsigned("election-timeout"), 3000);
    assert_eq!(settings.duration("grpc-keepalive-interval"), Duration::from_secs(1));
    assert!(!settings.switch("pre-vote"));
    assert_eq!(settings.warnings.len(), 1);

    std::fs::write(path, "name: yamled\npeer-transport-security: {auto-tls: true}\n").unwrap();
    let settings = serve(&[], &[("ETCD_CONFIG_FILE", path), ("ETCD_NAME", "env")]).unwrap();
    assert_eq!((settings.text("name"), settings.switch("peer-auto-tls")), ("yamled", true));
    assert_eq!(settings.warnings.len(), 1, "the variable is ignored");
    std::fs::write(path, "discovery-config: {token: t, client: {endpoints: ['http://r:2379'], auth: {username: u}}}\n")
        .unwrap();
    let settings = serve(&["--config-file", path], &[]).unwrap();
    assert_eq!(settings.list("discovery-endpoints"), ["http://r:2379".to_owned()]);
    assert_eq!((settings.text("discovery-token"), settings.text("discovery-user")), ("t", "u"));
    assert!(message(&["--config-file=/no/such/file"]).contains("cannot be read"));
}

/// What `etcd --help` of release 3.5.1 lists, with the values that it gives as defaults.
const HELP_OF_3_5_1: &str = include_str!("tests/help-3.5.1.txt");

#[test]
fn every_flag_that_etcd_3_5_1_lists_is_accepted_with_its_default() {
    let mut count = 0;
    for line in HELP_OF_3_5_1.lines().filter(|line| !line.starts_with('#')) {
        let (name, listed) = line.split_once(' ').unwrap_or((line, ""));
        let flag = find(name).unwrap_or_else(|| panic!("--{name} is unknown"));
        let word = format!("--{name}={}", if listed.is_empty() { flag.default } else { listed });
        serve(&[&word], &[]).unwrap_or_else(|error| panic!("{word}: {error}"));
        count += 1;
    }
    assert_eq!(count, 90);
}

//! Files as operators write them, and files as nobody should.
#![allow(clippy::unwrap_used)]

use std::time::Duration;

use proptest::prelude::*;

use super::*;

fn contents(text: &str) -> Contents {
    parse("f.yml", text).unwrap_or_else(|error| panic!("{text}: {error}"))
}

fn value(text: &str, flag: &str) -> Option<Value> {
    let settings = contents(text).settings;
    settings.into_iter().rev().find(|setting| setting.flag.name == flag).map(|setting| setting.value)
}

/// The only warning that a text causes.
fn warning(text: &str) -> String {
    let warnings = contents(text).warnings;
    assert_eq!(warnings.len(), 1, "{text}: {warnings:?}");
    warnings.concat()
}

fn message(text: &str) -> String {
    parse("f.yml", text).unwrap_err().to_string()
}

fn text(text: &str) -> Option<Value> {
    Some(Value::Text(text.to_owned()))
}

fn list(parts: &[&str]) -> Option<Value> {
    Some(Value::List(parts.iter().map(|part| (*part).to_owned()).collect()))
}

#[test]
fn yaml_and_json_mean_the_same() {
    let yaml = "# a member\nname: \"infra1\"\nheartbeat-interval: 250\npre-vote: false\n\
                log-outputs: [stderr, /tmp/log]\nlisten-client-urls: http://a:1,http://b:2\n";
    let json = "{\n\t\"name\": \"infra1\", \"heartbeat-interval\": 250, \"pre-vote\": false,\n\
                \t\"log-outputs\": [\"stderr\", \"/tmp/log\"],\n\t\"listen-client-urls\": \"http://a:1,http://b:2\"\n}";
    for file in [yaml, json] {
        assert_eq!(value(file, "name"), text("infra1"));
        assert_eq!(value(file, "heartbeat-interval"), Some(Value::Number(250)));
        assert_eq!(value(file, "pre-vote"), Some(Value::Bool(false)));
        assert_eq!(value(file, "log-outputs"), list(&["stderr", "/tmp/log"]));
        assert_eq!(value(file, "listen-client-urls"), list(&["http://a:1", "http://b:2"]));
    }
}

#[test]
fn unknown_and_former_keys_cause_a_warning_that_names_the_right_one() {
    for (file, expected) in [
        ("debug: true", "log-level"),
        ("log-package-levels: etcdserver=WARN", "log-level"),
        ("log-output: default", "log-outputs"),
        ("nam: x", "did you mean \"name\"?"),
        ("data_dir: /x", "did you mean \"data-dir\"?"),
        ("completely-unheard-of-setting: x", "unknown key"),
        (
            "client-transport-security:\n  ca-file: a.pem",
            "line 2: unknown key \"ca-file\" in client-transport-security",
        ),
        ("client-transport-security:\n  ca-file: a.pem", "did you mean \"trusted-ca-file\"?"),
        ("peer-transport-security:\n  peer-client-cert-auth: true", "did you mean \"client-cert-auth\"?"),
        ("peer-transport-security:\n  peer-ca-file: a.pem", "did you mean \"trusted-ca-file\"?"),
    ] {
        let warning = warning(&format!("{file}\n"));
        assert!(warning.contains(expected) && warning.contains("has no effect"), "{file}: {warning}");
    }
}

#[test]
fn a_misspelled_key_for_backups_is_refused() {
    for key in [
        "backup-age-keyfile",
        "backup_age_key_file",
        "age-key-file",
        "backup-key-file",
        "backup-aeg-key-file",
        "backup-age-file",
        "backup-encryption-key",
    ] {
        assert!(message(&format!("{key}: /k")).contains("did you mean \"backup-age-key-file\"?"), "{key}");
    }
    assert!(
        warning("backup-s3-key-file: /k").contains("has no effect")
            && warning("backup-retention-age: 7d").contains("has no effect")
    );
    assert!(message("backup-age-key-file:").contains("the value is empty"));
}

#[test]
fn of_two_entries_with_a_key_the_last_counts() {
    let file = "name: a\nNAME: b\n";
    assert_eq!(value(file, "name"), text("b"));
    assert!(warning(file).contains("f.yml, line 2: \"name\" appears twice; this value overrides the one on line 1"));
    assert_eq!(value("name: a\nname:\n", "name"), None);
    assert!(contents("name: a\nname: a\n").warnings.is_empty());
    let shared = "tls: &t {cert-file: a, key-file: b}\npeer-transport-security:\n  <<: *t\n  cert-file: c\n";
    assert_eq!(value(shared, "peer-cert-file"), text("c"));
    assert_eq!(value(shared, "peer-key-file"), text("b"));
}

#[test]
fn names_stay_as_they_were_written() {
    for name in ["010", "1.10", "1e3", "0x10", "yes", "2024-01-01"] {
        assert_eq!(value(&format!("name: {name}"), "name"), text(name));
    }
}

#[test]
fn durations_are_nanoseconds_or_words() {
    for (written, seconds) in [("2000000000", 2), ("2s", 2), ("\"2000000000\"", 2), ("7.2e+12", 7200), ("0", 0)] {
        let file = format!("grpc-keepalive-interval: {written}");
        assert_eq!(value(&file, "grpc-keepalive-interval"), Some(Value::Duration(Duration::from_secs(seconds))));
        assert!(contents(&file).warnings.is_empty());
    }
    assert!(message("grpc-keepalive-interval: -1").contains("nanoseconds"));
    assert!(warning("grpc-keepalive-interval: 30").contains("for seconds, write 30s"));
}

#[test]
fn values_may_have_quotes_brackets_and_other_spellings() {
    for (file, flag, expected) in [
        ("quota-backend-bytes: \"8589934592\"", "quota-backend-bytes", Some(Value::Number(8_589_934_592))),
        ("quota-backend-bytes: 8.589934592e+09", "quota-backend-bytes", Some(Value::Number(8_589_934_592))),
        ("quota-backend-bytes: ''", "quota-backend-bytes", None),
        ("pre-vote: 'false'", "pre-vote", Some(Value::Bool(false))),
        ("pre-vote: off", "pre-vote", Some(Value::Bool(false))),
        ("enable-pprof: Yes", "enable-pprof", Some(Value::Bool(true))),
        ("log-outputs: stderr", "log-outputs", list(&["stderr"])),
        ("log-outputs: []", "log-outputs", None),
        ("listen-client-urls:\n- http://a:1\n- http://b:2", "listen-client-urls", list(&["http://a:1", "http://b:2"])),
        ("listen-client-urls: ['http://a:1, http://b:2,']", "listen-client-urls", list(&["http://a:1", "http://b:2"])),
        ("initial-cluster:\n- a=http://a:1\n- b=http://b:1", "initial-cluster", text("a=http://a:1,b=http://b:1")),
        ("initial-cluster:\n  a: http://a:1\n  b: http://b:1", "initial-cluster", text("a=http://a:1,b=http://b:1")),
        ("feature-gates: {AllAlpha: true}", "feature-gates", list(&["AllAlpha=true"])),
        ("log-rotation-config-json: {maxsize: 5}", "log-rotation-config-json", text("{\"maxsize\": 5}")),
        ("experimental-snapshot-catch-up-entries: 7", "snapshot-catchup-entries", Some(Value::Number(7))),
        ("name: \"'m0'\"", "name", text("m0")),
    ] {
        assert_eq!(value(file, flag), expected, "{file}");
    }
}

#[test]
fn security_maps_are_the_flags_of_their_side() {
    let file = "client-transport-security:\n  cert-file: c.pem\n  client-cert-auth: true\n\
                peer-transport-security:\n  Cert-File: p.pem\n  allowed-cn: [\"a, b\", c]\n  auto-tls: false\n";
    assert_eq!(value(file, "cert-file"), text("c.pem"));
    assert_eq!(value(file, "client-cert-auth"), Some(Value::Bool(true)));
    assert_eq!(value(file, "peer-cert-file"), text("p.pem"));
    assert_eq!(value(file, "peer-cert-allowed-cn"), list(&["a, b", "c"]));
    assert!(message("client-transport-security: yes").contains("must be a map"));
    assert_eq!(value("socket-options:\n  reuse-port: true", "socket-reuse-port"), Some(Value::Bool(true)));
}

#[test]
fn empty_entries_keep_the_default() {
    assert_eq!(contents("# nothing\n").settings.len(), 0);
    assert_eq!(contents("").settings.len(), 0);
    assert!(warning("").contains("f.yml is empty"));
    assert_eq!(value("wal-dir:\ncors:\ninitial-cluster: ~\n", "cors"), None);
    assert_eq!(value("client-transport-security:\nname: x\n", "name"), text("x"));
    assert!(contents("log-package-levels:\nclient-transport-security:\n  ca-file:\n").warnings.is_empty());
    assert_eq!(value("client-transport-security: ''\nname: x\n", "name"), text("x"));
}

#[test]
fn editors_of_every_system_save_the_same_file() {
    let file = "# für m0\r\nname: m0\r\npeer-transport-security:\r\n\tauto-tls: true\r\n";
    let utf16: Vec<u8> = std::iter::once(0xfeff).chain(file.encode_utf16()).flat_map(u16::to_le_bytes).collect();
    let latin1: Vec<u8> = file.chars().map(|character| u8::try_from(u32::from(character)).unwrap()).collect();
    let marked = [b"\xef\xbb\xbf", file.as_bytes()].concat();
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("f.yml");
    for bytes in [file.as_bytes().to_vec(), utf16, latin1, marked] {
        std::fs::write(&path, bytes).unwrap();
        let found = read(path.to_str().unwrap()).unwrap().settings;
        let found: Vec<_> = found.into_iter().map(|setting| (setting.flag.name, setting.value)).collect();
        assert_eq!(found, [("name", Value::Text("m0".into())), ("peer-auto-tls", Value::Bool(true))]);
    }
    std::fs::write(&path, b"name: K\xf6n\n").unwrap();
    let error = read(path.to_str().unwrap()).unwrap_err().to_string();
    assert!(error.contains("line 1 is neither UTF-8 nor UTF-16"), "{error}");
}

#[test]
fn mistakes_name_the_file_the_line_and_what_to_do() {
    assert!(message("- a\n- b\n").contains("must be a map"));
    assert!(message("name: [a").contains("f.yml") && message("name: [a").contains("YAML"));
    assert!(message("name: a\npre-vote: perhaps").contains("f.yml, line 2: pre-vote: \"perhaps\""));
    assert!(message("name: {a: b}").contains("single value"));
    assert!(message("ETCD_NAME=m0\nETCD_DATA_DIR=/x\n").contains("EnvironmentFile"));
    assert!(message("name:m0\n").contains("a colon must be followed by a space"));
    assert!(warning("max-wals: many").contains("line 1: max-wals has no effect"));
    assert!(message("// m0\n{\"name\": \"m0\"}").contains("comments begin with #"));
    assert!(warning("name: a\n---\nname: b\n").contains("second"));
}

#[test]
fn every_flag_may_be_in_a_file_with_its_default() {
    let mut file = String::new();
    for flag in super::super::all() {
        file.push_str(&format!("{}: {}\n", flag.name, serde_json::Value::from(flag.default)));
    }
    let contents = contents(&file);
    assert_eq!(contents.warnings, [""; 0]);
    for setting in contents.settings {
        assert_eq!(Value::read(setting.flag.kind, setting.flag.default), Ok(setting.value), "{}", setting.flag.name);
    }
}

/// Almost a file: names of flags and words of YAML, in any order.
fn almost_a_file() -> impl Strategy<Value = String> {
    let words = prop::sample::select(vec![
        "name",
        "election-timeout",
        "client-transport-security",
        "cert-file",
        "log-outputs",
        ":",
        ": ",
        "\n",
        "\n  ",
        "- ",
        "[",
        "]",
        "{",
        "}",
        "\"",
        "'",
        "&a ",
        "*a",
        "<<",
        "!!str ",
        "|",
        ">",
        "#",
        "%YAML",
        "---",
        "...",
        "1",
        "-1",
        "9e99",
        "true",
        "null",
        "~",
        "\t",
        "\u{0}",
        "\u{feff}",
    ]);
    prop::collection::vec(words, 0..40).prop_map(|words| words.concat())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(512))]

    #[test]
    fn no_text_makes_the_parser_panic(text in prop_oneof![almost_a_file(), any::<String>()]) {
        drop(parse("f.yml", &text));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn no_word_makes_a_flag_panic(words in prop::collection::vec(any::<String>(), 0..4), text in any::<String>()) {
        let mut words = words;
        for flag in super::super::all() {
            words.push(format!("--{}={text}", flag.name));
            drop(super::super::read(&words, &[("ETCD_NAME".into(), text.clone())]));
            words.pop();
        }
    }
}

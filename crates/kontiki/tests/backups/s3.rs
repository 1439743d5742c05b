//! Backups in a mock of S3.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::process::{Command, Stdio};

use rustix::process::Signal;
use serde_json::Value;

use super::mock::{Mock, Paging};
use super::{OFTEN, has, member_flags, put, state, until};
use crate::support::{Cluster, Process, kontiki};

const KEY: &str = "key-of-the-test";
const SECRET: &str = "secret-of-the-test";
const PLACE: &str = "s3://bucket/a prefix";

/// The program with the test's keys, and none of this machine.
fn with_keys() -> Command {
    let mut command = kontiki();
    command
        .env_clear()
        .envs(crate::support::tuning())
        .env("AWS_ACCESS_KEY_ID", KEY)
        .env("AWS_SECRET_ACCESS_KEY", SECRET)
        .stdin(Stdio::null());
    command
}

fn outcome(command: &mut Command) -> Result<String, String> {
    let output = command.output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!([KEY, SECRET, "X-Amz", "panicked"].iter().all(|hidden| !text.contains(hidden)), "{text}");
    if output.status.success() { Ok(text) } else { Err(text) }
}

fn backup(mock: &Mock, command: &str, words: &[&str]) -> Result<String, String> {
    let flag = if command == "now" { "--to" } else { "--from" };
    outcome(with_keys().args(["backup", command, flag, PLACE, "--s3-endpoint", &mock.endpoint]).args(words))
}

fn list(mock: &Mock) -> Value {
    serde_json::from_str::<Value>(&backup(mock, "list", &["-w", "json"]).unwrap()).unwrap()["clusters"][0].clone()
}

/// Starts the first member, with backups to the mock.
fn start_member(cluster: &Cluster, mock: &Mock) -> Process {
    let flags = ["--backup-to", PLACE, "--backup-s3-endpoint", &mock.endpoint, "--log-level=debug", OFTEN];
    Process::with_log(with_keys().args(cluster.arguments(0)).args(flags), &cluster.directory().join("m0.log"))
}

#[tokio::test]
async fn a_backup_that_is_interrupted_never_counts_and_is_cleaned_up() {
    let mock = Mock::start();
    let mut cluster = Cluster::start(1, &[]).await;
    for number in 0..9 {
        put(&cluster, 0, &format!("large/{number}"), &number.to_string().repeat(1 << 20)).await;
    }
    cluster.kill(0);
    mock.bucket().stalls = true;
    let stalls =
        async |times| until("the upload stalls", async || (mock.bucket().stalled.len() >= times).then_some(())).await;

    // A place that does not respond delays neither clients nor a stop.
    let mut member = start_member(&cluster, &mock);
    stalls(1).await;
    put(&cluster, 0, "meanwhile", "1").await;
    member.signal(Signal::TERM);
    until("the member stops", async || member.exited()).await;
    has(&cluster.log(0), "stopping without waiting for the backup");

    let before = mock.bucket().stalled.len();
    let member = start_member(&cluster, &mock);
    stalls(before + 1).await;
    drop(member); // kill -9
    assert_eq!((list(&mock)["backups"].as_array().unwrap().len(), mock.bucket().uploads.len()), (0, 1));
    has(&backup(&mock, "verify", &[]).unwrap_err(), "there is no complete backup");

    mock.bucket().stalls = false;
    let _member = start_member(&cluster, &mock);
    until("a backup counts", async || list(&mock)["backups"].get(0).cloned()).await;
    let revision = put(&cluster, 0, "after", "1").await;
    until("the change is saved", async || (list(&mock)["restorable"][0]["to_revision"] == revision).then_some(()))
        .await;
    assert_eq!((list(&mock)["unfinished"].as_u64(), mock.bucket().uploads.len()), (Some(0), 0));
    assert!([KEY, SECRET, "X-Amz"].iter().all(|hidden| !cluster.log(0).contains(hidden)));

    let mut restored = Cluster::prepare(1, &[]);
    backup(&mock, "restore", &member_flags(&restored, 0).iter().map(String::as_str).collect::<Vec<_>>()).unwrap();
    restored.start_all().await;
    let hash = async |cluster: &Cluster| cluster.hash_kv(0, revision).await.unwrap().hash;
    assert_eq!(hash(&restored).await, hash(&cluster).await);
}

#[tokio::test]
async fn requests_are_repeated_and_a_backup_that_reads_back_wrong_is_removed() {
    let mock = Mock::start();
    let cluster = Cluster::start(1, &[]).await;
    put(&cluster, 0, "k", "v").await;
    let now = ["--endpoints", &cluster.client_url(0), "--command-timeout=60s", "--dial-timeout=60s"];
    mock.bucket().flips = true;
    has(&backup(&mock, "now", &now).unwrap_err(), "s3://bucket/a prefix/");
    assert!(mock.bucket().objects.keys().all(|name| name.contains("/heads/") || name.contains("/recorded/")));
    *mock.bucket() = super::mock::Bucket { busy: 2, ..Default::default() };
    (0..3).for_each(|_| drop(backup(&mock, "now", &now).unwrap()));
    assert_eq!(backup(&mock, "verify", &["--all"]).unwrap().matches("ok: ").count(), 3, "from three pages");
    assert_eq!(list(&mock)["backups"][2]["revision"], state(&cluster, 0).await.1);
}

#[tokio::test]
async fn storages_are_taken_as_they_are() {
    let mock = Mock::start();
    let cluster = Cluster::start(1, &[]).await;
    let now = ["--endpoints", &cluster.client_url(0), "--command-timeout=60s", "--dial-timeout=60s"];
    let google = r#"xmlns="http://doc.s3.amazonaws.com/2006-03-01""#;
    for (count, (space, paging)) in (1..).zip([(google, Paging::Token), ("", Paging::EmptyToken), ("", Paging::Marker)])
    {
        mock.bucket().space = Some(space);
        mock.bucket().paging = paging;
        backup(&mock, "now", &now).unwrap();
        assert_eq!(list(&mock)["backups"].as_array().unwrap().len(), count);
    }
    mock.bucket().paging = Paging::Broken;
    has(&backup(&mock, "list", &[]).unwrap_err(), "repeated a continuation token");

    for number in 0..9 {
        put(&cluster, 0, &format!("large/{number}"), &number.to_string().repeat(1 << 20)).await;
    }
    *mock.bucket() = super::mock::Bucket { space: Some(google), completes_after: 4, ..Default::default() };
    has(&backup(&mock, "now", &now).unwrap(), "Saved and verified");
    assert_eq!(mock.bucket().completes_after, 0);
}

#[test]
fn refusals_say_what_to_do() {
    let mock = Mock::start();
    for (refusal, advice) in [
        ((403, "", "InvalidAccessKeyId"), "Check the access key"),
        ((403, "", "SignatureDoesNotMatch"), "Check the secret key"),
        ((404, "", "NoSuchBucket"), "Create the bucket"),
        (
            (403, "Date: Sat, 01 Jan 2000 00:00:00 GMT\r\n", "AccessDenied"),
            "The clocks of this machine and the S3 service differ",
        ),
        ((301, "x-amz-bucket-region: eu-west-1\r\n", "PermanentRedirect"), "region eu-west-1: set --s3-region"),
        ((200, "", "Html"), "did not send a valid S3 response"),
    ] {
        mock.bucket().refusal = Some(refusal);
        has(&backup(&mock, "list", &[]).unwrap_err(), advice);
    }
    mock.bucket().refusal = None;
    let home = tempfile::tempdir().unwrap();
    let words = ["backup", "list", "--from", PLACE, "--s3-endpoint", &mock.endpoint];
    let list = || outcome(kontiki().env_clear().env("HOME", home.path()).args(words));
    has(&list().unwrap_err(), "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY");
    std::fs::create_dir(home.path().join(".aws")).unwrap();
    let file = format!("[default]\r\naws_access_key_id = {KEY}\r\naws_secret_access_key = {SECRET}\r\n");
    std::fs::write(home.path().join(".aws/credentials"), file).unwrap();
    has(&list().unwrap(), "There are no backups");
}

#[tokio::test]
async fn all_tenants_are_restored_from_an_encrypted_bucket() {
    let mock = Mock::start();
    let lost = Cluster::prepare(1, &[]);
    let key = lost.directory().join("key");
    std::fs::write(&key, crate::support::AGE_KEY).unwrap();
    let key = format!("--backup-age-key-file={}", key.display());
    let flags = ["--backup-to", PLACE, "--backup-s3-endpoint", &mock.endpoint, &key, OFTEN];
    let member = Process::with_log(with_keys().args(lost.arguments(0)).args(flags), &lost.directory().join("m0.log"));
    let command = |cluster: &Cluster, line: &str, more: &[&str]| {
        outcome(with_keys().args(line.split(' ')).args(more).args(["--endpoints", &cluster.client_url(0)]))
    };
    until("the member serves", async || command(&lost, "ctl get key", &[]).ok()).await;
    command(&lost, "tenant create shop --watches 7", &[]).unwrap();
    let from = ["--from", PLACE, "--s3-endpoint", &mock.endpoint, &key];
    let is_restorable = |value: &str| {
        command(&lost, "tenant restore trial --of shop --replace --latest --keep 0s", &from).ok()?;
        command(&lost, "ctl --tenant trial get key", &[]).ok().filter(|text| text.contains(value))
    };
    for value in ["first", "second"] {
        command(&lost, "ctl --tenant shop put key", &[value]).unwrap();
        until("the value is saved", async || is_restorable(value)).await;
    }
    let has_settings = || backup(&mock, "verify", &["--all", &key]).ok().filter(|text| text.contains(".settings.age"));
    until("the settings are saved", async || has_settings()).await;
    drop(member);

    let new = Cluster::start(1, &[]).await;
    has(&command(&new, "tenant restore --all", &from[..4]).unwrap_err(), "is encrypted");
    has(&command(&new, "tenant restore --all --except trial", &from).unwrap(), "shop: restored");
    has(&command(&new, "ctl --tenant shop get key", &[]).unwrap(), "second");
    has(&command(&new, "tenant show shop -w json", &[]).unwrap(), r#""watches":7"#);
}

/// An HTTP proxy that leads every tunnel for `bucket.invalid:80` to the mock. Returns its URL.
fn start_proxy(mock: &Mock) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://user:pass@{}", listener.local_addr().unwrap());
    let target = mock.endpoint.replace("http://", "");
    let copy = |mut from: TcpStream, mut to: TcpStream| {
        std::thread::spawn(move || std::io::copy(&mut from, &mut to).and_then(|_| to.shutdown(Shutdown::Write)))
    };
    std::thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let lines = BufReader::new(&client).lines().map_while(Result::ok);
            let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
            if head[0] != "CONNECT bucket.invalid:80 HTTP/1.1" || !head.iter().any(|it| it.ends_with("dXNlcjpwYXNz")) {
                client.write_all(b"HTTP/1.1 407 No\r\n\r\n").unwrap();
                continue;
            }
            client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").unwrap();
            let server = TcpStream::connect(&target).unwrap();
            copy(client.try_clone().unwrap(), server.try_clone().unwrap());
            copy(server, client);
        }
    });
    url
}

#[tokio::test]
async fn a_bucket_behind_a_proxy_that_requires_a_kms_key_takes_backups() {
    let mock = Mock::start();
    mock.bucket().kms_key = Some("alias/backups");
    let proxy = start_proxy(&mock);
    let cluster = Cluster::start(1, &[]).await;
    for number in 0..9 {
        put(&cluster, 0, &format!("large/{number}"), &number.to_string().repeat(1 << 20)).await;
    }
    let back_up = |proxy: &str, kms_key: &str| {
        let mut command = with_keys();
        command.env("KONTIKI_S3_PROXY", proxy).env("KONTIKI_S3_SSE_KMS_KEY_ID", kms_key);
        command.args(["backup", "now", "--to", PLACE, "--s3-endpoint=http://bucket.invalid"]);
        outcome(command.args(["--endpoints", &cluster.client_url(0)]))
    };
    has(&back_up(&proxy.replace(":pass@", ":other@"), "alias/backups").unwrap_err(), "HTTP status 407");
    has(&back_up(&proxy, "").unwrap_err(), "AccessDenied");
    back_up(&proxy, "alias/backups").unwrap();
    backup(&mock, "verify", &[]).unwrap();
}

//! Temporary S3 credentials, from mocks of a security token service and of a container's agent.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime};

use super::mock::Mock;
use super::{OFTEN, has, put, until};
use crate::support::{Cluster, Process, kontiki};

const SECRET: &str = "secret-of-the-issuer";
const LIFETIME: Duration = Duration::from_secs(4);

/// Issues the access keys `key-1`, `key-2` and so on. It answers POST as a token service, and GET as an agent.
struct Issuer {
    url: String,
    requests: Arc<Mutex<Vec<String>>>,
}

impl Issuer {
    fn start() -> Issuer {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let issuer = Issuer { url: format!("http://{}", listener.local_addr().unwrap()), requests: Arc::default() };
        let requests = issuer.requests.clone();
        std::thread::spawn(move || listener.incoming().flatten().for_each(|stream| _ = answer(stream, &requests)));
        issuer
    }

    fn requests(&self) -> MutexGuard<'_, Vec<String>> {
        self.requests.lock().unwrap()
    }
}

fn answer(mut stream: TcpStream, requests: &Mutex<Vec<String>>) -> Option<()> {
    let mut reader = BufReader::new(&stream);
    let head: Vec<String> = (&mut reader).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let length = head.iter().find_map(|line| line.to_lowercase().strip_prefix("content-length: ")?.parse().ok());
    let mut request = head.join("\n") + "\n";
    reader.take(length.unwrap_or(0)).read_to_string(&mut request).ok()?;

    let mut requests = requests.lock().unwrap();
    let key = format!("key-{}", requests.len() + 1);
    let end = (SystemTime::now() + LIFETIME).duration_since(SystemTime::UNIX_EPOCH).unwrap();
    let expiry = jiff::Timestamp::from_millisecond(end.as_millis() as i64).unwrap().to_string();
    let (status, body) = if request.contains("revoked") {
        (403, format!("<Error><Code>InvalidIdentityToken</Code><Message>{request}</Message></Error>").replace('&', " "))
    } else if request.contains("throttled") && requests.len() < 2 {
        ([400, 503][requests.len()], "<Error><Code>Throttling</Code></Error>".to_owned())
    } else if request.starts_with("POST") {
        let keys = format!("<AccessKeyId>{key}</AccessKeyId><SecretAccessKey>{SECRET}</SecretAccessKey>");
        (
            200,
            format!("<Credentials>{keys}<SessionToken>t</SessionToken><Expiration>{expiry}</Expiration></Credentials>"),
        )
    } else {
        let body =
            serde_json::json!({ "AccessKeyId": key, "SecretAccessKey": SECRET, "Token": "t", "Expiration": expiry });
        (200, body.to_string())
    };
    requests.push(request);
    write!(stream, "HTTP/1.1 {status} X\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{body}", body.len()).ok()
}

/// The program with these variables, and none of this machine.
pub(super) fn with_variables(variables: &[(&str, &str)]) -> Command {
    let mut command = kontiki();
    command.env_clear().envs(crate::support::tuning()).envs(variables.iter().copied()).stdin(Stdio::null());
    command
}

/// Runs a member whose token is replaced while it makes backups.
async fn assert_renews(issuer_variable: &str, token_variable: &str) {
    let (storage, issuer, cluster) = (Mock::start(), Issuer::start(), Cluster::prepare(1, &[]));
    let token = cluster.directory().join("token");
    std::fs::write(&token, "first-token\n").unwrap();
    let mut command = with_variables(&[(issuer_variable, &issuer.url), (token_variable, token.to_str().unwrap())]);
    let flags = ["--backup-to=s3://bucket/b", "--backup-s3-endpoint", &storage.endpoint, "--log-level=debug", OFTEN];
    let _member =
        Process::with_log(command.args(cluster.arguments(0)).args(flags), &cluster.directory().join("m0.log"));
    until("a backup is written", async || (!storage.bucket().objects.is_empty()).then_some(())).await;
    has(&issuer.requests()[0].replace("%2D", "-"), "first-token");

    std::fs::write(&token, "second-token").unwrap();
    until("the storage sees the key for the new token", async || {
        put(&cluster, 0, "k", "v").await;
        let renewal = issuer.requests().iter().position(|request| request.contains("second"))?;
        storage.bucket().access_keys.contains(&format!("key-{}", renewal + 1)).then_some(())
    })
    .await;
    assert!([SECRET, "first-token", "second-token"].iter().all(|hidden| !cluster.log(0).contains(hidden)));
}

#[tokio::test]
async fn a_web_identity_token_is_exchanged_and_renewed() {
    assert_renews("AWS_ENDPOINT_URL_STS", "AWS_WEB_IDENTITY_TOKEN_FILE").await;
}

#[tokio::test]
async fn container_credentials_are_fetched_and_renewed() {
    assert_renews("AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE").await;
}

#[test]
fn a_rejected_token_is_reported_without_being_shown() {
    let (storage, issuer, dir) = (Mock::start(), Issuer::start(), tempfile::tempdir().unwrap());
    let token = dir.path().join("token");
    std::fs::write(&token, "revoked").unwrap();
    let variables =
        [("AWS_ENDPOINT_URL_STS", &issuer.url[..]), ("AWS_WEB_IDENTITY_TOKEN_FILE", token.to_str().unwrap())];
    let words = ["backup", "list", "--from=s3://bucket/b", "--s3-endpoint", &storage.endpoint];
    let output = with_variables(&variables).args(words).output().unwrap();
    let error = String::from_utf8(output.stderr).unwrap();
    has(&error, "InvalidIdentityToken");
    assert!(!output.status.success() && !error.contains("revoked"), "{error}");
    assert!(storage.bucket().access_keys.is_empty());
}

#[test]
fn a_busy_token_service_is_asked_again() {
    let (storage, issuer, token) = (Mock::start(), Issuer::start(), tempfile::NamedTempFile::new().unwrap());
    std::fs::write(&token, "throttled").unwrap();
    let variables =
        [("AWS_ENDPOINT_URL_STS", &issuer.url[..]), ("AWS_WEB_IDENTITY_TOKEN_FILE", token.path().to_str().unwrap())];
    let words = ["backup", "list", "--from=s3://bucket/b", "--s3-endpoint", &storage.endpoint];
    let output = with_variables(&variables).args(words).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert!(storage.bucket().access_keys.contains("key-3"));
}

#[test]
fn a_credentials_file_is_used_although_a_token_was_injected() {
    let storage = Mock::start();
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "[default]\naws_access_key_id=from-file\naws_secret_access_key=secret\n").unwrap();
    let path = file.path().to_str().unwrap();
    let mut command = with_variables(&[("AWS_SHARED_CREDENTIALS_FILE", path), ("AWS_WEB_IDENTITY_TOKEN_FILE", path)]);
    let output =
        command.args(["backup", "list", "--from=s3://bucket/b", "--s3-endpoint", &storage.endpoint]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert_eq!(Vec::from_iter(storage.bucket().access_keys.clone()), ["from-file"]);
}

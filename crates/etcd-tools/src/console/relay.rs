//! Forwards the console's requests to the members.
//!
//! | path | goes to |
//! |---|---|
//! | `/SECRET/at/URL/PATH` | the member with this client URL, in URL-safe Base64 |
//! | `/SECRET/PATH` | the first endpoint that accepts a connection |

use std::convert::Infallible;
use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use http::header::{self, HeaderName, HeaderValue};
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use kontiki_cli::Failure;
use kontiki_cli::doctor::words::printable;
use kontiki_etcd_client::http::{Body, IDENTITY_HEADER, Opened, empty, open, whole};
use kontiki_etcd_client::{Address, Context};
use kontiki_tls::ConnectorFiles;
use serde_json::Value;
use sha2::{Digest as _, Sha256};

/// No other header of the browser reaches a member. Its cookies belong to other local servers.
const FORWARDED: [HeaderName; 5] =
    [header::ACCEPT, header::AUTHORIZATION, header::CONTENT_LENGTH, header::CONTENT_TYPE, header::ORIGIN];
/// The most that is read of a response that the relay looks into.
const INSPECTED_BYTES_MAX: usize = 1 << 20;

type AnyError = Box<dyn Error + Send + Sync>;

/// A member, and whether it is reached with TLS.
struct Target {
    address: Address,
    has_tls: bool,
}

/// A connection for one request.
struct Link {
    sender: SendRequest<Body>,
    identity: String,
}

pub struct Relay {
    /// Comparing digests takes a time that says nothing about the secret.
    secret_digest: Vec<u8>,
    endpoints: Vec<Target>,
    /// The endpoint that accepted the last connection.
    current: AtomicUsize,
    tls: ConnectorFiles,
    timeout: Duration,
}

impl Relay {
    pub fn new(context: &Context, secret: &str) -> Result<Relay, Failure> {
        let target = |endpoint: &String| {
            let address = Address::parse(endpoint)?;
            Ok(Target { has_tls: context.tls.for_address(&address)?.is_some(), address })
        };
        let endpoints: Result<Vec<Target>, String> = context.settings.endpoints.iter().map(target).collect();
        Ok(Relay {
            secret_digest: Sha256::digest(secret).to_vec(),
            endpoints: endpoints.map_err(Failure::arguments)?,
            current: AtomicUsize::new(0),
            tls: context.tls.files().clone(),
            timeout: context.settings.dial_timeout,
        })
    }

    /// Fails unless a member serves its console to this client.
    pub async fn check(&self) -> Result<(), Failure> {
        let exchange = async {
            let response = self.send(None, Request::get("/ui/").body(empty())?).await?;
            Ok::<_, AnyError>((response.status(), read(response.into_body()).await?))
        };
        let outcome =
            tokio::time::timeout(self.timeout.saturating_mul(self.endpoints.len() as u32 + 1), exchange).await;
        let outcome = outcome.unwrap_or_else(|_| Err("timed out".into()));
        match outcome.map_err(|error| Failure::connection(format!("no endpoint serves the console: {error}")))? {
            (StatusCode::OK, _) => Ok(()),
            (StatusCode::NOT_FOUND, _) => Err(Failure::error(
                "the cluster has no console for this client. Either the members run with `--console off`, or the \
                 certificate belongs to a tenant",
            )),
            (status, body) => {
                let reason = printable(String::from_utf8_lossy(&body).trim());
                Err(Failure::error(format!("the cluster refuses to serve the console ({status}): {reason}")))
            }
        }
    }

    pub async fn respond(self: Arc<Relay>, request: Request<Incoming>) -> Result<Response<Body>, Infallible> {
        let whole_path = request.uri().path_and_query().map_or("", |path| path.as_str());
        let (secret, path) = first_segment(whole_path);
        if Sha256::digest(secret)[..] != self.secret_digest[..] {
            return Ok(refusal(StatusCode::NOT_FOUND, "use the full URL that `kontiki console` has printed"));
        }
        let path = path.to_owned();
        let response = self.forward(&path, request).await;
        // The page takes this status for a member that does not respond.
        Ok(response.unwrap_or_else(|error| refusal(StatusCode::SERVICE_UNAVAILABLE, &error.to_string())))
    }

    async fn forward(&self, path: &str, request: Request<Incoming>) -> Result<Response<Body>, AnyError> {
        let (member, path) = match first_segment(path) {
            ("at", rest) => {
                let (encoded, path) = first_segment(rest);
                (Some(self.member(encoded)?), path)
            }
            _ => (None, path),
        };
        let (head, body) = request.into_parts();
        let mut forwarded = Request::builder().method(head.method).uri(path);
        for (name, value) in head.headers.iter().filter(|(name, _)| FORWARDED.contains(name)) {
            forwarded = forwarded.header(name, value);
        }
        let response = self.send(member.as_ref(), forwarded.body(boxed(body))?).await?;
        let (mut head, body) = response.into_parts();
        // Even with the secret, no other site may read a response.
        head.headers.remove(header::ACCESS_CONTROL_ALLOW_ORIGIN);
        head.headers.insert(header::REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
        if path != "/ui/settings" || head.status != StatusCode::OK {
            return Ok(Response::from_parts(head, boxed(body)));
        }
        let mut settings: serde_json::Map<String, Value> = serde_json::from_slice(&read(body).await?)?;
        let members = self.endpoints.iter().map(|target| target.address.shown(target.has_tls));
        settings.insert("members".to_owned(), members.collect());
        settings.insert("relay".to_owned(), true.into());
        head.headers.remove(header::CONTENT_LENGTH);
        Ok(Response::from_parts(head, whole(Value::Object(settings).to_string().into())))
    }

    /// The page may name a member that is newer than the endpoints. With TLS, only the cluster's CA can vouch for it.
    fn member(&self, encoded: &str) -> Result<Target, AnyError> {
        let url = String::from_utf8(URL_SAFE_NO_PAD.decode(encoded)?)?;
        let has_tls = url.starts_with("https://");
        if !has_tls && self.endpoints.iter().all(|target| target.has_tls) {
            return Err("this address does not use TLS, unlike the endpoints".into());
        }
        Ok(Target { address: Address::parse(&url)?, has_tls })
    }

    /// A request is sent once. Only the connection is tried at several endpoints.
    async fn send(&self, member: Option<&Target>, mut request: Request<Body>) -> Result<Response<Incoming>, AnyError> {
        let (target, Link { mut sender, identity }) = match member {
            Some(member) => (member, self.connect(member).await?),
            None => self.connect_to_any().await?,
        };
        let host = target.address.uri(false).replace("http://", "");
        // The member takes the page for its own, and still refuses what no browser may do.
        if let Some(origin) = request.headers_mut().get_mut(header::ORIGIN) {
            *origin = target.address.uri(target.has_tls).parse()?;
        }
        request.headers_mut().insert(header::HOST, host.parse()?);
        request.headers_mut().insert(IDENTITY_HEADER, identity.parse()?);
        Ok(sender.send_request(request).await?)
    }

    async fn connect_to_any(&self) -> Result<(&Target, Link), AnyError> {
        let first = self.current.load(Relaxed);
        let mut problems = Vec::new();
        for position in (first..self.endpoints.len()).chain(0..first) {
            let target = &self.endpoints[position];
            match self.connect(target).await {
                Ok(link) => {
                    self.current.store(position, Relaxed);
                    return Ok((target, link));
                }
                Err(error) => problems.push(format!("{}: {error}", target.address.shown(target.has_tls))),
            }
        }
        Err(problems.join("; ").into())
    }

    async fn connect(&self, target: &Target) -> Result<Link, AnyError> {
        let opening = open(&target.address, target.has_tls.then_some(&self.tls), self.timeout);
        let Opened { wire, identity } =
            tokio::time::timeout(self.timeout, opening).await.map_err(|_| "timed out")??;
        let (sender, connection) = handshake(TokioIo::new(wire)).await?;
        tokio::spawn(connection); // its errors also reach the request, and it ends with the response
        Ok(Link { sender, identity })
    }
}

/// Splits `/first/rest` into `first` and `/rest`.
fn first_segment(path: &str) -> (&str, &str) {
    let path = path.strip_prefix('/').unwrap_or(path);
    path.find('/').map_or((path, "/"), |slash| path.split_at(slash))
}

fn boxed(body: Incoming) -> Body {
    body.map_err(std::io::Error::other).boxed_unsync()
}

async fn read(body: Incoming) -> Result<Bytes, AnyError> {
    Ok(Limited::new(body, INSPECTED_BYTES_MAX).collect().await?.to_bytes())
}

/// An error in the form in which both consoles expect one.
fn refusal(status: StatusCode, message: &str) -> Response<Body> {
    let mut response =
        Response::new(whole(serde_json::json!({ "message": message, "error": message }).to_string().into()));
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

//! Sends one HTTP request on a connection of its own, with time limits. Redirections are not followed. The query of a
//! URL contains the signature, so errors name only the host.

use std::path::PathBuf;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use http::{HeaderMap, Method, StatusCode, Uri, header};
use http_body_util::{BodyExt, Full, Limited};
use hyper_util::rt::TokioIo;
use kontiki_tls::{Connector, ConnectorFiles};
use md5::{Digest, Md5};
use rusty_s3::S3Action;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::proxy::{self, Proxy};

/// Longest time to connect, and for the handshake of TLS.
const CONNECT: Duration = Duration::from_secs(10);
/// Longest time for most requests, and how many bytes add a second to it.
const TIMEOUT: Duration = Duration::from_secs(20);
const BYTES_PER_SECOND: u64 = 128 << 10;
/// The longest response. No part that is asked for and no page of a list is longer.
const RESPONSE_BYTES_MAX: usize = 16 << 20;
const CONTENT_MD5: &str = "content-md5";

/// A request.
pub struct Request {
    /// Its method.
    pub method: Method,
    /// Its URL, with the signature.
    pub url: String,
    /// The first and the last byte to read.
    pub range: Option<(u64, u64)>,
    /// Its body.
    pub body: Bytes,
    /// The value of the header `Content-MD5`.
    pub checksum: Option<String>,
    /// Further headers.
    pub headers: HeaderMap,
    /// How long the response may take, besides the time for the transfer.
    pub time_limit: Duration,
}

impl Request {
    /// A request without a body.
    pub fn new(method: Method, url: impl Into<String>) -> Request {
        Request {
            method,
            url: url.into(),
            range: None,
            body: Bytes::new(),
            checksum: None,
            headers: HeaderMap::new(),
            time_limit: TIMEOUT,
        }
    }

    /// An upload, signed for the time `valid`. It has a checksum, because a bucket with Object Lock takes none without.
    pub fn put<'a>(mut action: impl S3Action<'a>, body: &Bytes, valid: Duration) -> Request {
        let checksum = BASE64_STANDARD.encode(Md5::digest(body));
        action.headers_mut().insert(CONTENT_MD5, checksum.clone());
        Request { body: body.clone(), checksum: Some(checksum), ..Request::new(Method::PUT, action.sign(valid)) }
    }
}

/// A complete response.
pub struct Response {
    /// Its status.
    pub status: StatusCode,
    /// Its headers.
    pub headers: HeaderMap,
    /// Its body.
    pub body: Bytes,
}

impl Response {
    /// The value of a header.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// The body as text.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }
}

/// Sends requests to one server.
#[derive(Debug)]
pub struct Client {
    tls: Option<Connector>,
    proxy: Option<Proxy>,
    flags: &'static str,
    /// The flag or variable that names the server.
    setting: String,
}

impl Client {
    /// Without `ca_file`, the authorities of the system are trusted.
    pub fn new(is_secure: bool, ca_file: Option<PathBuf>, flags: &'static str) -> Result<Client, String> {
        let files = ConnectorFiles { ca_file, ..ConnectorFiles::default() };
        let tls = is_secure.then(|| Connector::for_http1(files)).transpose();
        Ok(Client {
            tls: tls.map_err(|error| with_our_flag(&error.problem, flags))?,
            proxy: None,
            flags,
            setting: format!("--{flags}s3-endpoint"),
        })
    }

    /// A client that uses the proxy, if the environment names one.
    pub fn through_proxy(self) -> Result<Client, String> {
        Ok(Client { proxy: Proxy::from_environment()?, ..self })
    }

    /// A client for a server that another setting names.
    pub fn named_by(self, setting: &str) -> Client {
        Client { setting: setting.to_owned(), ..self }
    }

    /// Sends a request and waits for the whole response. Must not be called in an asynchronous task.
    pub fn send(&self, request: Request) -> Result<Response, String> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| format!("cannot set up a connection: {error}"))?;
        let response = runtime.block_on(self.connect_and_send(request));
        runtime.shutdown_background(); // the lookup of a name may still wait
        response
    }

    async fn connect_and_send(&self, request: Request) -> Result<Response, String> {
        let uri: Uri = request.url.parse().map_err(|error| format!("invalid URL: {error}"))?;
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
        let port = uri.port_u16().unwrap_or(if self.tls.is_some() { 443 } else { 80 });
        let server = uri.authority().map_or(host, |authority| authority.as_str());
        let connecting = async {
            match &self.proxy {
                Some(proxy) => proxy.connect(&format!("{}:{port}", uri.host().unwrap_or_default())).await,
                None => TcpStream::connect((host, port)).await,
            }
        };
        let connected = timeout(CONNECT, connecting).await.unwrap_or_else(|late| Err(late.into()));
        let socket = connected.map_err(|error| match &self.proxy {
            Some(Proxy { address, .. }) => {
                format!("cannot connect to {server} through {address}: {error}. Check {}", proxy::VARIABLE)
            }
            None => format!("cannot connect to {server}: {error}. Check {}", self.setting),
        })?;
        let _ = socket.set_nodelay(true); // only for speed
        let bytes = request.range.map_or(request.body.len() as u64, |(first, last)| last - first);
        let time_limit = request.time_limit + Duration::from_secs(bytes / BYTES_PER_SECOND);
        let exchanged = match &self.tls {
            None => timeout(time_limit, exchange(socket, &uri, request)).await,
            Some(tls) => {
                let secure = tls.connect(host, socket, CONNECT).await.map_err(|error| {
                    format!(
                        "cannot establish a TLS connection to {server}: {}",
                        with_our_flag(&error.to_string(), self.flags)
                    )
                })?;
                timeout(time_limit, exchange(secure, &uri, request)).await
            }
        };
        let response = exchanged.map_err(|_| format!("{server} did not respond within {} s", time_limit.as_secs()))?;
        response.map_err(|error| format!("the connection to {server} failed: {error}"))
    }
}

fn with_our_flag(text: &str, flags: &str) -> String {
    text.replace("--cacert", &format!("--{flags}s3-ca-file"))
}

async fn exchange(
    socket: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    uri: &Uri,
    request: Request,
) -> Result<Response, Box<dyn std::error::Error + Send + Sync>> {
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(socket)).await?;
    tokio::spawn(connection); // its errors also reach the request
    let mut head = http::Request::builder()
        .uri(uri.path_and_query().map_or("/", |path| path.as_str()))
        .header(header::HOST, uri.authority().map_or("", |authority| authority.as_str()))
        .header(header::USER_AGENT, concat!("kontiki/", env!("CARGO_PKG_VERSION")));
    if [Method::PUT, Method::POST].contains(&request.method) {
        head = head.header(header::CONTENT_LENGTH, request.body.len());
    }
    for (name, value) in &request.headers {
        head = head.header(name, value);
    }
    if let Some(checksum) = request.checksum {
        head = head.header(CONTENT_MD5, checksum);
    }
    if let Some((first, last)) = request.range {
        head = head.header(header::RANGE, format!("bytes={first}-{last}"));
    }
    let (head, body) =
        sender.send_request(head.method(request.method).body(Full::new(request.body))?).await?.into_parts();
    let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await?.to_bytes();
    Ok(Response { status: head.status, headers: head.headers, body })
}

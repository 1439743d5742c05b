//! The demo's own web server, on loopback only: it has the console, with buttons that make members fail. The page is not
//! loaded from a member, because that may be the one that is killed next.
//!
//! The address of the page contains a random key, which every request for a member must show. Other pages in the same
//! browser do not know it.

use std::convert::Infallible;
use std::error::Error;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use bytes::Bytes;
use http::{Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use serde_json::json;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot, watch};

use super::cluster::{Action, Row};
pub use super::command::Page;
use super::command::action;
use kontiki_cli::browser;

/// The server, and what it was asked to do.
pub struct Control {
    url: Option<String>,
    orders: mpsc::Receiver<Order>,
    rows: watch::Sender<Vec<Row>>,
}

/// A press on a button.
pub struct Order {
    /// What to do.
    pub action: Action,
    /// To which member.
    pub member: String,
    answer: oneshot::Sender<Result<String, String>>,
}

impl Order {
    /// Tells the page what has happened.
    pub fn answer(self, outcome: Result<String, String>) {
        let _ = self.answer.send(outcome); // the page may be closed
    }
}

struct ControlState {
    page: Page,
    /// `127.0.0.1:PORT`
    host: String,
    key: String,
    endpoints: Vec<String>,
    orders: mpsc::Sender<Order>,
    rows: watch::Receiver<Vec<Row>>,
}

impl Control {
    /// Starts the server at this port, or at another one if that is taken. Without a free port, there is no page.
    pub async fn start(page: Page, endpoints: Vec<String>, port: u16) -> Control {
        let (sender, orders) = mpsc::channel(16);
        let (rows, shown) = watch::channel(Vec::new());
        let mut control = Control { url: None, orders, rows };
        let mut key = [0; 16];
        let places = [port, 0].map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
        let (Ok(listener), Ok(())) = (TcpListener::bind(&places[..]).await, getrandom::fill(&mut key)) else {
            return control;
        };
        let Ok(address) = listener.local_addr() else { return control };
        let key = format!("{:032x}", u128::from_le_bytes(key));
        control.url = Some(format!("http://{address}/ui/#key={key}"));
        let shared =
            Arc::new(ControlState { page, host: address.to_string(), key, endpoints, orders: sender, rows: shown });
        tokio::spawn(accept(listener, shared));
        control
    }

    /// The address of the page, with its key.
    pub fn url(&self) -> Option<&str> {
        self.url.as_deref()
    }

    /// Shows the page, if there is a desktop.
    pub fn open_in_browser(&self) {
        self.url().map(browser::open);
    }

    /// Tells the page the state of the members.
    pub fn show(&self, rows: Vec<Row>) {
        self.rows.send_replace(rows);
    }

    /// Waits for the next press on a button. This function is cancel-safe.
    pub async fn next(&mut self) -> Order {
        match self.orders.recv().await {
            Some(order) => order,
            None => std::future::pending().await, // there is no server
        }
    }
}

async fn accept(listener: TcpListener, shared: Arc<ControlState>) {
    loop {
        let Ok((stream, _)) = listener.accept().await else { continue };
        let shared = Arc::clone(&shared);
        let service = service_fn(move |request| {
            let shared = Arc::clone(&shared);
            async move { Ok::<_, Infallible>(respond(&shared, request).await.map(Full::new)) }
        });
        tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
    }
}

async fn respond(shared: &ControlState, request: Request<Incoming>) -> Response<Bytes> {
    let header = |name| request.headers().get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
    // A page whose name was changed to this address has another host.
    if header(header::HOST) != shared.host {
        return answer(
            StatusCode::MISDIRECTED_REQUEST,
            &json!({ "error": "the Host header does not match the address of this server" }),
        );
    }
    let path = request.uri().path();
    let Some(path) = path.strip_prefix("/ui/") else {
        let mut response = Response::new(Bytes::new());
        *response.status_mut() = StatusCode::TEMPORARY_REDIRECT;
        response.headers_mut().insert(header::LOCATION, header::HeaderValue::from_static("/ui/"));
        return response;
    };
    let Some(demo) = path.strip_prefix("demo/") else {
        return match path {
            _ if shared.page == Page::Stores => pass_on(shared, request).await,
            "settings" => {
                let members = &shared.endpoints;
                answer(StatusCode::OK, &json!({ "writes": true, "gateway": true, "demo": true, "members": members }))
            }
            file => kontiki_server::console_file(file, request.headers(), &shared.endpoints),
        };
    };
    if header(header::AUTHORIZATION) != shared.key {
        let text = "open the console at the URL that the demo printed";
        return answer(StatusCode::UNAUTHORIZED, &json!({ "error": text }));
    }
    if request.method() == Method::GET && demo == "members" {
        return answer(StatusCode::OK, &json!(*shared.rows.borrow()));
    }
    let wanted = demo.split_once('/').and_then(|(word, member)| Some((action(word)?, member.to_owned())));
    match wanted {
        Some((action, member)) if request.method() == Method::POST => order(shared, action, member).await,
        _ => answer(StatusCode::NOT_FOUND, &json!({ "error": "not found" })),
    }
}

/// Passes a request to the store that can answer it best.
async fn pass_on(shared: &ControlState, request: Request<Incoming>) -> Response<Bytes> {
    let rows = shared.rows.borrow().clone();
    let store = rows.iter().filter(|row| row.process.is_some() && !row.paused).min_by_key(|row| row.cut);
    let exchange = async {
        let address = store.ok_or("no store is running")?.client_url.trim_start_matches("http://");
        let stream = TokioIo::new(TcpStream::connect(address).await?);
        let (mut sender, connection) = hyper::client::conn::http1::handshake(stream).await?;
        tokio::spawn(connection);
        let (head, body) = sender.send_request(request).await?.into_parts();
        Ok::<_, Box<dyn Error + Send + Sync>>(Response::from_parts(head, body.collect().await?.to_bytes()))
    };
    let mut news = shared.rows.clone();
    let is_halted = |row: &Row| row.paused && store.is_some_and(|store| store.name == row.name);
    let response = tokio::select! {
        response = exchange => response,
        _ = news.wait_for(|rows| rows.iter().any(is_halted)) => Err("the store is paused".into()),
    };
    response.unwrap_or_else(|error| answer(StatusCode::BAD_GATEWAY, &json!({ "error": error.to_string() })))
}

async fn order(shared: &ControlState, action: Action, member: String) -> Response<Bytes> {
    let (sender, outcome) = oneshot::channel();
    let order = Order { action, member, answer: sender };
    let sent = shared.orders.send(order).await;
    match outcome.await {
        Ok(Ok(done)) if sent.is_ok() => answer(StatusCode::OK, &json!({ "done": done })),
        Ok(Err(problem)) => answer(StatusCode::CONFLICT, &json!({ "error": problem })),
        _ => answer(StatusCode::SERVICE_UNAVAILABLE, &json!({ "error": "the demo is shutting down" })),
    }
}

fn answer(status: StatusCode, body: &serde_json::Value) -> Response<Bytes> {
    let mut response = Response::new(Bytes::from(body.to_string()));
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, header::HeaderValue::from_static("application/json"));
    response
}

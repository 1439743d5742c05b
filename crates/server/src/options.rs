//! Options of the server: etcd's limits and intervals, with etcd's defaults.

use std::sync::Arc;
use std::time::Duration;

use kontiki_rpc_server::{Limits, Listener};

use crate::traces::Traces;

/// Everything that [`crate::serve`] needs in addition to the store.
#[derive(Debug)]
pub struct ServerOptions {
    /// Sockets for clients, bound and listening. Each serves gRPC, the JSON gateway and the HTTP endpoints.
    pub listeners: Vec<Listener>,
    /// Separate sockets for the JSON gateway and the HTTP endpoints. If there are any, `listeners` serve only gRPC.
    pub http_listeners: Vec<Listener>,
    /// Sockets that serve only `/metrics`, `/health`, `/livez`, `/readyz` and `/prestop`.
    pub metrics_listeners: Vec<Listener>,
    /// Largest command that may be proposed, in encoded bytes. A request may be 512 KiB larger.
    pub request_bytes_max: usize,
    /// Largest number of comparisons, and of operations in one branch, of a transaction.
    pub txn_ops_max: usize,
    /// Largest number of concurrent requests on one HTTP/2 connection. Further requests of the client wait; they do not
    /// fail.
    pub streams_max: u32,
    /// Limits for connections. etcd has none, and no flags for them.
    pub limits: Limits,
    /// Idle time after which the server sends a ping to check whether the client is alive.
    pub keepalive_interval: Duration,
    /// How long the server waits for the answer to that ping.
    pub keepalive_timeout: Duration,
    /// Clients that ping more often than this are disconnected (`--grpc-keepalive-min-time`). As in etcd, this does not
    /// apply to clients with TLS, unless HTTP has its own listeners.
    pub keepalive_min: Duration,
    /// The store's election timeout. A stream with the header `hasleader` ends after three of them without a leader.
    pub election_timeout: Duration,
    /// The versions that clients see.
    pub versions: Versions,
    /// Measure the duration of each kind of call (`--metrics=extensive`).
    pub extensive_metrics: bool,
    /// Host names that HTTP/1 requests may use. Empty, or a name `*`, allows all.
    pub host_whitelist: Vec<String>,
    /// Origins of web pages that may read responses and make changes (`--cors`). Empty, or an origin `*`, allows all.
    pub cors: Vec<String>,
    /// Serve the JSON gateway under `/v3/`.
    pub gateway: bool,
    /// What the console under `/ui/` offers.
    pub console: Console,
    /// Serve `/debug/…`.
    pub debug: bool,
    /// Unary calls that take longer are logged. Zero logs none.
    pub slow_request: Duration,
    /// Features and whether they are on, for `/metrics`.
    pub features: Vec<Feature>,
    /// Receives a trace span for each gRPC call.
    pub traces: Option<Arc<dyn Traces>>,
    /// How long a stopping server waits for running calls.
    pub shutdown_grace: Duration,
}

/// What the console offers. It decides only which buttons there are: what a user may read and change is decided by the
/// permissions, as for every other client.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Console {
    /// There is no console.
    Off,
    /// It shows the cluster.
    #[default]
    Read,
    /// It can also change it.
    Write,
}

/// A feature that can be switched on, as shown in `/metrics`.
#[derive(Clone, Copy, Debug)]
pub struct Feature {
    /// Its name.
    pub name: &'static str,
    /// Its maturity in capital letters (`ALPHA`, `BETA`). Empty if it is stable.
    pub stage: &'static str,
    /// True if it is on.
    pub on: bool,
}

/// Versions as etcd reports them. Clients use them to decide which features they can use.
#[derive(Clone, Debug)]
pub struct Versions {
    /// The server's version.
    pub server: String,
    /// The version that all members of the cluster support.
    pub cluster: String,
    /// The version of the data on disk.
    pub storage: String,
}

impl Default for Versions {
    fn default() -> Versions {
        Versions { server: "3.7.1".into(), cluster: "3.7.0".into(), storage: "3.7.0".into() }
    }
}

impl Default for ServerOptions {
    fn default() -> ServerOptions {
        ServerOptions {
            listeners: Vec::new(),
            http_listeners: Vec::new(),
            metrics_listeners: Vec::new(),
            request_bytes_max: 3 * 512 * 1024,
            txn_ops_max: 128,
            streams_max: 16 * 1024,
            limits: Limits::default(),
            keepalive_interval: Duration::from_secs(2 * 60 * 60),
            keepalive_timeout: Duration::from_secs(20),
            keepalive_min: Duration::from_secs(5),
            election_timeout: Duration::from_secs(1),
            versions: Versions::default(),
            extensive_metrics: false,
            host_whitelist: Vec::new(),
            cors: Vec::new(),
            gateway: true,
            console: Console::default(),
            debug: false,
            slow_request: Duration::from_millis(300),
            features: Vec::new(),
            traces: None,
            shutdown_grace: Duration::from_secs(2),
        }
    }
}

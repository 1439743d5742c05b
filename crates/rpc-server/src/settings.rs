//! How the connections of a listener are served.

use std::time::Duration;

/// Limits for connections. No legitimate client may reach them, because that would be an outage caused by the server
/// itself (docs/internals/decisions/0024). The defaults are those of the etcd store.
// `kontiki-server` and `kontiki-tikv` export this type, so it must stay as it is.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Largest number of connections, over all listeners of one kind. It is lower if the process may open only few
    /// files, so that the server always has enough for itself.
    pub connections_max: usize,
    /// The same for one address. A Kubernetes API server opens a connection for each kind of resource, which can be
    /// thousands, and several of them may share an address.
    pub connections_per_address_max: usize,
    /// Time limit for a TLS handshake: ten times what a slow machine needs.
    pub tls_handshake: Duration,
    /// Time after which a connection is closed if the client has sent nothing, including the TLS handshake.
    pub first_words: Duration,
    /// Time limit for the head of an HTTP/1 request, from its first byte. Between two requests, a client of the etcd
    /// store may be idle for hours, and one of the sharded store for this time.
    pub head: Duration,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            connections_max: 16 * 1024,
            connections_per_address_max: 8 * 1024,
            tls_handshake: Duration::from_secs(10),
            first_words: Duration::from_secs(12),
            head: Duration::from_secs(30),
        }
    }
}

/// Everything in which the listeners of the servers differ.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// The limits, already lowered to what the limit of open files allows.
    pub limits: Limits,
    /// Serve HTTP/1.
    pub http1: bool,
    /// Serve HTTP/2.
    pub http2: bool,
    /// The text for a client that uses no TLS where it must.
    pub tls_wanted: &'static str,
    /// Idle time after which the system probes a connection (TCP keepalive), and the time between two probes.
    pub tcp_keepalive: Duration,
    /// How long an HTTP/1 client may be idle between two requests.
    pub http1_idle: Duration,
    /// Largest number of concurrent requests on one HTTP/2 connection.
    pub streams_max: u32,
    /// Bytes that a client may send in advance on one stream.
    pub stream_window: u32,
    /// The connection ends if the client resets more streams than this before their calls have begun.
    pub reset_streams_max: usize,
    /// Idle time after which the server sends a ping to check whether the client is alive.
    pub keepalive_interval: Duration,
    /// How long the server waits for the answer to that ping.
    pub keepalive_timeout: Duration,
    /// Clients that ping more often than this are disconnected. None allows any number of pings.
    pub ping_interval_min: Option<Duration>,
    /// The same for clients that use TLS on a TCP port.
    pub tls_ping_interval_min: Option<Duration>,
}

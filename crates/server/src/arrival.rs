//! What a request must know about its connection.

use std::sync::Arc;

/// Which requests a listener serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ListenerKind {
    /// All.
    Clients,
    /// Only gRPC, because HTTP has its own listeners.
    Grpc,
    /// All but gRPC.
    Http,
    /// Only metrics and health.
    Metrics,
}

/// The common name in the client's verified certificate. It identifies the user of a gRPC call. Requests to the JSON
/// gateway are identified only by their token (CVE-2018-16886), unless they ask for more. It is stored in the request's extensions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CommonName(pub(crate) Arc<str>);

//! The server for etcd's clients: gRPC, the JSON gateway and the HTTP endpoints, on top of [`kontiki_store`].
//!
//! [`serve`] accepts clients on the sockets in [`ServerOptions`]. Each directory of the source has one job, and uses
//! only those below it:
//!
//! - `endpoint`: what each kind of listener serves, and with which limits. `kontiki-rpc-server` has the connections themselves.
//! - `selection`: to which tenant a request belongs. `tenant_ports` opens their ports, and `tenant_call` serves
//!   their requests within the limits of `share` and `memory`.
//! - `identity`: what a client's certificate allows.
//! - `web`: the JSON gateway, health, version, metrics and, with the feature `console`, the console.
//! - `call`: a gRPC call from its headers to its status, and the dispatch to its service, for protobuf and JSON alike.
//! - `services`: the calls themselves. A service checks a request, asks the store, and builds the response.
//! - `access`: decides whether a call is allowed.
//! - `observe`: who does what, for the audit log and `kontiki top`.
//! - `shared`: what all calls share.
//! - `metrics`, `grpc`: counters and `/metrics`; messages, metadata and status codes.
//!
//! `methods` is the table of all calls. `convert` and `errors` translate between the API and the store.

mod access;
mod arrival;
mod call;
mod connection_limits;
mod convert;
mod duties;
mod endpoint;
mod errors;
mod grpc;
mod identity;
mod memory;
mod methods;
mod metrics;
mod observe;
mod options;
mod origins;
mod proxies;
mod queue_keys;
mod selection;
mod serve;
mod services;
mod share;
mod shared;
mod tenant_call;
mod tenant_connections;
mod tenant_names;
mod tenant_ports;
mod tenant_status;
mod traces;
mod traffic;
mod web;

pub use connection_limits::ConnectionLimits;
pub use convert::{delete_range_request, put_request, txn_request};
pub use identity::peer_objection;
pub use kontiki_rpc_server::{Limits, ListenSocket, Listener, raise_open_files_limit};
pub use memory::TENANT_REQUEST_MEMORY_DEFAULT;
#[doc(hidden)]
pub use methods::STANDBY_PATH;
pub use methods::calls;
pub use metrics::registry::{MetricFamily, MetricKind, metric_families};
pub use options::{Console, Feature, ServerOptions, Versions};
pub use serve::{IdentityOptions, ServeError, TenantOptions, serve, serve_with_tenant_ports, serve_with_tenants};
pub use services::snapshot::{
    BACKUP_BRANCH_HEADER, BACKUP_OF_HEADER, HISTORY_HEADER, SETTINGS_NONCE_HEADER, TENANTS_HEADER, TIMELINES_HEADER,
};
pub use tenant_names::is_tenant_certificate;
pub use traces::{Span, Traces};
#[cfg(feature = "console")]
pub use web::page::file as console_file;

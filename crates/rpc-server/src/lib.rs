//! What the servers of both stores share: ports, limits for connections, HTTP/1 and HTTP/2, gRPC's framing, the
//! audit log, and the text of metrics.
//!
//! A server implements [`Service`], and gives it to [`Serving`] together with a [`Listener`]. The interface has
//! concrete types and trait objects, so that the generic code of h2, hyper and rustls is compiled once, here.

mod body;
pub mod certificates;
mod connection;
mod counters;
pub mod grpc;
pub mod gzip;
mod listener;
pub mod memory;
pub mod metrics;
pub mod observe;
mod open_files;
mod policy;
mod service;
mod serving;
mod settings;

pub use body::{Body, BodyError, BrokenOff};
#[cfg(fuzzing)]
#[doc(hidden)]
pub use connection::fuzzing;
pub use connection::limits::OpenConnections;
pub use counters::ConnectionCounters;
pub use listener::{ListenSocket, Listener};
pub use open_files::{open_files_limit, raise_open_files_limit};
pub use policy::page_policy;
pub use service::{Arrival, Calls, Service, calls};
pub use serving::Serving;
pub use settings::{Limits, Settings};

//! The server for TiKV's clients.
//!
//! [`serve`] offers a [`Store`](kontiki_shards::Store) on one port: TiKV's and PD's gRPC services, the few calls of etcd
//! that their clients make, HTTP, and a call of our own. [`Remote`] and [`client`] use that call to reach the stores of
//! other processes.

mod access;
mod call;
mod convert;
mod endpoint;
mod envelope;
mod grpc;
mod introduction;
mod method;
mod observe;
pub mod operator;
mod remote;
mod serve;
mod services;
mod shared;
mod waiting;
mod web;

pub use endpoint::LIMITS;
pub use introduction::Introduction;
pub use kontiki_rpc_server::Limits;
#[doc(hidden)]
pub use remote::TikvCluster;
pub use remote::{Remote, client};
#[doc(hidden)]
pub use serve::serve_with_oversight;
pub use serve::{ServerOptions, serve, serve_waiting, serve_with_limits};
#[doc(hidden)]
pub use shared::Oversight;

/// Runs the example in the README as a test.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;

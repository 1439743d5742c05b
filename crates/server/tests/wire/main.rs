//! Tests with a real member, over gRPC client stubs and plain HTTP. Each test is named after the rule of etcd's that it
//! checks. Codes and texts are compared exactly.
#![allow(clippy::unwrap_used)]

mod auth;
#[path = "../../../tls/tests/support/authority.rs"]
mod authority;
mod bounds;
mod calls;
mod cluster;
mod connections;
#[cfg(feature = "console")]
mod console;
mod dashboards;
mod doors;
#[path = "../../../../testing/effort.rs"]
mod effort;
mod gateway;
mod harness;
mod kv;
mod lease;
mod line;
mod long_ranges;
mod maintenance;
mod probes;
mod prometheus;
mod protocol;
mod raw;
mod secure;
mod txn;
mod watch;
mod websocket;

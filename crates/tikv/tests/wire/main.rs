//! Clients talk to real stores over loopback, through another implementation of gRPC than the server's.
#![allow(clippy::unwrap_used)]

mod batches;
mod connections;
mod deadlines;
mod extensions;
mod malformed;
mod placement;
mod raw;
mod region_errors;
mod remote;
mod safe_points;
mod served;
mod transactions;

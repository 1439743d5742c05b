//! Simulated clusters as tests. They are one program, because each further one would link the whole store again.
#![allow(clippy::unwrap_used)]

#[path = "../examples/bank/bank.rs"]
#[allow(dead_code, missing_docs, reason = "the example uses the rest")]
mod bank;
mod cluster;
#[path = "../../../testing/effort.rs"]
mod effort;
mod etcd;
mod health;
mod idle;
mod lessons;
mod mistakes;
mod seeds;
mod shards;
mod shrink;
#[path = "../examples/bank/town.rs"]
#[allow(dead_code, missing_docs, reason = "the example uses the rest")]
mod town;

//! The clients and the operator of a sharded cluster. All of them use the client that Rust programs use.

pub mod bank;
pub mod feed;
pub mod indexed;
pub mod lists;
pub mod neighbours;
pub mod operator;
pub mod probe;
pub mod raw;
mod transactions;
pub mod worker;

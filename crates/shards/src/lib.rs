//! A store whose keys are divided into ranges, each a Raft group.
//!
//! [`Node`] runs a store, and [`Store::call`] carries out a [`Request`]. [`Client`] finds the right store for a key, and has
//! raw keys and transactions. The README has an example.
//!
//! Only [`Node`] uses threads and sockets. Everything else gets disk, clock and random numbers from its [`Setup`], so the
//! simulator runs whole clusters of it from one seed.

mod api;
#[doc(hidden)]
pub mod backup;
mod bootstrap;
mod bug;
mod client;
mod clocks;
mod codec;
mod command;
pub mod findings;
mod foreign_stores;
mod greeting;
#[doc(hidden)]
pub mod health;
mod incarnations;
mod jobs;
mod machine;
#[cfg(unix)]
mod node;
mod placement;
mod pool;
mod question;
mod raw_value;
mod record;
mod replica;
pub mod rescue;
pub mod reshape;
mod serve;
mod service;
mod settings;
mod shared;
mod storage;
mod store;
mod thresholds;
mod upkeep;

pub use api::*;
pub use bootstrap::{NextStep, Standing};
pub use client::{Changes, Client, Feed, RawClient, Transaction, TxnError, TxnOptions};
#[doc(hidden)]
pub use kontiki_engine::level::SUPPORTED_LEVEL;
pub use machine::Machine;
#[cfg(unix)]
#[doc(hidden)]
pub use node::stopped;
#[cfg(unix)]
pub use node::{Contacts, LocalCluster, LocalService, Node, NodeError, NodeOptions, PeerTls, Waiting};
pub use service::Service;
pub use settings::Settings;
pub use storage::Unusable as OpenError;
pub use store::{DiskStatus, Opened, ReplicaStatus, Setup, Store};
#[doc(hidden)]
pub use thresholds::Thresholds;
pub use upkeep::Task;

/// Runs the example in the README as a test.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;

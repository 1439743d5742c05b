//! The guide: build a replicated service step by step.
//!
//! Every Rust listing is a complete `src/main.rs`, without hidden lines.
//!
//! 1. [`first_service`] covers `Cargo.toml`, a state machine, and three members in one process
//! 2. [`retries`] covers errors, sessions and external clients
//! 3. [`reads`] covers consistency, waiting for a condition, and subscriptions
//! 4. [`time`] covers timestamps, deadlines and leases
//! 5. [`leader_tasks`] covers work that only the leader does, and fencing
//! 6. [`durable`] covers a state machine on redb, streaming snapshots, and backups
//! 7. [`deployment`] covers three machines, limits, shutdown and membership
//! 8. [`many_groups`] covers Multi-Raft
//! 9. [`formats`] covers changing commands and snapshots in a running cluster
//! 10. [`migration`] covers moving from the byte-level API

// The links in the chapters are resolved in this scope.
#[cfg(doc)]
use crate::typed::*;

#[doc = include_str!("guide/first_service.md")]
pub mod first_service {}

#[doc = include_str!("guide/retries.md")]
pub mod retries {}

#[doc = include_str!("guide/reads.md")]
pub mod reads {}

#[doc = include_str!("guide/time.md")]
pub mod time {}

#[doc = include_str!("guide/leader_tasks.md")]
pub mod leader_tasks {}

#[doc = include_str!("guide/durable.md")]
pub mod durable {}

#[doc = include_str!("guide/deployment.md")]
pub mod deployment {}

#[doc = include_str!("guide/many_groups.md")]
pub mod many_groups {}

#[doc = include_str!("guide/formats.md")]
pub mod formats {}

#[doc = include_str!("guide/migration.md")]
pub mod migration {}

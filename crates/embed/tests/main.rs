//! Whole nodes, as a program uses them.
#![allow(clippy::unwrap_used)]

#[path = "../../kontiki/tests/guarantees/authority.rs"]
mod authority;
mod cancellation;
mod cluster;
#[path = "../../../testing/copy.rs"]
mod copy;
mod digests;
mod durable;
mod encodings;
mod examples;
mod failures;
mod groups;
mod journal;
mod leader_tasks;
mod lock_service;
mod one_node;
mod operating;
mod refused_starts;
mod releases;
mod restores;
mod retries;
mod services;
mod sessions;
mod split_brain;
mod sqlite;
mod support;
mod threads;
#[allow(deprecated, reason = "released programs still use these items")]
mod typed_command;

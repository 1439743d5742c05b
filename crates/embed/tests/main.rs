//! Whole nodes, as a program uses them.
#![allow(clippy::unwrap_used)]

#[path = "../../kontiki/tests/guarantees/authority.rs"]
mod authority;
mod cluster;
#[path = "../../../testing/copy.rs"]
mod copy;
mod durable;
mod examples;
mod failures;
mod groups;
mod lock_service;
mod one_node;
mod operating;
mod refused_starts;
mod sessions;
mod split_brain;
mod sqlite;
mod support;
mod threads;
#[allow(deprecated)]
mod typed_command;

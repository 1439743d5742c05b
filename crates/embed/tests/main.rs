//! Whole nodes, as a program uses them.
#![allow(clippy::unwrap_used)]

mod cluster;
mod examples;
mod groups;
mod histories;
mod one_node;
mod support;

//! Tests of `kontiki store` and of the commands that start stores.

pub mod cluster;
mod commands;
mod identities;
mod mistakes;
mod other_kind;
mod ranges;
mod running;
mod tls;

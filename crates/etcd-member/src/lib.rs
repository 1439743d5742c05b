//! One member of the etcd store as a process: `kontiki server`.
//!
//! etcd's [`flags`] become a [`config`]. With it, [`server`] opens the ports, finds the other members ([`discovery`]), starts
//! the store with its backups and [`traces`], and serves until a signal arrives.
//!
//! This crate is internal to the program `kontiki`: its items can change in any version.
#![allow(missing_docs, rustdoc::private_intra_doc_links)]

pub mod config;
mod discovery;
pub mod flags;
pub mod local_token;
pub mod restore_mark;
pub mod server;
mod traces;
pub mod version;

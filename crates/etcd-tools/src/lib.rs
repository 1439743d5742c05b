//! The commands for a cluster of the etcd store, and for its files. Each public module is one command, except for
//! [`other_store`] and [`member_file`].
//!
//! What several commands need is beside them: the [`health`] of a cluster, the [`new_member`] that a restore creates, and the
//! conversion of [`etcd`]'s files, and a [`remote`] store as a follower sees it.
//!
//! This crate is internal to the program `kontiki`: its items can change in any version.
#![allow(missing_docs, rustdoc::private_intra_doc_links)]

pub mod backup_commands;
pub mod check;
pub mod console;
pub mod ctl;
pub mod doctor;
mod download;
pub mod dump;
mod etcd;
pub mod export;
mod health;
pub mod import;
pub mod member_file;
mod new_member;
pub mod other_store;
mod password;
pub mod recover;
mod remote;
mod remote_store;
mod restore_target;
mod runtime;
mod scope;
pub mod standby;
pub mod tenant;
mod tenants;
pub mod top;
mod two_clusters;
mod unpack;

/// The part of the program's command line that tests need.
#[cfg(test)]
#[derive(clap::Parser)]
#[allow(dead_code, reason = "the tests ask only whether a line is accepted, and never read the result")]
enum Arguments {
    Check(kontiki_cli::inspect::CheckArgs),
    Ctl(Box<ctl::CtlArgs>),
    Import(Box<import::ImportArgs>),
    Snapshot(Box<ctl::SnapshotArgs>),
}

//! Sets up a secure cluster of either store: the commands [`init`] and [`cert`], and the client [`profile`]s that they write.
//!
//! Both commands work on a *cluster directory* on the administrator's machine, whose layout is in [`directory`].
//!
//! This crate is internal to the program `kontiki`: its items can change in any version.
#![allow(missing_docs, rustdoc::private_intra_doc_links)]

mod authority;
pub mod cert;
mod cluster;
mod configuration;
mod directory;
mod error;
mod files;
pub mod init;
mod instructions;
mod lifetime;
mod member;
pub mod profile;

pub use cluster::Store;
pub use error::SetupError;

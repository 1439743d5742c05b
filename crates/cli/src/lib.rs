//! What the commands of all products share.
//!
//! - Input: [`goflags`], [`units`] and [`url`] read the values of flags, and [`order`] arranges them;
//!   [`pipes`] and [`file_kinds`] look at files.
//! - Output: [`output`], [`progress`], [`logging`], and a [`Failure`] with its exit code.
//! - A [`process`] that serves: its threads and signals, its [`panics`], the message to [`notify`] systemd.
//! - The machine: the [`owner`] of new files, [`disk_speed`], and a [`probe`] of a port.
//! - Commands for both stores: the [`doctor`], and the arguments to [`inspect`] a data directory.
//!
//! This crate is internal to the program `kontiki`: its items can change in any version.
#![allow(missing_docs, rustdoc::private_intra_doc_links)]

pub mod browser;
mod config_error;
pub mod disk_speed;
pub mod doctor;
mod failure;
pub mod file_kinds;
pub mod goflags;
pub mod inspect;
pub mod logging;
pub mod notify;
pub mod order;
pub mod output;
pub mod owner;
pub mod panics;
pub mod pipes;
pub mod probe;
pub mod process;
pub mod progress;
pub mod settings;
pub mod spool;
pub mod units;
pub mod url;
pub mod version;

pub use config_error::{ConfigError, value_error};
pub use failure::Failure;
pub use kontiki_world::platform::MemoryLimit;

//! The fuzz targets. `docs/internals/testing.md` explains how to run them and how to add one.
//!
//! Each public module is one target. Its `check` passes an input to the production parsers and panics if they
//! misbehave, and its `seeds` builds valid inputs with the production encoders.
#![forbid(unsafe_code)]

pub mod embed_files;
pub mod etcd_database;
pub mod etcd_snapshot;
pub mod etcd_wal;
pub mod grpc_framing;
pub mod http2_authority;
pub mod log_segments;
pub mod lsm_tables;
pub mod peer_frames;
pub mod shards_backup;
pub mod x509;

mod commands;
mod http2;
mod input;
mod memory;

// The parser of `kontiki ranges backup` files is private to a crate that would double the build time. Its source file
// is compiled here instead, and this crate stands in for `kontiki-cli`, from which the parser takes one constant.
#[allow(dead_code, reason = "the commands use more of it")]
#[path = "../../crates/shards-tools/src/ranges/backup/file.rs"]
mod ranges_backup_file;
extern crate self as kontiki_cli;
mod file_kinds {
    pub const RANGES_MAGIC: &[u8; 16] = b"kontiki-ranges\n\0";
}

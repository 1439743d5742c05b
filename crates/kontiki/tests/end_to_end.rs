//! The process tests that `cargo test` runs: each main feature from end to end. `main.rs` has all process tests, including
//! these, and the merge gate runs them against the release binary.
#![allow(clippy::unwrap_used, reason = "a test ends at the first surprise")]
#![allow(dead_code, unused_imports, reason = "the other process tests use the rest of the helpers")]

mod backups;
mod certificates;
mod ctl;
mod demo;
#[path = "../../../testing/effort.rs"]
mod effort;
mod etcd_files;
mod faults;
mod import;
mod ledger;
mod places;
mod released;
mod released_items;
mod snapshots;
mod standby {
    mod cutover;
    mod replication;
}
mod stores {
    pub mod cluster;
    mod commands;
    mod running;
}
mod support;
mod whole;

//! Stores in this process, with real files and connections: their ranges split, merge and move, and keep their keys.
#![allow(clippy::unwrap_used)]

#[path = "../../../../testing/copy.rs"]
mod copy;
mod destruction;
mod disks;
mod health;
mod placement;
mod raw;
mod recovery;
mod reshaping;
mod support;
mod transactions;

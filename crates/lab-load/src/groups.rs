//! Three members with many Raft groups in this process, and what is measured on them.

pub mod cluster;
mod counter;
pub mod load;
pub mod outage;
pub mod quiet;
pub mod reach;
pub mod splits;
pub mod transfers;
pub mod usage;

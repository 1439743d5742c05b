//! Clients of the sharded store.

pub mod feed;
pub mod hot_key;
pub mod reads;
pub mod results;
pub mod splits;

//! What placement knows and decides. All of it is deterministic, and without I/O.
//!
//! Every store has a replica of the [`Table`]. Stores give each other no orders: placement writes down a plan, and each store
//! does what the table shows to be its part.

pub mod balance;
mod deadlocks;
pub mod leader;
pub mod members;
mod oracle;
mod ranges;
pub mod spread;
mod table;

pub use oracle::WINDOW_MS;
pub use table::{KEYSPACE_FLOOR, Table};

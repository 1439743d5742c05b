//! Accounts for the memory that one client, such as a tenant, makes the server hold.
//!
//! A [`Pool`] has the limit. The other types charge it for what the HTTP/2 library would otherwise hold unseen: a
//! [`Spool`] for request bodies that nobody has read yet, and a [`StreamTable`] for the library's records of streams.

mod backlog;
mod pool;
mod spool;
mod stream_table;

pub use backlog::Eviction;
pub use pool::{Charge, Pool, PoolSizes, Priority, keep_with};
pub(crate) use spool::SpoolError;
pub use spool::{RequestStream, Spool};
pub use stream_table::StreamTable;

//! bbolt files: a tree of pages for each bucket, and a tree of the buckets. etcd does not nest buckets.

mod page;
mod read;
mod write;

pub use read::Database;
pub use write::DatabaseWriter;

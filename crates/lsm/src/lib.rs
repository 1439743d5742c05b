//! A log-structured merge tree without a log, a table in memory or a thread: its user has all three (decision 44).
//!
//! The keys are divided into *partitions*. Each has a stack of sorted, immutable *tables*, of which the newest counts. A
//! [`Flush`] puts a table on top of each partition that it changes. A [`Compaction`] merges the tables of a few partitions,
//! concurrently with flushes and with compactions of other partitions. Both end by replacing the *manifest*, so a crash leaves
//! the tree as it was before or after the step.
//!
//! A [`Version`] is the tree at one moment. Any number of threads read it without a lock, for as long as they like.
//!
//! Every block has a checksum. One that fails it is reported as [`Damage`], and costs only its own keys. No merge passes
//! over it before the user has said that nobody needs them.
//!
//! `docs/internals/formats/tables.md` describes the bytes.

mod block;
mod bug;
mod compaction;
mod cursor;
mod error;
mod filter;
mod flush;
mod manifest;
mod merge;
mod output;
mod partition;
mod plan;
mod scrub;
mod span;
mod table;
#[cfg(test)]
mod tests;
mod tree;
mod version;

pub use block::decompress;
pub use compaction::Compaction;
pub use error::Error;
pub use flush::{Flush, FlushPart};
pub use merge::Scan;
pub use plan::Effort;
pub use span::Span;
pub use table::Damage;
pub use tree::{Options, Tree};
pub use version::{Access, Totals, Version};

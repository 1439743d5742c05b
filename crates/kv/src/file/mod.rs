//! The state file: the checkpoints that are written to it, the checksums of its blocks, and the large values that stay
//! in the log beside it.
//!
//! This directory must not know the commands, nor how requests are answered. A checkpoint receives the tables in memory
//! that it writes out.

pub(crate) mod base;
pub(crate) mod checkpoint;
pub(crate) mod compact;
pub(crate) mod heads;
pub(crate) mod in_log;
pub(crate) mod overlay;
pub(crate) mod pace;
pub(crate) mod pending;
pub(crate) mod positions;
pub(crate) mod recent;
pub(crate) mod sealed;
pub(crate) mod segments;
pub(crate) mod transaction;
pub(crate) mod value_log;
pub(crate) mod values;
pub(crate) mod walk;

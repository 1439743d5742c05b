//! How rows look in bytes: their keys, and the versions of user keys.
//!
//! This directory must not know where a row is stored, in memory or in the state file.

pub(crate) mod change;
pub(crate) mod digest;
pub(crate) mod key;
pub(crate) mod large_value;
pub(crate) mod place;
pub(crate) mod record;
pub(crate) mod segment;
pub(crate) mod stored;

//! Reads keys at the latest revision or at an older one: ranges, counts and history. It combines the tables in memory
//! and the state file.
//!
//! This directory must not know how commands change the state, and it writes nothing.

pub(crate) mod budget;
pub(crate) mod changes;
pub(crate) mod count;
pub(crate) mod deleted_keys;
pub(crate) mod events;
pub(crate) mod key_scan;
pub(crate) mod moment;
pub(crate) mod range;
pub(crate) mod row_scan;
pub(crate) mod versions;
pub(crate) mod view;

//! What each command of the log does to the state, and what is reported about it.
//!
//! This directory must not know where a command comes from, nor when a checkpoint is written. The result depends only
//! on the state and the command, so it is the same on every member.

pub(crate) mod auth;
pub(crate) mod digest;
pub(crate) mod entry;
pub(crate) mod journal;
pub(crate) mod lease;
pub(crate) mod membership;
pub(crate) mod mvcc;
pub(crate) mod recorder;
pub(crate) mod standby;
pub(crate) mod state;
pub(crate) mod txn;

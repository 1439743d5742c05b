//! Operations on the whole state: sending and receiving snapshots, checking a state file, finding damage early,
//! rewriting the file, and starting a new cluster with a state.
//!
//! This directory must not know `kv` and `reader`, the two ways into the crate. It gets a checkpoint or a state to work
//! on.

pub(crate) mod hash;
pub(crate) mod inspect;
pub(crate) mod piece;
pub(crate) mod refound;
pub(crate) mod rewrite;
pub(crate) mod scrub;
pub(crate) mod shrink;
pub(crate) mod snapshot;
pub(crate) mod tally;
pub(crate) mod verify;

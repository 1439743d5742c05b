//! How the engine deals with its disks: one that hangs, is full or is too slow, and the search for corruption.

pub(crate) mod lag;
pub(crate) mod room;
pub(crate) mod scrub_progress;
pub(crate) mod scrubbing;
pub(crate) mod stall;

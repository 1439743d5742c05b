//! How far a replica is in [skipping](crate::Engine::skip_indexes) the indexes of lost entries.

use kontiki_raft::{Index, LogPosition};

#[derive(Clone, Copy, Debug)]
pub struct Skip {
    pub to: Index,
    pub stage: Stage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// The replica applies its log.
    Applying,
    /// It has no core, and saves the state that it had after this entry.
    Saving(LogPosition),
    /// Its log is reset, and it waits for a new core.
    Restarting,
}

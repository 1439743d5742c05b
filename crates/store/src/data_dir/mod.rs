//! The files of a data directory: which member it belongs to, and the state.

mod content;
mod copies;
mod identity;
mod kept;
mod lineage;
mod ownership;
mod paths;
mod prepare;
mod state_file;
#[cfg(test)]
mod tests;
pub mod unused;
mod warming;

pub use content::{check, etcds_file};
pub use identity::{FirstMember, Identity, added_id, log_identity, member_id, read_text, replace_text};
pub use kept::KeptFiles;
pub use lineage::{HistoryId, LineageFile, LineageName};
pub use ownership::{FOREIGN_STATE, FOREIGN_STATE_ADVICE, is_foreign_state};
pub use paths::{Paths, RECOVERING, UNFINISHED, lock, refuse_unfinished};
pub use prepare::{keep_etcd_out, make_familiar, prepare_directory};
pub use state_file::StateDir;
pub(crate) use warming::warm_in_background;

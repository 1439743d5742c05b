//! What reads the files of releases before 0.1.4, or shares a destination with their members.
//!
//! Those releases record no history, so this code infers what belongs together. At feature level 1, it never permits a writer to
//! continue a directory that has [heads](kontiki_backups::heads).

pub mod before_lineages;
pub mod branches;
pub mod claims;
pub mod tokens;

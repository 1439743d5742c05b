//! Backups of a whole sharded store.
//!
//! - [`save`](mod@save) lets the stores keep their ranges as they are at one moment, and copies these into
//!   a file, and [`restore`](mod@restore) copies a file into an empty cluster;
//! - [`mod@file`] has the bytes of that file.

mod checked;
mod file;
mod restore;
mod save;

pub use checked::{Checked, check};
pub use restore::{remark_on, restore};
pub use save::save;

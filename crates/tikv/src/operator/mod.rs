//! What operators see and do. `kontiki ranges` and the console both use this, so that they say and do the same.
//!
//! - [`keys`] shows keys and bounds to people, and reads what they type;
//! - [`findings`] names what needs attention;
//! - [`locks`] collects the locks, and who waits for them;
//! - [`holds`] knows how far services let the safe point rise;
//! - [`json`] writes all of it for programs;
//! - [`reshape`] splits and merges ranges.

pub use kontiki_shards::findings;

#[doc(hidden)]
pub mod drain;
pub mod holds;
pub mod json;
pub mod keys;
pub mod locks;
pub mod reshape;

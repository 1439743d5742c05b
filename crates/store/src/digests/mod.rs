//! Finds out if the members' states differ. Each member records digests of its state, and the leader compares them.

mod comparison;
mod corruption_check;
mod marks;

pub use comparison::NOBODY;
pub use corruption_check::CorruptionCheck;
pub use marks::Mark;

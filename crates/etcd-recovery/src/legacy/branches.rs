//! Guesses whether a cluster may continue a branch that has no heads, and whose last revision it cannot compare.

use crate::past::{Fit, Past};
use crate::repository::Repository;

/// Whether the branch ends at the member's own revision, or is the successor of all others.
pub fn may_continue(past: &Past, repository: &Repository, all: &[(Past, Repository)]) -> bool {
    past.fit == Fit::Likely || is_successor(past, repository, all)
}

/// Whether a branch began after all others had ended. No living copy has such a one.
fn is_successor(past: &Past, repository: &Repository, all: &[(Past, Repository)]) -> bool {
    let mut others = all.iter().filter(|(_, other)| other.name != repository.name);
    others.all(|(earlier, other)| other.name < repository.name && earlier.last_ms <= past.first_ms)
}

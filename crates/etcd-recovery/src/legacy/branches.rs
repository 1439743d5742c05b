//! Guesses whether a cluster may continue a branch that has no heads, and whose last revision it cannot compare.

use crate::past::Past;
use crate::repository::Repository;

/// Whether a branch began after all others had ended. No living copy has such a one.
pub fn is_successor(past: &Past, repository: &Repository, all: &[(Past, Repository)]) -> bool {
    let mut others = all.iter().filter(|(_, other)| other.name != repository.name);
    others.all(|(earlier, other)| other.name < repository.name && earlier.last_ms <= past.first_ms)
}

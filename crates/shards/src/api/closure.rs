//! The times in which a cluster serves no keys, because it could not keep what clients write.

use crate::api::RESTORE_MARK;

/// The key of a setting that exists until a cluster that several stores found together has its replicas. The value is the
/// number of these stores, in decimal digits.
#[doc(alias = "bootstrap")]
pub const FOUNDING_MARK: &[u8] = b"/kontiki/founding";

/// Why a cluster serves no keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Closure {
    /// Only the first store has data. If it lost its disk now, the stores would found another cluster.
    #[error(
        "the cluster is still bootstrapping and will not serve keys until its initial replicas exist: check that every \
         store listed in --join is running. If a store is permanently lost, add another store or lower the replication \
         factor with `kontiki ranges replicas`"
    )]
    #[doc(alias = "bootstrap")]
    Founding,
    /// Reads would miss keys, and the restore would overwrite what is written.
    #[error("a restore has not finished: if it was interrupted, run the same restore command again")]
    Restore,
}

impl Closure {
    /// The reason for a cluster of whose settings `has` knows the keys.
    #[must_use]
    pub fn of(has: impl Fn(&[u8]) -> bool) -> Option<Closure> {
        let marks = [(FOUNDING_MARK, Closure::Founding), (RESTORE_MARK, Closure::Restore)];
        marks.into_iter().find(|(mark, _)| has(mark)).map(|(_, closure)| closure)
    }
}

//! Why a store cannot use its data.

use kontiki_log::{Identity, LogError};
use kontiki_lsm::Error;

/// What to do about a store whose own rows are lost.
pub const REPLACE: &str = "keep the data directory, which may hold the only copy of some ranges. If other stores have \
    replicas, drain and remove this store, and start a new store with an empty data directory and --join. If they do \
    not, restore a backup";

/// Why a store cannot use its data.
#[derive(Debug, thiserror::Error)]
#[error("{reason}")]
pub struct Unusable {
    /// What is wrong, where, and what to do.
    pub reason: String,
    /// True if data is lost or damaged, so that starting again does not help.
    pub damaged: bool,
}

impl Unusable {
    pub(crate) fn of_log(error: LogError) -> Unusable {
        let reason = match error {
            LogError::Foreign { file, expected, found } => format!(
                "{} {}: start each store with its own data directory",
                file.display(),
                foreign_log(found, expected)
            ),
            error => error.to_string(),
        };
        Unusable { reason, damaged: false }
    }

    pub(crate) fn of(error: Error) -> Unusable {
        let reason = match &error {
            Error::Damaged { .. } => format!("{error}; {REPLACE}"),
            Error::Full { .. } => {
                format!("{error}: {}", kontiki_world::remedy(&std::io::ErrorKind::StorageFull.into()))
            }
            Error::Format { .. } | Error::Io { .. } | Error::WouldBlock => error.to_string(),
        };
        Unusable { reason, damaged: matches!(error, Error::Damaged { .. }) }
    }
}

/// Says whose a log is, after its name. The log's own text calls a store a member, and has hexadecimal IDs.
pub(crate) fn foreign_log(found: Identity, own: Identity) -> String {
    format!(
        "belongs to store {} of cluster {}, but the data directory belongs to store {} of cluster {}",
        found.member_id, found.cluster_id, own.member_id, own.cluster_id
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_of_another_store_is_reported_with_the_ids_of_both_stores() {
        let expected = Identity { cluster_id: 17, member_id: 1 };
        let found = Identity { cluster_id: 17, member_id: 10 };
        let refusal = Unusable::of_log(LogError::Foreign { file: "log/1".into(), expected, found });
        assert_eq!(
            refusal.reason,
            "log/1 belongs to store 10 of cluster 17, but the data directory belongs to store 1 of cluster 17: \
             start each store with its own data directory"
        );
    }
}

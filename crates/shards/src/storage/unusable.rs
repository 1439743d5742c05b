//! Why a store cannot use its data.

use kontiki_lsm::Error;

/// What to do about a store whose own rows are lost.
pub const REPLACE: &str = "drain and remove this store, and start a new one with an empty directory and --join";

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
    pub(crate) fn of(error: Error) -> Unusable {
        let reason = match &error {
            Error::Damaged { .. } => format!("{error}; {REPLACE}"),
            Error::Full { .. } => {
                format!("{error}: {}", kontiki_world::remedy(&std::io::ErrorKind::StorageFull.into()))
            }
            Error::Format { .. } | Error::Io { .. } => error.to_string(),
        };
        Unusable { reason, damaged: matches!(error, Error::Damaged { .. }) }
    }
}

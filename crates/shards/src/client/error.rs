//! Why a transaction fails.

use kontiki_txn::{KeyError, Reply};

use crate::api::{Error, Response};

/// Why a transaction fails. After all errors but [`TxnError::Undetermined`], it has not committed and never will.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TxnError {
    /// A range has refused a key: for example after a conflict, in a deadlock, or because a lock has stayed too long.
    #[error("{0}")]
    Key(Box<KeyError>),
    /// A request has failed.
    #[error(transparent)]
    Store(#[from] Error),
    /// The commit may have happened, or may still happen. It applies to all keys or to none.
    #[error("the transaction may or may not have committed: {0}")]
    Undetermined(String),
}

impl TxnError {
    /// True if the commit may have happened.
    #[must_use]
    pub fn is_undetermined(&self) -> bool {
        matches!(self, TxnError::Undetermined(_))
    }

    /// True if the transaction has lost against another one, so that a new one may succeed.
    #[must_use]
    pub fn is_conflict(&self) -> bool {
        let TxnError::Key(error) = self else { return false };
        matches!(
            **error,
            KeyError::Locked(_)
                | KeyError::Conflict { .. }
                | KeyError::Deadlock { .. }
                | KeyError::CommitTooEarly { .. }
                | KeyError::LockNotFound { .. }
                | KeyError::PessimisticLockLost { .. }
        )
    }
}

impl From<KeyError> for TxnError {
    fn from(error: KeyError) -> TxnError {
        TxnError::Key(Box::new(error))
    }
}

/// The error for a response that does not belong to its request.
pub(crate) fn unexpected() -> Error {
    Error::Invalid(
        "unexpected response from the store: check that the client and the store run the same version".into(),
    )
}

pub(super) fn reply_of(response: Response) -> Result<Reply, Error> {
    match response {
        Response::Txn(reply) => Ok(reply),
        _ => Err(unexpected()),
    }
}

/// The error for a reply other than the one that was hoped for.
pub(super) fn refusal(reply: Reply) -> TxnError {
    match reply {
        Reply::Refused(errors) => errors.into_iter().next().map_or_else(|| unexpected().into(), TxnError::from),
        _ => unexpected().into(),
    }
}

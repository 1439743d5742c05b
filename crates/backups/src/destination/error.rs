//! What can go wrong at a destination.

use std::io;
use std::sync::Arc;

use crate::host::Interrupted;

/// Why a destination cannot do what was asked. Paths are complete, as people would type them.
#[derive(Clone, Debug, thiserror::Error)]
pub enum DestinationError {
    #[error("cannot {action} {path}: {cause}")]
    Failed { action: &'static str, path: String, cause: Cause },
    #[error("{path} is encrypted: give its key with {flag}")]
    NoKey { path: String, flag: String },
    #[error("{path} is encrypted for another key: add that one to {flag}")]
    OtherKey { path: String, flag: String },
    #[error("{path} is damaged: it does not begin like a file of age")]
    NotEncrypted { path: String },
    #[error(
        "{key_file} has none of the keys that it had at the start: put a former one beside the new one, and restart"
    )]
    KeysReplaced { key_file: String },
    #[error(
        "the backups in {destination} are encrypted: give their key with {flag}. To do without encryption, choose another place"
    )]
    WriterHasNoKey { destination: String, flag: String },
    #[error(
        "the backups in {destination} are encrypted for another key: add that one to {flag}, which is read at the start. If it is \
         lost, or the only backup is damaged, choose another place"
    )]
    WriterHasOtherKey { destination: String, flag: String },
}

/// Why an operation has failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Cause {
    #[error(transparent)]
    Io(Arc<io::Error>),
    /// The explanation of a response or a connection failure, with advice.
    #[error("{0}")]
    Storage(String),
    /// The object is in an archive tier, so repeating the request does not help.
    #[error("{0}")]
    Archived(String),
    /// The explanation of a response that says that the object does not exist.
    #[error("{0}")]
    NoSuchObject(String),
    #[error(transparent)]
    Credentials(#[from] CredentialsError),
    #[error(transparent)]
    Interrupted(#[from] Interrupted),
    #[error(
        "earlier operations still hang: check that the file server is reachable. If you have mounted it again, restart"
    )]
    StillHanging,
}

impl From<io::Error> for Cause {
    fn from(error: io::Error) -> Cause {
        Cause::Io(Arc::new(error))
    }
}

impl DestinationError {
    pub fn failed(action: &'static str, path: impl ToString, cause: impl Into<Cause>) -> DestinationError {
        DestinationError::Failed { action, path: path.to_string(), cause: cause.into() }
    }

    pub fn is_not_found(&self) -> bool {
        match self {
            DestinationError::Failed { cause: Cause::Io(error), .. } => error.kind() == io::ErrorKind::NotFound,
            DestinationError::Failed { cause: Cause::NoSuchObject(_), .. } => true,
            _ => false,
        }
    }

    /// True if the file is there, but none of the keys decrypts it.
    pub fn is_undecryptable(&self) -> bool {
        matches!(
            self,
            DestinationError::NoKey { .. } | DestinationError::OtherKey { .. } | DestinationError::NotEncrypted { .. }
        )
    }

    pub fn is_archived(&self) -> bool {
        matches!(self, DestinationError::Failed { cause: Cause::Archived(_), .. })
    }
}

/// Why there are no credentials.
#[derive(Clone, Debug, thiserror::Error)]
pub enum CredentialsError {
    #[error("needs both {0} and {1}, but only one is set")]
    Incomplete(&'static str, &'static str),
    #[error(
        "needs keys: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_SHARED_CREDENTIALS_FILE{detail}. On Kubernetes, \
         AWS_WEB_IDENTITY_TOKEN_FILE and AWS_CONTAINER_CREDENTIALS_FULL_URI also work"
    )]
    Missing { detail: String },
    #[error("{variable} {problem}")]
    InvalidVariable { variable: &'static str, problem: &'static str },
    #[error(
        "has a web identity token, but no service to exchange it: the storage is not Amazon S3, so set AWS_ENDPOINT_URL_STS"
    )]
    NoTokenService,
    #[error("the token file {path} cannot be read: {problem}")]
    TokenFile { path: String, problem: String },
    #[error("{issuer} gives no credentials: {problem}")]
    Issuer { issuer: String, problem: String },
}

/// A setting that is wrong.
#[derive(Debug)]
pub struct InvalidSetting {
    /// Its flag without the prefix `backup-`. `None` means the address itself.
    pub flag: Option<&'static str>,
    /// What is wrong.
    pub problem: String,
}

//! What can go wrong at a destination.

use std::io;
use std::sync::Arc;

use crate::host::Interrupted;

/// Why a destination cannot do what was asked. Paths are complete, as people would type them.
#[derive(Clone, Debug, thiserror::Error)]
pub enum DestinationError {
    #[error("cannot {action} {path}: {cause}")]
    Failed { action: &'static str, path: String, cause: Cause },
    #[error("{path} is encrypted: specify the key file with {flag}")]
    NoKey { path: String, flag: String },
    #[error("{path} is encrypted with a different key: add that key to the file given in {flag}")]
    OtherKey { path: String, flag: String },
    #[error("{path} is corrupt: it does not begin with an age header")]
    NotEncrypted { path: String },
    #[error(
        "{key_file} no longer contains any of the keys that were loaded at startup: add one of the previous keys back \
         to the file, alongside the new key, and restart"
    )]
    KeysReplaced { key_file: String },
    #[error(
        "the backups in {destination} are encrypted: specify their key file with {flag}. To write unencrypted backups, \
         choose a different destination"
    )]
    WriterHasNoKey { destination: String, flag: String },
    #[error(
        "the backups in {destination} are encrypted with a different key: add that key to the file given in {flag}, \
         which is read at startup. If the key is lost, or if the destination holds only one backup and that backup is \
         corrupt, choose a different destination"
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
        "earlier operations are still hanging on this backup destination: check that the file server is reachable. If \
         you have remounted the file system, restart this process"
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
    #[error("S3 access requires both {0} and {1}, but only one of them is set")]
    Incomplete(&'static str, &'static str),
    #[error(
        "S3 access requires credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or \
         AWS_SHARED_CREDENTIALS_FILE{detail}. On Kubernetes, AWS_WEB_IDENTITY_TOKEN_FILE and \
         AWS_CONTAINER_CREDENTIALS_FULL_URI also work"
    )]
    Missing { detail: String },
    #[error("{variable} {problem}")]
    InvalidVariable { variable: &'static str, problem: &'static str },
    #[error(
        "a web identity token is configured, but there is no token service to exchange it with: the endpoint is not \
         Amazon S3, so set AWS_ENDPOINT_URL_STS"
    )]
    NoTokenService,
    #[error("cannot read the token file {path}: {problem}")]
    TokenFile { path: String, problem: String },
    #[error("cannot get credentials from {issuer}: {problem}")]
    Issuer { issuer: String, problem: String, may_pass: bool },
}

/// A setting that is wrong.
#[derive(Debug)]
pub struct InvalidSetting {
    /// Its flag without the prefix `backup-`. `None` means the address itself.
    pub flag: Option<&'static str>,
    /// What is wrong.
    pub problem: String,
}

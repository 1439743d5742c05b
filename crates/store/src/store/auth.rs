//! Authentication: recognizes callers, gives out tokens for passwords, and changes passwords.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use kontiki_kv::{
    AuthCommand, AuthReply, Command, Failure, Need, OperationError, PasswordHash, Proposer, Reply, Subject,
};

use super::Store;
use crate::auth::token::{TokenText, digest, draw_letters, split};
use crate::auth::token_clock::Use;
use crate::auth::{Authority, Settings};
use crate::error::StoreError;
use crate::link::Applied;

/// How long a member waits for the entry that created a token, and how often it checks.
const ISSUE_TIMEOUT: Duration = Duration::from_secs(1);
const ISSUE_POLL: Duration = Duration::from_millis(5);

/// What identifies a caller.
#[derive(Clone, Debug, Default)]
pub struct Caller {
    /// The token in the metadata, if there is one and it is not empty.
    pub token: Option<TokenText>,
    /// The common name of the client's certificate, if the server asks for certificates and this one was verified.
    pub common_name: Option<Arc<str>>,
    /// True if the call came through the JSON gateway. Many callers may share its connection, so the certificate
    /// identifies none of them.
    pub via_gateway: bool,
}

/// A change of users that contains a password as plain text.
pub enum ChangeAuth {
    /// Adds a user.
    UserAdd {
        /// The name.
        name: String,
        /// The password. None for a user without one.
        password: Option<String>,
    },
    /// Changes a password.
    ChangePassword {
        /// The user.
        name: String,
        /// The new password.
        password: String,
    },
}

impl std::fmt::Debug for ChangeAuth {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            ChangeAuth::UserAdd { name, .. } => write!(f, "UserAdd({name})"),
            ChangeAuth::ChangePassword { name, .. } => write!(f, "ChangePassword({name})"),
        }
    }
}

impl Store {
    /// The same store, but its proposals are made in the name of this user.
    #[must_use]
    pub fn acting_for(&self, proposer: Proposer) -> Store {
        Store(Arc::clone(&self.0), proposer, self.2)
    }

    /// The user in whose name this handle proposes.
    #[must_use]
    pub fn proposer(&self) -> &Proposer {
        &self.1
    }

    /// True if authentication is enabled, as far as this member knows. It costs only one atomic load.
    #[must_use]
    pub fn auth_enabled(&self) -> bool {
        self.0.link.auth_enabled.load(Relaxed)
    }

    /// Finds out who a caller is. A caller without token and certificate gets a subject without a name, which has no
    /// permissions.
    ///
    /// # Errors
    /// `InvalidAuthToken`.
    pub async fn recognize(&self, caller: &Caller) -> Result<Subject, OperationError> {
        match (&caller.token, &self.settings().authority) {
            (Some(token), Authority::Jwt(jwt)) => jwt.check(token.reveal()),
            (Some(token), Authority::Simple) => self.recognize_simple(token.reveal()).await,
            (None, _) => {
                let certified = caller.common_name.as_ref().filter(|_| !caller.via_gateway);
                let user = certified.cloned().unwrap_or_else(|| Arc::from(""));
                Ok(Subject { user, revision: self.reader().auth_status().1 })
            }
        }
    }

    async fn recognize_simple(&self, token: &str) -> Result<Subject, OperationError> {
        let (letters, index) = split(token).ok_or(OperationError::InvalidAuthToken)?;
        let digest = digest(letters);
        if self.reader().token(&digest).is_none() {
            self.await_index(index).await;
        }
        let (found, revision) = self.reader().token(&digest).ok_or(OperationError::InvalidAuthToken)?;
        if found.index != index {
            return Err(OperationError::InvalidAuthToken);
        }
        match self.0.link.tokens.touch(digest, self.0.now()) {
            Use::Expired => return Err(OperationError::InvalidAuthToken),
            Use::Valid => {}
            Use::ValidAndRenew => {
                let own = self.acting_for(Proposer::Member);
                let renewal = async move { own.propose(Command::Auth(AuthCommand::RenewToken { digest })).await };
                tokio::spawn(async move { drop(renewal.await) }); // if it fails, the next use of the token repeats it
            }
        }
        Ok(Subject { user: found.user, revision })
    }

    /// Waits for the entry that created a token. A client may show its token to a member that has not applied this
    /// entry yet.
    async fn await_index(&self, index: u64) {
        let deadline = self.0.now() + ISSUE_TIMEOUT;
        while self.reader().applied().0 < index && self.0.now() < deadline {
            self.0.sleep(ISSUE_POLL).await;
        }
    }

    /// Checks if a user has the permissions that a request needs. If not, the check is repeated with everything that
    /// was committed meanwhile, because this member may not know a new permission yet.
    ///
    /// # Errors
    /// `UserEmpty`, `AuthOldRevision` or `PermissionDenied`, or if the state cannot be read.
    pub async fn permit(&self, subject: &Subject, needs: &[Need]) -> Result<(), Failure> {
        match self.reader().permit(subject, needs) {
            Err(Failure::Operation(OperationError::PermissionDenied)) => {}
            decided => return decided,
        }
        let denied = Err(OperationError::PermissionDenied.into());
        let (_, before) = self.reader().auth_status();
        if self.read_barrier().await.is_err() || self.reader().auth_status().1 == before {
            return denied;
        }
        let now = Subject { revision: self.reader().auth_status().1, ..subject.clone() };
        match self.reader().permit(&now, needs) {
            // The user has the permission now, but the request was accepted with older rules, so the client must repeat
            // it.
            Ok(()) => Err(OperationError::AuthOldRevision.into()),
            decided => decided,
        }
    }

    /// Creates a token for a user and password. Also returns the revision and the term for the response's header.
    ///
    /// # Errors
    /// If authentication is disabled, if the user or the password is wrong, or if the token was not committed in time.
    pub async fn authenticate(&self, name: &str, password: String) -> Result<(TokenText, i64, u64), StoreError> {
        self.read_barrier().await?; // this member may not know yet that authentication is enabled
        if !self.auth_enabled() {
            return Err(StoreError::Operation(OperationError::AuthNotEnabled));
        }
        let (reader, leadership) = (self.reader(), self.leadership().borrow().term);
        let (user, (_, revision)) = (reader.user(name), reader.auth_status());
        let right = self.settings().passwords.check(user.as_deref(), password).await?;
        let user = user.ok_or(StoreError::Operation(OperationError::AuthFailed))?;
        if user.password.is_none() {
            return Err(StoreError::Operation(OperationError::NoPasswordUser));
        }
        if !right {
            return Err(StoreError::Operation(OperationError::AuthFailed));
        }
        if let Authority::Jwt(jwt) = &self.settings().authority {
            let token = jwt.sign(&Subject { user: Arc::clone(&user.name), revision }).map_err(StoreError::Storage)?;
            return Ok((TokenText::new(token), reader.revision(), leadership));
        }
        let letters = draw_letters(&*self.0.environment.entropy);
        let issue = AuthCommand::IssueToken { user: name.to_owned(), since: user.since, digest: digest(&letters) };
        let applied = self.acting_for(Proposer::Member).propose(Command::Auth(issue)).await?;
        match applied.reply {
            Reply::Auth(AuthReply::Issued { index }) => {
                Ok((TokenText::new(format!("{letters}.{index}")), applied.revision, applied.term))
            }
            other => unreachable!("a token is answered with its index, not with {other:?}"),
        }
    }

    /// Carries out a change that contains a password. The password is hashed here, and only the hash is replicated.
    ///
    /// # Errors
    /// If the new password of an existing user is empty, if a password is too long, if the change is refused, or if it
    /// was not committed in time.
    pub async fn change_auth(&self, change: ChangeAuth) -> Result<Applied, StoreError> {
        let passwords = &self.settings().passwords;
        let command = match change {
            ChangeAuth::UserAdd { name, .. } if name.is_empty() => {
                return Err(StoreError::Operation(OperationError::UserEmpty));
            }
            ChangeAuth::ChangePassword { password, .. } if password.is_empty() => {
                return Err(StoreError::Operation(OperationError::InvalidAuthManagement));
            }
            // As in etcd, nobody can log in as this user before the password is changed, because no password has an
            // empty hash.
            ChangeAuth::UserAdd { name, password: Some(password) } if password.is_empty() => {
                AuthCommand::UserAdd { name, password: Some(PasswordHash(Bytes::new())) }
            }
            ChangeAuth::UserAdd { name, password: None } => AuthCommand::UserAdd { name, password: None },
            ChangeAuth::UserAdd { name, password: Some(password) } => {
                AuthCommand::UserAdd { name, password: Some(passwords.hash(password).await?) }
            }
            ChangeAuth::ChangePassword { name, password } => {
                AuthCommand::UserChangePassword { name, password: passwords.hash(password).await? }
            }
        };
        self.propose(Command::Auth(command)).await
    }

    fn settings(&self) -> &Settings {
        &self.0.auth
    }
}

//! Keeps a stream from outliving the permission with which it was opened.

use kontiki_kv::{Failure, Need, Subject};
use tonic::Status;

use crate::shared::Server;

/// What a watch or an observer has been allowed to read.
#[derive(Debug, Default)]
pub(crate) struct Permit {
    /// None if authentication was disabled.
    granted: Option<(Subject, Vec<Need>)>,
    /// The auth revision of the last confirmation. That of the subject may be from a token, and so from a later state.
    confirmed_at: Option<u64>,
}

impl Permit {
    pub(super) fn of(subject: Subject, needs: Vec<Need>) -> Permit {
        Permit { granted: Some((subject, needs)), confirmed_at: None }
    }

    pub(crate) fn has_user(&self) -> bool {
        self.granted.is_some()
    }

    /// Checks that data which has just been read may be sent. After the error, clients open their watches again, so only those that
    /// are no longer allowed end.
    pub(crate) fn confirm(&mut self, server: &Server) -> Result<(), Status> {
        if !server.store.auth_enabled() {
            return Ok(());
        }
        let ended = || Status::unavailable("kontiki: the permissions have changed since this stream was opened");
        let (subject, needs) = self.granted.as_ref().ok_or_else(ended)?;
        let reader = server.store.reader();
        let (_, revision) = reader.auth_status();
        if self.confirmed_at == Some(revision) {
            return Ok(());
        }
        // The user must still have the password with which the stream was opened.
        let is_same_user = reader.permit(subject, &[Need::User]);
        match is_same_user.and_then(|()| reader.permit(&Subject { revision, ..subject.clone() }, needs)) {
            Ok(()) => {
                self.confirmed_at = Some(revision);
                Ok(())
            }
            // Users or roles have changed once more.
            Err(Failure::Operation(_)) if reader.auth_status().1 != revision => self.confirm(server),
            Err(Failure::Operation(_)) => Err(ended()),
            Err(failure) => Err(server.read_failed(failure)),
        }
    }
}

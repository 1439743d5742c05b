//! Why a member cannot be used: a text that says what to do, and a cause that decides whether to try again.

use std::error::Error;
use std::io::{self, ErrorKind::BrokenPipe, ErrorKind::ConnectionReset, ErrorKind::UnexpectedEof};

use crate::messages::Refusal;
use crate::names::Names;

/// Why an endpoint cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct Trouble {
    /// What is wrong and, if the settings are the reason, what to change.
    pub text: String,
    /// The kind of reason.
    pub cause: Cause,
}

/// The kinds of reasons.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The member does not respond or cannot do its work. It may be down, and may come back soon.
    Away,
    /// The member's port accepts connections, so its process exists, but it does not respond.
    Hung,
    /// The member is running, but does not serve clients before it has reached a majority of its cluster.
    Alone,
    /// The member is running, but serves nothing because the others have another history. The text says what to do.
    OtherHistory,
    /// The name of the endpoint cannot be resolved. That may change soon if names are created together with members.
    Name,
    /// The settings do not fit the server, so trying again does not help.
    Settings,
    /// The member requires a login, or does not permit the request.
    Refused(Option<Refusal>),
    /// The member does not respond to the login, for which it needs a quorum.
    LoginTimeout,
    /// It is not a member, but a store of a sharded cluster.
    ShardedStore,
    /// A member that asks cannot find it out, although the one that it asks may be well.
    Unseen,
    /// The member does not respond at its address for clients, but the other members are connected to that member.
    Hidden,
}

impl Trouble {
    /// The member does not respond.
    pub fn away(text: impl Into<String>) -> Trouble {
        Trouble { text: text.into(), cause: Cause::Away }
    }

    /// The connection was accepted, and ended before the first response. Two of the reasons pass, so trying again may help.
    pub fn closed() -> Trouble {
        Trouble::away(
            "the server accepted the connection but closed it without responding. The member behind this address \
             may not be running yet, it may have too many connections (check its log), or this may be a peer port. \
             The client port is usually 2379",
        )
    }

    /// The member's process exists, but does not respond.
    pub fn hung() -> Trouble {
        Trouble { text: "the process accepts connections but does not respond".into(), cause: Cause::Hung }
    }

    /// The member is waiting for the other members.
    pub fn alone() -> Trouble {
        let text = "the member is running but has not reached a quorum of its peers since it started, so it is not \
                    serving clients yet";
        Trouble { text: text.into(), cause: Cause::Alone }
    }

    /// The member has another history than the others.
    pub fn other_history(text: impl Into<String>) -> Trouble {
        Trouble { text: text.into(), cause: Cause::OtherHistory }
    }

    /// The endpoint is a store of a sharded cluster.
    pub fn sharded_store() -> Trouble {
        let text = "this endpoint is a store of a sharded cluster, but this command is for the etcd store. Use \
                    `kontiki ranges` instead";
        Trouble { text: text.into(), cause: Cause::ShardedStore }
    }

    /// The name cannot be resolved.
    pub fn name(text: impl Into<String>) -> Trouble {
        Trouble { text: text.into(), cause: Cause::Name }
    }

    /// The settings are wrong.
    pub fn settings(text: impl Into<String>) -> Trouble {
        Trouble { text: text.into(), cause: Cause::Settings }
    }

    /// The member refuses the request.
    pub fn refused(text: impl Into<String>, refusal: Refusal) -> Trouble {
        Trouble { text: text.into(), cause: Cause::Refused(Some(refusal)) }
    }

    /// Finds the trouble that caused an error of a new connection.
    pub fn of(error: &(dyn Error + 'static)) -> Trouble {
        let mut cause = error;
        loop {
            if let Some(trouble) = cause.downcast_ref::<Trouble>() {
                return trouble.clone();
            }
            let system = cause.downcast_ref::<io::Error>();
            // Which of these a closed connection gives depends on TLS, and on who is faster.
            if system.is_some_and(|error| matches!(error.kind(), UnexpectedEof | BrokenPipe | ConnectionReset)) {
                return Trouble::closed();
            }
            // `io::Error::source` skips the error that the `io::Error` was made from.
            let inner = system.and_then(io::Error::get_ref);
            let deeper: Option<&(dyn Error + 'static)> = match inner {
                Some(inner) => Some(inner),
                None => cause.source(),
            };
            match deeper {
                Some(deeper) => cause = deeper,
                None => return Trouble::away(cause.to_string()),
            }
        }
    }

    /// True if trying again cannot help.
    pub fn is_lasting(&self) -> bool {
        match self.cause {
            Cause::Settings
            | Cause::Refused(_)
            | Cause::LoginTimeout
            | Cause::ShardedStore
            | Cause::Unseen
            | Cause::Hidden => true,
            Cause::Away | Cause::Hung | Cause::Alone | Cause::OtherHistory | Cause::Name => false,
        }
    }

    /// True if the reason is on the client's side and says nothing about the member.
    pub fn is_on_this_side(&self) -> bool {
        match self.cause {
            Cause::Settings
            | Cause::Name
            | Cause::Refused(_)
            | Cause::LoginTimeout
            | Cause::ShardedStore
            | Cause::Unseen
            | Cause::Hidden => true,
            Cause::Away | Cause::Hung | Cause::Alone | Cause::OtherHistory => false,
        }
    }
}

impl From<Trouble> for io::Error {
    fn from(trouble: Trouble) -> io::Error {
        io::Error::other(trouble)
    }
}

/// What to do after a refusal, if the server's own text does not say it.
pub fn advice(refusal: Refusal, names: Names) -> Option<String> {
    let user = names.flag("user");
    match refusal {
        Refusal::UserEmpty => Some(format!(
            "Authentication is enabled in this cluster: specify credentials with {user} in the form NAME:PASSWORD."
        )),
        Refusal::WrongPassword => Some(format!("Check {user} and {}.", names.flag("password"))),
        Refusal::InvalidToken => {
            let token = names.known("auth-jwt-token").map(|token| format!(", or pass a new token with {token}"));
            Some(format!("The token is invalid or has expired: log in with {user}{}.", token.unwrap_or_default()))
        }
        Refusal::PermissionDenied => Some(format!(
            "Log in with {user} as a user whose roles permit this request. To list a user's permissions, run `kontiki \
             ctl user get NAME --detail`."
        )),
        Refusal::UnhealthyCluster => Some(
            "The membership was not changed, because the running members might not form a quorum afterwards. Run \
             `kontiki ctl status` to see which members are down, and start or remove them first. A member counts as \
             running only after it has been up for five seconds."
                .to_owned(),
        ),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trouble_is_found_behind_other_errors() {
        let trouble = Trouble::settings("no");
        let error = io::Error::other(io::Error::from(trouble.clone()));
        assert_eq!(Trouble::of(&error), trouble);
        assert_eq!(Trouble::of(&io::Error::other("gone")), Trouble::away("gone"));
        for kind in [UnexpectedEof, BrokenPipe, ConnectionReset] {
            assert_eq!(Trouble::of(&io::Error::new(kind, "closed")), Trouble::closed());
        }
    }
}

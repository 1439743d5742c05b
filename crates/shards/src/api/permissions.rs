//! Access control (RBAC): what the holder of a certificate may do.

use std::collections::BTreeSet;
use std::fmt;

use crate::api::scope::Scope;

/// A permission: one kind of operation that a client may perform.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
#[doc(alias("permission", "RBAC"))]
pub enum Right {
    /// Read keys, and subscribe to their change feed.
    Read(Scope),
    /// Everything that `Read` allows, and write keys.
    Write(Scope),
    /// View the metrics and the status of the cluster. This includes the start keys of ranges, but no values.
    Monitor,
    /// Administer the cluster: every operation, including granting permissions.
    #[doc(alias("administer", "admin"))]
    Steer,
}

impl Right {
    /// Parses the text that `Display` produces.
    pub(crate) fn read(text: &str) -> Option<Right> {
        match text.split_once('-') {
            Some(("read", scope)) => Scope::read(scope).map(Right::Read),
            Some(("write", scope)) => Scope::read(scope).map(Right::Write),
            None if text == "monitor" => Some(Right::Monitor),
            None if text == "steer" => Some(Right::Steer),
            _ => None,
        }
    }
}

/// The form used in the keys of settings, such as `write-7`.
impl fmt::Display for Right {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Right::Read(scope) => write!(f, "read-{scope}"),
            Right::Write(scope) => write!(f, "write-{scope}"),
            Right::Monitor => f.write_str("monitor"),
            Right::Steer => f.write_str("steer"),
        }
    }
}

/// The permissions that were granted to one name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[doc(alias("permissions", "RBAC"))]
pub struct Rights(pub(crate) BTreeSet<Right>);

impl Rights {
    /// True if one of the granted permissions equals or includes `wanted`.
    #[must_use]
    pub fn allow(&self, wanted: Right) -> bool {
        let has = |right| self.0.contains(&right);
        let writes = |scope| has(Right::Write(scope)) || has(Right::Write(Scope::All));
        has(Right::Steer)
            || match wanted {
                Right::Read(scope) => has(wanted) || has(Right::Read(Scope::All)) || writes(scope),
                Right::Write(scope) => writes(scope),
                Right::Monitor | Right::Steer => has(wanted),
            }
    }

    /// All permissions, as they were granted.
    pub fn granted(&self) -> impl Iterator<Item = Right> {
        self.0.iter().copied()
    }

    /// The keyspaces that the permissions name. A keyspace with both read and write permission may appear twice.
    pub fn keyspaces(&self) -> impl Iterator<Item = u32> {
        self.granted().filter_map(|right| match right {
            Right::Read(Scope::Keyspace(number)) | Right::Write(Scope::Keyspace(number)) => Some(number),
            _ => None,
        })
    }
}

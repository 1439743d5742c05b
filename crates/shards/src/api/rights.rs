//! What the owner of a certificate may do.

use std::collections::BTreeSet;
use std::fmt;

use crate::api::scope::Scope;

/// One thing that a client may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Right {
    /// Read keys, and follow their changes.
    Read(Scope),
    /// The same, and change them.
    Write(Scope),
    /// See the metrics and the state of the cluster. That includes the keys at which ranges begin, but no values.
    Monitor,
    /// Everything, including the granting of rights.
    Steer,
}

impl Right {
    /// The opposite of its text.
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

/// As in the keys of settings, such as `write-7`.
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

/// The rights that were granted to one name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rights(pub(crate) BTreeSet<Right>);

impl Rights {
    /// True if one of them is this right, or includes it.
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

    /// All of them, as they were granted.
    pub fn granted(&self) -> impl Iterator<Item = Right> {
        self.0.iter().copied()
    }

    /// The keyspaces that they name. One that can be read and written may come twice.
    pub fn keyspaces(&self) -> impl Iterator<Item = u32> {
        self.granted().filter_map(|right| match right {
            Right::Read(Scope::Keyspace(number)) | Right::Write(Scope::Keyspace(number)) => Some(number),
            _ => None,
        })
    }
}

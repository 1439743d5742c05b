//! Names of settings in earlier versions of etcd, which are still in settings files and unit files.

use std::fmt;

/// What replaces an old name.
pub enum Former {
    /// The setting no longer exists. The text says what to use instead.
    Gone(&'static str),
    /// The setting has a new name.
    Renamed(&'static str),
}

/// Completes "… has no effect: ".
impl fmt::Display for Former {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Former::Gone(instead) => f.write_str(instead),
            Former::Renamed(new_name) => write!(f, "it has been renamed to {new_name}"),
        }
    }
}

/// Names of flags that are valid only in settings files.
const FILE_NAMES: &[(&str, &str)] = &[("experimental-snapshot-catch-up-entries", "snapshot-catchup-entries")];

/// Names of etcd 2.0 to 3.4.
const FORMER: &[(&str, Former)] = &[
    ("debug", Former::Gone("use `log-level` instead")),
    ("log-package-levels", Former::Gone("use `log-level`, which applies to all packages")),
    ("log-output", Former::Renamed("log-outputs")),
    ("ca-file", Former::Renamed("trusted-ca-file")),
    ("peer-ca-file", Former::Renamed("peer-trusted-ca-file")),
    ("addr", Former::Renamed("advertise-client-urls")),
    ("bind-addr", Former::Renamed("listen-client-urls")),
    ("peer-addr", Former::Renamed("initial-advertise-peer-urls")),
    ("peer-bind-addr", Former::Renamed("listen-peer-urls")),
    ("peers", Former::Renamed("initial-cluster")),
    ("cluster-name", Former::Renamed("initial-cluster-token")),
];

/// The flag for a name that is valid only in settings files.
pub fn name_in_files(key: &str) -> Option<&'static str> {
    FILE_NAMES.iter().find(|(name, _)| *name == key).map(|(_, flag)| *flag)
}

/// What replaces an old name, if it is one.
pub fn find(name: &str) -> Option<&'static Former> {
    FORMER.iter().find(|(former, _)| *former == name).map(|(_, became)| became)
}

/// True if an old flag on the command line is not an error. These settings only concerned the log.
pub fn is_harmless(name: &str) -> bool {
    ["debug", "log-package-levels", "log-output"].contains(&name)
}

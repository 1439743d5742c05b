//! What can be wrong with the value of a flag.

/// Why settings do not fit together, or do not fit this machine.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// A URL that cannot be read.
    #[error("--{flag}: {text:?} is not a valid URL: {problem}")]
    Url {
        /// The flag.
        flag: &'static str,
        /// What it says.
        text: String,
        /// What is wrong with it.
        problem: String,
    },
    /// A port that cannot be opened.
    #[error("--{flag} {url}: {problem}")]
    Listen {
        /// The flag.
        flag: &'static str,
        /// The URL.
        url: String,
        /// What is wrong with it.
        problem: String,
    },
    /// A value out of its bounds, or missing.
    #[error("--{flag}: {problem}")]
    Value {
        /// The flag.
        flag: &'static str,
        /// What is wrong and what would be right.
        problem: String,
    },
    /// `--initial-cluster` does not contain this member.
    #[error(
        "--initial-cluster does not list this member: it has no entry for --name {name:?}, only for {found}; add \
         {name}=PEER-URL to the list, or set --name to one of the listed names"
    )]
    NotNamed {
        /// This member's name.
        name: String,
        /// The names that are there.
        found: String,
    },
    /// `--initial-cluster` and `--initial-advertise-peer-urls` disagree.
    #[error(
        "--initial-cluster lists {name:?} at {listed}, but --initial-advertise-peer-urls is {advertised}; the two \
         must match on every member"
    )]
    Disagree {
        /// This member's name.
        name: String,
        /// URLs of its entry.
        listed: String,
        /// URLs that it advertises.
        advertised: String,
    },
}

/// An error about the value of a flag: what is wrong with it, and what would be right.
pub fn value_error(flag: &'static str, problem: impl Into<String>) -> ConfigError {
    ConfigError::Value { flag, problem: problem.into() }
}

//! What can be wrong with settings.

/// What is wrong with the command line, the environment or the settings file.
#[derive(Debug, thiserror::Error)]
pub enum FlagError {
    /// No such flag.
    #[error("unknown flag --{name}{}; run `kontiki server --help` to list the flags", suggestion(.nearest))]
    Unknown {
        /// As typed.
        name: String,
        /// The most similar flag.
        nearest: Option<String>,
    },
    /// An argument that does not belong to a flag.
    #[error("unexpected argument {0:?}: {why}", why = stray(.0))]
    Stray(String),
    /// A flag at the end of the line that needs a value.
    #[error("flag --{0} needs a value: use --{0}=VALUE")]
    NoValue(&'static str),
    /// A value that cannot be read.
    #[error("{origin}: {text:?} is not a valid value: {expected}")]
    Value {
        /// The flag, variable or file entry.
        origin: String,
        /// What was found.
        text: String,
        /// What was expected.
        expected: String,
    },
    /// A setting that is not supported and must not be ignored.
    #[error("{origin} cannot be used: {why}")]
    Refused {
        /// The flag, variable or file entry.
        origin: String,
        /// The reason.
        why: String,
    },
    /// The settings file cannot be used.
    #[error("--config-file {path}: {problem}")]
    File {
        /// Its path.
        path: String,
        /// What is wrong.
        problem: String,
    },
}

fn suggestion(nearest: &Option<String>) -> String {
    nearest.as_ref().map_or_else(String::new, |name| format!(" (did you mean --{name}?)"))
}

/// The probable reason why an argument is not a flag.
fn stray(word: &str) -> &'static str {
    match word.chars().next() {
        Some('\u{2010}'..='\u{2015}' | '\u{2212}') => {
            "it starts with a typographic dash, possibly copied from a web page; use two hyphens (--) instead"
        }
        _ => "the server takes only flags; quote any value that contains spaces",
    }
}

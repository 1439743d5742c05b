//! An error of a command: a message for standard error, and an exit code as in etcdctl.

use std::process::ExitCode;

/// Why a command failed.
#[derive(Debug, PartialEq, thiserror::Error)]
#[error("{text}")]
pub struct Failure {
    text: String,
    /// What to do, if the text does not contain it. It is printed on a line of its own, so that scripts still find the
    /// original text.
    advice: Option<String>,
    code: u8,
}

const ERROR: u8 = 1;
const BAD_CONNECTION: u8 = 2;
const INVALID_INPUT: u8 = 3;
const BAD_FEATURE: u8 = 4;
const INTERRUPTED: u8 = 5;
const IO: u8 = 6;
const BAD_ARGUMENTS: u8 = 128;

impl Failure {
    fn new(text: impl Into<String>, code: u8) -> Failure {
        Failure { text: text.into(), advice: None, code }
    }

    /// The server refused the request, or did not respond in time.
    pub fn error(text: impl Into<String>) -> Failure {
        Failure::new(text, ERROR)
    }

    /// An operation failed, and `error` explains why.
    pub fn caused_by(error: impl std::error::Error) -> Failure {
        Failure::error(error.to_string())
    }

    /// No endpoint could be reached.
    pub fn connection(text: impl Into<String>) -> Failure {
        Failure::new(text, BAD_CONNECTION)
    }

    /// Standard input is not in the expected form.
    pub fn input(text: impl Into<String>) -> Failure {
        Failure::new(text, INVALID_INPUT)
    }

    /// A value or a combination of flags that is not supported.
    pub fn feature(text: impl Into<String>) -> Failure {
        Failure::new(text, BAD_FEATURE)
    }

    /// The server ended a stream.
    pub fn interrupted(text: impl Into<String>) -> Failure {
        Failure::new(text, INTERRUPTED)
    }

    /// A local file or stream could not be read or written.
    pub fn io(text: impl Into<String>) -> Failure {
        Failure::new(text, IO)
    }

    /// The arguments of the command are wrong.
    pub fn arguments(text: impl Into<String>) -> Failure {
        Failure::new(text, BAD_ARGUMENTS)
    }

    /// A command that this one has started has failed. Its exit code is passed on.
    pub fn of_command(code: Option<i32>, text: &str) -> Failure {
        let code = code.and_then(|code| u8::try_from(code).ok()).unwrap_or(ERROR);
        Failure::new(text.replace("exit status: ", "exit status "), code)
    }

    /// All errors have been printed already; only the exit code is left.
    pub fn silent() -> Failure {
        Failure::new("", ERROR)
    }

    /// The same error with a text around it: `words (text)`.
    pub fn within(self, words: &str) -> Failure {
        Failure { text: format!("{words} ({})", self.text), ..self }
    }

    /// The same error with the name that the user knows in the place of that of a temporary file.
    pub fn naming(self, temporary: &str, name: &str) -> Failure {
        Failure { text: self.text.replace(temporary, name), ..self }
    }

    /// The same error with a line that says what to do.
    pub fn advising(self, advice: Option<String>) -> Failure {
        Failure { advice: advice.or(self.advice), ..self }
    }

    /// The same error with the exit code of a failed connection, which etcdctl uses for failed calls about leases.
    pub fn blaming_connection(self) -> Failure {
        Failure { code: BAD_CONNECTION, ..self }
    }

    /// The text and what to do, in one line for a log.
    pub fn in_one_line(&self) -> String {
        let text = self.text.replacen("\n  ", ": ", 1).replace("\n  ", "; ");
        self.advice.iter().fold(text, |text, advice| format!("{text}. {advice}"))
    }

    /// Prints the text and returns the code.
    pub fn report(&self) -> ExitCode {
        if !self.text.is_empty() {
            eprintln!("Error: {}", self.text);
            self.advice.iter().for_each(|advice| eprintln!("  {advice}"));
        }
        ExitCode::from(self.code)
    }
}

//! The result of a command, for people and for programs.

use std::io::{self, Write as _};
use std::time::{Duration, UNIX_EPOCH};

use kontiki_cli::Failure;
use kontiki_cli::logging;
use kontiki_cli::output::{self, Form};
use kontiki_txn::Timestamp;
use serde_json::Value;

/// Longest key in a table, in characters. JSON has the whole key.
const CELL_MAX: usize = 48;

pub struct Answer {
    text: String,
    json: Value,
    failure: Option<Failure>,
    is_on_standard_error: bool,
}

impl Answer {
    pub fn new(text: impl Into<String>, json: Value) -> Answer {
        Answer { text: text.into(), json, failure: None, is_on_standard_error: false }
    }

    /// For a command that has printed its output by itself.
    pub fn nothing() -> Answer {
        Answer::new("", Value::Null)
    }

    /// The same output, after which the command ends with this failure, if there is one.
    pub fn failing(self, failure: Option<Failure>) -> Answer {
        Answer { failure, ..self }
    }

    /// The same for a command whose data may go to standard output.
    pub fn on_standard_error(self) -> Answer {
        Answer { is_on_standard_error: true, ..self }
    }

    pub fn print(self, form: Form) -> Result<(), Failure> {
        let mut text = match form {
            Form::Simple => self.text,
            Form::Json if self.json.is_null() => String::new(),
            Form::Json => self.json.to_string(),
        };
        if !text.is_empty() && !text.ends_with('\n') {
            text.push('\n');
        }
        if self.is_on_standard_error {
            drop(io::stderr().write_all(text.as_bytes())); // the work is done, whether anybody hears of it or not
        } else {
            output::print(text.as_bytes()).map_err(Failure::io)?;
        }
        self.failure.map_or(Ok(()), Err)
    }
}

/// A text that fits into a table. Keys often differ only at their end, so the middle is left out.
pub fn cell(text: String) -> String {
    let characters: Vec<char> = text.chars().collect();
    if characters.len() <= CELL_MAX {
        return text;
    }
    let end = &characters[characters.len() - (CELL_MAX / 2 - 1)..];
    characters[..CELL_MAX / 2].iter().chain(&['…']).chain(end).collect()
}

/// The time of a timestamp in UTC, to the second.
pub fn time(timestamp: Timestamp) -> String {
    let precise = logging::timestamp(UNIX_EPOCH + Duration::from_millis(timestamp.physical()));
    format!("{}Z", precise.split('.').next().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_key_keeps_both_ends() {
        let short = cell(format!("a{}z", "é".repeat(100)));
        assert!(short.starts_with("aé") && short.ends_with("éz") && short.chars().count() == CELL_MAX, "{short}");
        assert_eq!(time(Timestamp::of_millis(951_782_400_999)), "2000-02-29T00:00:00Z");
    }
}

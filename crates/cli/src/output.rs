//! Writes to standard output, in the formats that several commands share.

pub mod gotext;
pub mod json;
pub mod table;

use std::io::{self, ErrorKind, Write};

use clap::ValueEnum;

use crate::Failure;

/// Output formats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Form {
    /// Human-readable text
    Simple,
    /// JSON
    Json,
}

/// Writes to standard output. If the reader has closed it, as `head` does, the program ends without an error.
pub fn print(bytes: &[u8]) -> Result<(), String> {
    let mut out = io::stdout().lock();
    finish(out.write_all(bytes).and_then(|()| out.flush()))
}

/// The same for a text, with the error of a command.
pub fn print_text(text: &str) -> Result<(), Failure> {
    print(text.as_bytes()).map_err(Failure::io)
}

/// Handles the result of writing to standard output.
pub fn finish(outcome: io::Result<()>) -> Result<(), String> {
    match outcome {
        Err(error) if error.kind() == ErrorKind::BrokenPipe => std::process::exit(0),
        outcome => outcome.map_err(|error| format!("cannot write to standard output: {error}")),
    }
}

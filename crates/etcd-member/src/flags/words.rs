//! Reads the server's command line as Go's `flag` package does, and also accepts some other forms that people write.

use super::lookup::unknown;
use super::tidy::{Tidy, tidy};
use super::{Flag, FlagError, Kind, find, former};

/// What a command line asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Asked {
    /// A member.
    Serve,
    /// Whether a member would start with these settings.
    Check,
    /// The most important flags.
    HelpShort,
    /// The flags that have an effect.
    Help,
    /// All flags.
    HelpAll,
    /// The version.
    Version,
}

/// A command line that was read.
#[derive(Debug)]
pub struct Line {
    /// What it asks for.
    pub asked: Asked,
    /// Each given flag once, with its last value.
    pub flags: Vec<(&'static Flag, String)>,
    /// Warnings for the operator.
    pub warnings: Vec<String>,
}

/// Reads the server's arguments, without the program's name.
pub fn read(words: &[String]) -> Result<Line, FlagError> {
    let mut line = Line { asked: Asked::Serve, flags: Vec::new(), warnings: Vec::new() };
    let mut words = words.iter().peekable();
    while let Some(word) = words.next() {
        if word.trim().is_empty() || word == "--" {
            continue; // an empty variable in quotes, or `--`, which ends the flags in Go
        }
        let Some(bare) = word.strip_prefix("--").or_else(|| word.strip_prefix('-')).filter(|bare| !bare.is_empty())
        else {
            return Err(FlagError::Stray(word.clone()));
        };
        let (name, attached) = match bare.split_once('=') {
            Some((name, value)) => (name, Some(value)),
            None => (bare, None),
        };
        let asked = match name {
            "h" => Some(Asked::HelpShort),
            "help" => Some(Asked::Help),
            "help-all" => Some(Asked::HelpAll),
            "version" | "V" => Some(Asked::Version),
            "check-config" => Some(Asked::Check),
            _ => None,
        };
        if let Some(asked) = asked {
            line.asked = asked;
            match asked {
                Asked::HelpShort | Asked::Help | Asked::HelpAll | Asked::Version => return Ok(line),
                Asked::Serve | Asked::Check => continue,
            }
        }
        let Some(flag) = find(name) else {
            line.former(name, attached.is_some(), &mut words)?;
            continue;
        };
        let text = match (attached, flag.kind) {
            (Some(text), _) => text,
            (None, Kind::Bool) => words.next_if(|next| is_switch(next)).map_or("true", String::as_str),
            (None, Kind::Anything) => words.next_if(|next| !next.starts_with('-')).map_or("true", String::as_str),
            (None, _) => value(&mut words).ok_or(FlagError::NoValue(flag.name))?,
        };
        line.take(flag, text);
    }
    Ok(line)
}

type Words<'w> = std::iter::Peekable<std::slice::Iter<'w, String>>;

/// The argument after a flag that needs a value. If it is another flag, the value is missing.
fn value<'w>(words: &mut Words<'w>) -> Option<&'w str> {
    let is_flag = |word: &&String| {
        let name = word.strip_prefix("--").map(|bare| bare.split('=').next().unwrap_or_default());
        name.is_some_and(|name| find(name).is_some())
    };
    words.next_if(|word| !is_flag(word)).map(String::as_str)
}

/// Go accepts only `--pre-vote=false`. `--pre-vote false` is accepted here, because it cannot mean anything else.
fn is_switch(word: &str) -> bool {
    ["true", "false"].iter().any(|known| known.eq_ignore_ascii_case(word))
}

impl Line {
    fn take(&mut self, flag: &'static Flag, text: &str) {
        let Tidy { text, remark } = tidy(flag, text);
        if let Some(remark) = remark {
            self.warnings.push(format!("--{}: {remark}", flag.name));
        }
        if let Some(index) = self.flags.iter().position(|(other, _)| other.name == flag.name) {
            let (_, before) = self.flags.remove(index);
            if before != text {
                self.warnings.push(format!("--{} is given more than once; using the last value", flag.name));
            }
        }
        self.flags.push((flag, text));
    }

    /// An old flag that only concerned the log does not prevent the start.
    fn former(&mut self, name: &str, has_value: bool, words: &mut Words<'_>) -> Result<(), FlagError> {
        if !former::is_harmless(name) {
            return Err(unknown(name));
        }
        if !has_value {
            let _ = words.next_if(|next| !next.starts_with('-'));
        }
        let instead = former::find(name).map(ToString::to_string).unwrap_or_default();
        self.warnings.push(format!("--{name} no longer has an effect: {instead}"));
        Ok(())
    }
}

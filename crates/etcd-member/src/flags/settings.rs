//! The value of every flag, and where it comes from.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_cli::{ConfigError, value_error};

use super::error::FlagError;
use super::flag::{Effect, Flag, Kind};
use super::lookup::{all, find};
use super::value::{Value, bool_of, read_value};
use super::{file, table};

/// Where a value came from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// Nothing set it.
    Default,
    /// An `ETCD_` variable.
    Environment,
    /// The command line.
    Flag,
    /// The settings file.
    File,
}

/// The value of every flag. Reading a flag that is not in the table, or with the wrong type, is a bug and panics.
#[derive(Debug)]
pub struct Settings {
    values: BTreeMap<&'static str, (Value, Source)>,
    /// Warnings to log as soon as the logger exists.
    pub warnings: Vec<String>,
}

impl Settings {
    /// The settings of an empty command line.
    pub fn defaults() -> Settings {
        let value = |flag: &Flag| Value::read(flag.kind, flag.default).expect("defaults of the table can be read");
        let values = all().map(|flag| (flag.name, (value(flag), Source::Default))).collect();
        Settings { values, warnings: Vec::new() }
    }

    /// Takes the settings of a file.
    pub fn read_file(&mut self, path: &str) -> Result<(), FlagError> {
        let file::Contents { settings, warnings } = file::read(path)?;
        self.warnings.extend(warnings);
        for file::Setting { flag, value, origin } in settings {
            self.set(flag, value, Source::File, &origin)?;
        }
        Ok(())
    }

    /// Sets a flag from a text. An empty text, which templates often leave, counts only if the value can be empty.
    pub fn set_text(&mut self, flag: &Flag, text: &str, source: Source, origin: &str) -> Result<(), FlagError> {
        if text.is_empty() && !matches!(flag.kind, Kind::Text | Kind::Anything) {
            return Ok(());
        }
        match (read_value(flag, text), flag.effect) {
            (Ok(value), _) => self.set(flag, value, source, origin),
            (Err(_), Effect::Idle(why)) => {
                self.warn(format!("{origin} has no effect: {why}"));
                Ok(())
            }
            (Err(expected), _) => Err(FlagError::Value { origin: origin.to_owned(), text: text.to_owned(), expected }),
        }
    }

    /// Sets a flag, after the checks that depend on its effect.
    fn set(&mut self, flag: &Flag, value: Value, source: Source, origin: &str) -> Result<(), FlagError> {
        let changed = self.values.get(flag.name).is_some_and(|(current, _)| *current != value);
        if flag.name == "feature-gates" {
            check_gates(&value, origin)?;
        }
        // etcd refuses the flag --proxy, but ignores its variable and its entry in a file.
        let is_ignored = flag.name == "proxy" && source != Source::Flag;
        match flag.effect {
            Effect::Refused(why) if changed && is_ignored => self.warn(format!("{origin} has no effect: {why}")),
            Effect::Refused(why) if changed => {
                return Err(FlagError::Refused { origin: origin.to_owned(), why: why.to_owned() });
            }
            Effect::Idle(why) if changed => self.warn(format!("{origin} has no effect: {why}")),
            Effect::Used | Effect::Differs(_) | Effect::Refused(_) | Effect::Idle(_) | Effect::Own => {}
        }
        self.values.insert(flag.name, (value, source));
        Ok(())
    }

    /// Adds a warning, unless it is there already.
    pub fn warn(&mut self, warning: String) {
        if !self.warnings.contains(&warning) {
            self.warnings.push(warning);
        }
    }

    /// All flags that have an effect and were set, with their values.
    pub fn given(&self) -> impl Iterator<Item = (&'static str, &Value)> {
        let is_idle = |name| find(name).is_some_and(|flag| matches!(flag.effect, Effect::Idle(_) | Effect::Refused(_)));
        let given = self.values.iter().filter(|(_, (_, source))| *source != Source::Default);
        given.filter(move |(name, _)| !is_idle(name)).map(|(name, (value, _))| (*name, value))
    }

    /// True if the flag was set anywhere.
    pub fn is_set(&self, name: &str) -> bool {
        self.row(name).1 != Source::Default
    }

    /// True if the flag was set in the settings file.
    pub fn is_in_file(&self, name: &str) -> bool {
        self.row(name).1 == Source::File
    }

    /// A string.
    pub fn text(&self, name: &str) -> &str {
        match &self.row(name).0 {
            Value::Text(text) => text,
            other => panic!("--{name} is no text: {other:?}"),
        }
    }

    /// A switch.
    pub fn switch(&self, name: &str) -> bool {
        match self.row(name).0 {
            Value::Bool(on) => on,
            ref other => panic!("--{name} is no switch: {other:?}"),
        }
    }

    /// A duration.
    pub fn duration(&self, name: &str) -> Duration {
        match self.row(name).0 {
            Value::Duration(duration) => duration,
            ref other => panic!("--{name} is no duration: {other:?}"),
        }
    }

    /// A number that may be negative.
    pub fn signed(&self, name: &str) -> i64 {
        match self.row(name).0 {
            Value::Number(number) => number,
            ref other => panic!("--{name} is no number: {other:?}"),
        }
    }

    /// A number that is not negative.
    pub fn unsigned(&self, name: &str) -> u64 {
        u64::try_from(self.signed(name)).expect("the table says that this flag is unsigned")
    }

    /// A list.
    pub fn list(&self, name: &str) -> &[String] {
        match &self.row(name).0 {
            Value::List(list) => list,
            other => panic!("--{name} is no list: {other:?}"),
        }
    }

    fn row(&self, name: &str) -> &(Value, Source) {
        self.values.get(name).expect("the table has a row for every flag that is read")
    }
}

/// One item of `--feature-gates`.
#[derive(Clone, Copy, Debug)]
pub struct GateSetting {
    /// The name of the gate.
    pub name: &'static str,
    /// True if the item enables the gate.
    pub is_on: bool,
    /// False for values that only Kontiki accepts, such as `on` and `no`.
    pub is_etcd_syntax: bool,
}

impl GateSetting {
    /// Parses `NAME=VALUE`. `None` if the gate is unknown or the value is not a boolean.
    pub fn parse(text: &str) -> Option<GateSetting> {
        const GO_BOOLEANS: [&str; 12] =
            ["1", "t", "T", "true", "TRUE", "True", "0", "f", "F", "false", "FALSE", "False"];
        let (name, value) = text.split_once('=')?;
        let gate = table::FEATURE_GATES.iter().find(|gate| gate.name == name)?;
        let is_on = bool_of(value).ok()?;
        Some(GateSetting { name: gate.name, is_on, is_etcd_syntax: GO_BOOLEANS.contains(&value) })
    }
}

/// Checks that `--feature-gates` contains only gates of etcd, because a misspelt one would have no effect.
fn check_gates(value: &Value, origin: &str) -> Result<(), FlagError> {
    let Value::List(gates) = value else { return Ok(()) };
    for gate in gates {
        if GateSetting::parse(gate).is_none() {
            let names: Vec<&str> = table::FEATURE_GATES.iter().map(|gate| gate.name).collect();
            return Err(FlagError::Value {
                origin: origin.to_owned(),
                text: gate.clone(),
                expected: format!("expected NAME=true or NAME=false, where NAME is one of {}", names.join(", ")),
            });
        }
    }
    Ok(())
}

/// The number of a flag, which must be from `least` to `most`.
pub fn bounded(settings: &Settings, flag: &'static str, least: u64, most: u64) -> Result<u64, ConfigError> {
    let number = settings.unsigned(flag);
    if number < least || number > most {
        return Err(value_error(flag, format!("{number} is out of range: it must be between {least} and {most}")));
    }
    Ok(number)
}

/// The value of a flag that accepts only a few words, in upper or lower case. An empty value, which templates often
/// leave, means the first one.
pub fn choice(settings: &Settings, flag: &'static str, known: &[&'static str]) -> Result<&'static str, ConfigError> {
    let text = settings.text(flag);
    let found = known.iter().find(|word| text.is_empty() || word.eq_ignore_ascii_case(text));
    found
        .copied()
        .ok_or_else(|| value_error(flag, format!("{text:?} is not a valid value: it must be {}", known.join(" or "))))
}

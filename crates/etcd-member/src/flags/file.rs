//! The settings file of `--config-file`, in YAML or JSON: a map whose keys are flag names, and a few maps within it.
//!
//! ```text
//! name: infra1
//! listen-client-urls: https://10.0.1.11:2379
//! grpc-keepalive-interval: 7200000000000        # or 2h
//! client-transport-security:
//!   cert-file: /etc/kontiki/server.crt
//!   key-file: /etc/kontiki/server.key
//! ```
//!
//! As in etcd, unknown keys are ignored, and if a key appears several times, the last entry counts. Both cause a
//! warning, unless the entry is empty.

use std::collections::BTreeMap;

use super::former::{self, Former};
use super::lookup::unknown;
use super::value::Value;

use super::{Effect, Flag, FlagError, find};

mod maps;
mod node;

use kontiki_cli::settings::yaml::{self, Entry, Node};
use kontiki_cli::settings::{decode, nearest};
use maps::{MAPS, Names};

/// A setting that the file contains.
#[derive(Debug)]
pub struct Setting {
    /// Its flag.
    pub flag: &'static Flag,
    /// Its value.
    pub value: Value,
    /// Where it is, for messages.
    pub origin: String,
}

/// What a file contains.
#[derive(Debug, Default)]
pub struct Contents {
    /// Its settings, in the order of the file.
    pub settings: Vec<Setting>,
    /// Warnings for its author.
    pub warnings: Vec<String>,
}

/// Reads a settings file.
pub fn read(path: &str) -> Result<Contents, FlagError> {
    let bytes = std::fs::read(path).map_err(|error| problem(path, format!("cannot be read: {error}")))?;
    parse(path, &decode(&bytes))
}

fn problem(path: &str, problem: impl Into<String>) -> FlagError {
    FlagError::File { path: path.to_owned(), problem: problem.into() }
}

/// The settings in a file's text. A file of comments alone has none.
fn parse(path: &str, text: &str) -> Result<Contents, FlagError> {
    // JSON is YAML, too.
    let document = yaml::read(text)
        .map_err(|error| problem(path, format!("the file is not valid YAML or JSON: {error}{}", hint(text))))?;
    let mut reader = Reader { path, contents: Contents::default() };
    if document.is_followed {
        reader.contents.warnings.push(format!(
            "{path}: the file contains several YAML documents; everything after the second \"---\" is ignored"
        ));
    }
    match document.root {
        Node::Map(entries) => reader.settings(entries)?,
        Node::Null => reader.contents.warnings.push(format!("{path} is empty: using the default for every setting")),
        Node::Text(_) | Node::List(_) => {
            let form = "the file must be a map whose keys are flag names, as in \"name: infra1\"";
            return Err(problem(path, format!("{form}{}", hint(text))));
        }
    }
    Ok(reader.contents)
}

/// A hint for common mistakes: files with variables for systemd or docker, and entries without a space after the colon.
fn hint(text: &str) -> &'static str {
    let mut lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    let is_variable = |line: &str| line.trim_start_matches("export ").starts_with("ETCD_") && line.contains('=');
    match lines.next() {
        Some(first) if first.starts_with("//") || first.starts_with("/*") => " (comments begin with #)",
        Some(first) if is_variable(first) => {
            " (the file contains environment variables: load it with systemd's EnvironmentFile= or Docker's --env-file \
             instead of --config-file)"
        }
        Some(first)
            if first.split_once(':').is_some_and(|(key, rest)| find(key).is_some() && !rest.starts_with(' ')) =>
        {
            " (a colon must be followed by a space)"
        }
        _ => "",
    }
}

struct Reader<'p> {
    path: &'p str,
    contents: Contents,
}

impl Reader<'_> {
    fn warn(&mut self, line: usize, warning: &str) {
        self.contents.warnings.push(format!("{}, line {line}: {warning}", self.path));
    }

    /// The entries of the file itself.
    fn settings(&mut self, entries: Vec<Entry>) -> Result<(), FlagError> {
        for entry in self.last_of_each(entries)? {
            if let Some((name, names)) = MAPS.iter().find(|(name, _)| *name == entry.key) {
                self.map(name, "", names, entry)?;
            } else if let Some(flag) = find(former::name_in_files(&entry.key).unwrap_or(&entry.key)) {
                self.setting(entry.key.clone(), flag, entry)?;
            } else if entry.value != Node::Null {
                if nearest::resembles_backup_key(&entry.key) {
                    let origin = format!("{}, line {}: {}", self.path, entry.line, entry.key);
                    return Err(FlagError::Refused { origin, why: nearest::NOT_THE_BACKUP_KEY.to_owned() });
                }
                let hint = match (former::find(&entry.key), unknown(&entry.key)) {
                    (Some(former), _) => format!(": {former}"),
                    (None, FlagError::Unknown { nearest: Some(nearest), .. }) => format!(": did you mean {nearest:?}?"),
                    (None, _) => String::new(),
                };
                self.warn(entry.line, &format!("unknown key {:?} has no effect{hint}", entry.key));
            }
        }
        Ok(())
    }

    /// Reads a map within the file. `within` is the prefix of its keys, for maps within maps.
    fn map(&mut self, name: &str, within: &str, names: Names<'_>, entry: Entry) -> Result<(), FlagError> {
        let entries = match entry.value {
            Node::Map(entries) => entries,
            Node::Null => return Ok(()), // only the name, for example if all entries are commented out
            Node::Text(text) if text.trim().is_empty() => return Ok(()),
            Node::Text(_) | Node::List(_) => {
                return Err(problem(self.path, format!("line {}: {name} must be a map", entry.line)));
            }
        };
        for entry in self.last_of_each(entries)? {
            let key = format!("{within}{}", entry.key);
            let deeper = format!("{key}.");
            if names.iter().any(|(known, _)| known.starts_with(&deeper)) {
                self.map(name, &deeper, names, entry)?;
            } else if let Some((_, flag)) = names.iter().find(|(known, _)| *known == key) {
                let flag = find(flag).expect("the maps name flags of the table");
                self.setting(format!("{name}: {key}"), flag, entry)?;
            } else if entry.value != Node::Null {
                let hint = known_key(&key, names).map(|known| format!(": did you mean {known:?}?"));
                let warning = format!("unknown key {key:?} in {name} has no effect{}", hint.unwrap_or_default());
                self.warn(entry.line, &warning);
            }
        }
        Ok(())
    }

    /// Reads one setting. An entry without a value keeps the default.
    fn setting(&mut self, key: String, flag: &'static Flag, entry: Entry) -> Result<(), FlagError> {
        let origin = format!("{}, line {}: {key}", self.path, entry.line);
        if entry.value == Node::Null && nearest::resembles_backup_key(flag.name) {
            return Err(FlagError::Refused { origin, why: nearest::EMPTY_BACKUP_KEY.to_owned() });
        }
        let shown = node::shown(&entry.value);
        let found = match (node::value_of(flag, entry.value), flag.effect) {
            (Ok(found), _) => found,
            (Err(_), Effect::Idle(why)) => {
                self.warn(entry.line, &format!("{key} has no effect: {why}"));
                return Ok(());
            }
            (Err(expected), _) => return Err(FlagError::Value { origin, text: shown, expected }),
        };
        if let Some(remark) = found.remark {
            self.warn(entry.line, &format!("{key}: {remark}"));
        }
        if let Some(value) = found.value {
            self.contents.settings.push(Setting { flag, value, origin });
        }
        Ok(())
    }

    /// The entries that count, with their keys in lower case, in the order of their lines.
    fn last_of_each(&mut self, entries: Vec<Entry>) -> Result<Vec<Entry>, FlagError> {
        let mut last: BTreeMap<String, Entry> = BTreeMap::new();
        for mut entry in entries {
            if entry.key.contains(char::REPLACEMENT_CHARACTER) || node::is_damaged(&entry.value) {
                let advice = "is neither UTF-8 nor UTF-16: save the file in one of these encodings";
                return Err(problem(self.path, format!("line {} {advice}", entry.line)));
            }
            entry.key = entry.key.trim().to_ascii_lowercase();
            let (key, line, value) = (entry.key.clone(), entry.line, entry.value.clone());
            if let Some(former) = last.insert(key.clone(), entry)
                && !former.merged
                && former.value != value
            {
                self.warn(
                    line,
                    &format!("{key:?} appears twice; this value overrides the one on line {}", former.line),
                );
            }
        }
        let mut entries: Vec<Entry> = last.into_values().collect();
        entries.sort_by_key(|entry| entry.line);
        Ok(entries)
    }
}

/// The key that an unknown one probably means: it may be a former name, the name of the flag, or misspelt.
fn known_key<'n>(key: &str, names: Names<'n>) -> Option<&'n str> {
    let today = match former::find(key) {
        Some(Former::Renamed(today)) => today,
        _ => key,
    };
    let is_meant = |(known, flag): &&(&str, &str)| *known == today || *flag == today;
    let exact = names.iter().find(is_meant).map(|(known, _)| *known);
    exact.or_else(|| nearest::nearest(key, names.iter().map(|(known, _)| *known)))
}

#[cfg(test)]
mod tests;

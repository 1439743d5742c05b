//! Adds the settings of variables and of a file to a command line that clap reads.
//!
//! A flag counts before its variable, and a variable before the file. As in the etcd store, what is unknown or given twice gets a
//! warning, and what is wrong an error that names its place.

use std::collections::BTreeMap;
use std::ffi::OsString;

use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Command};

use super::nearest::{EMPTY_BACKUP_KEY, NOT_THE_BACKUP_KEY, nearest, resembles_backup_key};
use super::tidy::{Tidy, tidy};
use super::yaml::{self, Entry, Node};

/// The flag that names the file.
const FILE: &str = "config-file";

/// Settings as flags.
#[derive(Debug, Default)]
pub struct Settings {
    /// By the names of their flags. A switch has `true` or `false`.
    values: BTreeMap<String, Vec<OsString>>,
    pub warnings: Vec<String>,
}

fn find<'c>(command: &'c Command, name: &str) -> Option<&'c Arg> {
    command
        .get_arguments()
        .find(|arg| arg.get_long() == Some(name) && !matches!(arg.get_action(), ArgAction::Help | ArgAction::Version))
}

fn is_switch(arg: &Arg) -> bool {
    matches!(arg.get_action(), ArgAction::SetTrue)
}

fn names(command: &Command) -> impl Iterator<Item = &str> {
    command.get_arguments().filter_map(Arg::get_long)
}

fn hint(command: &Command, name: &str) -> String {
    nearest(name, names(command)).map(|name| format!(": did you mean {name:?}?")).unwrap_or_default()
}

impl Settings {
    /// `given` is the command line. Variables are named like `PREFIX` and `DATA_DIR`.
    pub fn gather(
        command: &Command,
        given: &ArgMatches,
        prefix: &str,
        environment: &[(String, String)],
    ) -> Result<Settings, String> {
        let mut flags = Settings::default();
        for arg in command.get_arguments().filter(|arg| given.try_contains_id(arg.get_id().as_str()).unwrap_or(false)) {
            let id = arg.get_id().as_str();
            if let (Some(name), Some(ValueSource::CommandLine)) = (arg.get_long(), given.value_source(id)) {
                flags
                    .values
                    .insert(name.to_owned(), given.get_raw(id).into_iter().flatten().map(OsString::from).collect());
            }
        }
        let mut variables = Settings::default();
        for (key, text) in environment {
            let Some(name) = key.strip_prefix(prefix).map(|rest| rest.to_ascii_lowercase().replace('_', "-")) else {
                continue;
            };
            match find(command, &name) {
                Some(_) if flags.values.contains_key(&name) => {
                    variables.warnings.push(format!("environment variable {key} is overridden by flag --{name}"))
                }
                Some(arg) => variables.set(arg, &format!("environment variable {key}"), std::slice::from_ref(text))?,
                // Kubernetes sets variables for each service, whose name may be ours.
                None if text.trim().is_empty()
                    || name.starts_with("service-")
                    || name.split('-').any(|word| word == "port") => {}
                None if resembles_backup_key(&name) => {
                    return Err(format!("environment variable {key}: {NOT_THE_BACKUP_KEY}"));
                }
                None => variables.warnings.push(format!(
                    "environment variable {key} is ignored because it matches no flag{}",
                    hint(command, &name)
                )),
            }
        }
        variables.values.append(&mut flags.values);
        let path = variables.text(FILE);
        let mut settings = if path.is_empty() { Settings::default() } else { Settings::of_file(command, &path)? };
        settings.values.append(&mut variables.values);
        settings.warnings.append(&mut variables.warnings);
        Ok(settings)
    }

    /// Reads a file in YAML or JSON, whose keys are the names of flags.
    pub fn of_file(command: &Command, path: &str) -> Result<Settings, String> {
        let wrong = |problem: String| format!("--{FILE} {path}: {problem}");
        let text = super::decode(&std::fs::read(path).map_err(|error| wrong(format!("cannot be read: {error}")))?);
        let document = yaml::read(&text).map_err(|error| wrong(format!("is not valid YAML or JSON: {error}")))?;
        let mut settings = Settings::default();
        if document.is_followed {
            settings.warnings.push(format!(
                "{path}: the file contains several YAML documents (separated by \"---\"); only the first is read"
            ));
        }
        match document.root {
            Node::Map(entries) => entries.into_iter().try_for_each(|entry| settings.take(command, path, entry))?,
            Node::Null => settings.warnings.push(format!("{path} is empty: using the default settings")),
            Node::Text(_) | Node::List(_) => {
                let form = "must be a map of flag names to values, with a colon and a space after each name, as in \
                            \"zone: a\"";
                return Err(wrong(form.to_owned()));
            }
        }
        Ok(settings)
    }

    fn take(&mut self, command: &Command, path: &str, Entry { key, line, value, .. }: Entry) -> Result<(), String> {
        let name = key.trim().trim_start_matches('-').to_ascii_lowercase().replace('_', "-");
        let origin = format!("{path}, line {line}: {name}");
        let Some(arg) = find(command, &name).filter(|_| name != FILE) else {
            return match value {
                Node::Null => Ok(()),
                // A store that ignored these would run without the protection that its operator expects.
                Node::Map(_) if name.ends_with("security") => Err(format!(
                    "{origin} is a nested section, which only the etcd store supports: in this file, set each flag \
                     as a top-level key"
                )),
                // The same goes for a key or a certificate whose name is misspelled.
                _ if resembles_backup_key(&name) => Err(format!("{origin}: {NOT_THE_BACKUP_KEY}")),
                _ if find(command, &format!("{name}-file")).is_some()
                    || nearest(&name, names(command)).is_some_and(|it| it.ends_with("-file") && it != FILE) =>
                {
                    Err(format!(
                        "{origin} is an unknown setting that looks like a misspelled key or certificate flag{}",
                        hint(command, &format!("{}-file", name.trim_end_matches("file").trim_end_matches('-')))
                    ))
                }
                _ => {
                    self.warnings.push(format!(
                        "{path}, line {line}: unknown key {key:?} has no effect{}",
                        hint(command, &name)
                    ));
                    Ok(())
                }
            };
        };
        let text = |node| match node {
            Node::Text(text) if text.contains(char::REPLACEMENT_CHARACTER) => {
                Err(format!("{origin} is neither UTF-8 nor UTF-16: save the file in one of these encodings"))
            }
            Node::Text(text) => Ok(text),
            Node::Null => Ok(String::new()),
            Node::List(_) | Node::Map(_) => Err(format!("{origin}: expected a single value or a list of values")),
        };
        let texts = if let Node::List(parts) = value {
            parts.into_iter().map(text).collect::<Result<_, _>>()?
        } else {
            vec![text(value)?]
        };
        let earlier = self.values.remove(&name);
        self.set(arg, &origin, &texts)?;
        if earlier.is_some_and(|earlier| self.values.get(&name) != Some(&earlier)) {
            self.warnings.push(format!("{origin} appears twice; the value on this line is used"));
        }
        Ok(())
    }

    /// Sets a flag, unless the value is empty. The value is checked here, while it is known where it comes from.
    fn set(&mut self, arg: &Arg, origin: &str, texts: &[String]) -> Result<(), String> {
        let (name, is_list, mut values) =
            (arg.get_long().unwrap_or_default(), arg.get_value_delimiter().is_some(), Vec::new());
        for Tidy { text, remark } in texts.iter().map(|text| tidy(text, is_list)) {
            self.warnings.extend(remark.map(|remark| format!("{origin}: {remark}")));
            let parts: Vec<&str> = if is_list { text.split(',').map(str::trim).collect() } else { vec![&text] };
            values.extend(parts.into_iter().filter(|part| !part.is_empty()).map(str::to_owned));
        }
        if values.is_empty() && resembles_backup_key(name) {
            return Err(format!("{origin}: {EMPTY_BACKUP_KEY}"));
        }
        // A template whose variable has no value must not turn a protection off.
        if values.is_empty() && name != FILE && (name.ends_with("-file") || name.ends_with("-allowed-cn")) {
            return Err(format!(
                "{origin}: the value is empty: specify a value, or omit the setting if you do not need it"
            ));
        }
        if values.is_empty() && ["backup-to", "gc-keep"].contains(&name) {
            self.warnings.push(format!("{origin}: the value is empty, so the setting is treated as unset"));
        }
        if values.len() > 1 && !is_list {
            return Err(format!("{origin}: expected a single value"));
        }
        for value in &mut values {
            if is_switch(arg) {
                let is_among = |words: [&str; 4]| words.iter().any(|word| word.eq_ignore_ascii_case(value));
                *value = match (is_among(["true", "yes", "on", "1"]), is_among(["false", "no", "off", "0"])) {
                    (false, false) => return Err(format!("{origin}: {value:?} is not valid: expected true or false")),
                    (is_on, _) => is_on.to_string(),
                };
                continue;
            }
            let alone = Command::new("")
                .no_binary_name(true)
                .arg(Arg::new("value").long("value").value_parser(arg.get_value_parser().clone()));
            if let Err(error) = alone.try_get_matches_from([format!("--value={value}")]) {
                let reason =
                    std::error::Error::source(&error).map_or_else(|| error.kind().to_string(), ToString::to_string);
                return Err(format!("{origin}: {value:?} is not valid: {reason}"));
            }
        }
        if !values.is_empty() {
            self.values.insert(name.to_owned(), values.into_iter().map(OsString::from).collect());
        }
        Ok(())
    }

    /// The value of a flag, with commas between several. Empty if it has none.
    pub fn text(&self, name: &str) -> String {
        self.values.get(name).into_iter().flatten().map(|value| value.to_string_lossy()).collect::<Vec<_>>().join(",")
    }

    /// A command line with all of them, without the name of the program.
    pub fn words(&self, command: &Command) -> Vec<OsString> {
        let mut words = Vec::new();
        for (name, values) in &self.values {
            match find(command, name).is_some_and(is_switch) {
                true => words.extend(values.iter().any(|value| value == "true").then(|| format!("--{name}").into())),
                false => words.extend(
                    values.iter().map(|value| OsString::from_iter([format!("--{name}=").as_ref(), value.as_os_str()])),
                ),
            }
        }
        words
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gather(words: &[&str], variables: &[(&str, &str)], file: &[u8]) -> Result<(Vec<String>, String), String> {
        let flag = |name: &'static str| Arg::new(name).long(name);
        let command = Command::new("").no_binary_name(true).args([
            flag(FILE),
            flag("data-dir"),
            flag("zone"),
            flag("backup-age-key-file"),
            flag("trusted-ca-file"),
            flag("join").value_delimiter(',').action(ArgAction::Append),
            flag("count").value_parser(clap::value_parser!(u8)),
            flag("quiet").action(ArgAction::SetTrue),
        ]);
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("f").display().to_string();
        std::fs::write(&path, file).unwrap();
        let variables: Vec<_> = variables
            .iter()
            .chain([&("K_CONFIG_FILE", &*path)])
            .map(|(key, text)| (key.to_string(), text.to_string()))
            .collect();
        let settings = Settings::gather(&command, &command.clone().get_matches_from(words), "K_", &variables)
            .map_err(|it| it.replace(&path, "f"))?;
        let words = settings
            .words(&command)
            .into_iter()
            .map(|word| word.into_string().unwrap())
            .filter(|word| !word.contains(FILE));
        Ok((words.collect(), settings.warnings.join("\n").replace(&path, "f")))
    }

    #[test]
    fn a_flag_counts_before_its_variable_and_that_before_the_file() {
        let variables =
            [("K_ZONE", "b"), ("K_DATA_DIR", "\"/b\"\r"), ("K_COUNT", ""), ("K_SERVICE_HOST", "x"), ("K_ZONES", "x")];
        let (words, warnings) =
            gather(&["--zone", "a", "--quiet"], &variables, b"zone: c\ndata-dir: /c\ncount: 3\nquiet: no").unwrap();
        assert_eq!(words, ["--count=3", "--data-dir=/b", "--quiet", "--zone=a"]);
        assert!(
            warnings.contains("K_ZONE is overridden")
                && warnings.contains("did you mean \"zone\"")
                && !warnings.contains("SERVICE")
        );
        assert!(gather(&[], &[("K_BACKUP_AGE_KEY", "/k")], b"").unwrap_err().contains("backup encryption key"));
    }

    #[test]
    fn a_file_works_however_it_was_saved() {
        let utf16: Vec<u8> = "\u{feff}join: a, b\r\nquiet: On\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for file in
            [&utf16, &b"--JOIN:\n\t- a\n\t- b\nquiet: true\nzone:\n"[..], br#"{"join": ["a", "b"], "quiet": true}"#]
        {
            assert_eq!(
                gather(&[], &[], file),
                Ok((["--join=a", "--join=b", "--quiet"].map(String::from).to_vec(), String::new()))
            );
        }
    }

    #[test]
    fn what_is_wrong_is_named_with_its_place() {
        for (file, expected) in [
            (&b"zone: a\ncount: 300"[..], "f, line 2: count: \"300\" is not valid: 300 is not in 0..=255"),
            (b"quiet: perhaps", "f, line 1: quiet: \"perhaps\" is not valid: expected true or false"),
            (b"zone: [a, b]", "f, line 1: zone: expected a single value"),
            (b"zone:a", "--config-file f: must be a map"),
            (b"backup-age-key-file:", "f, line 1: backup-age-key-file: the value is empty"),
            (b"trusted-ca-file: ''", "f, line 1: trusted-ca-file: the value is empty"),
            (b"backup-age-identity: a", "f, line 1: backup-age-identity: unknown setting"),
            (b"zone: K\xf6ln", "f, line 1: zone is neither UTF-8 nor UTF-16"),
            (b"client-transport-security:\n  cert-file: a", "f, line 1: client-transport-security is a nested section"),
        ] {
            let error = gather(&[], &[], file).unwrap_err();
            assert!(error.starts_with(expected), "{error}");
        }
    }
}

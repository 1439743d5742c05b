//! Reads a client profile: a file with the addresses and the credentials of one cluster.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::path::Path;

use clap::ValueEnum as _;
use kontiki_cli::settings::nearest::nearest;
use kontiki_cli::settings::yaml::{self, Entry, Node};

use crate::cluster::Store;
use crate::directory::PROFILE;
use crate::error::SetupError;

const TEXT_KEYS: [&str; 6] =
    ["store", "endpoints", "backup-to", "backup-s3-endpoint", "backup-s3-region", "backup-s3-style"];
/// These are relative to the profile's directory, so that the directory can be moved.
const PATH_KEYS: [&str; 5] = ["cacert", "cert", "key", "backup-age-key-file", "backup-s3-ca-file"];

/// The settings in a profile.
#[derive(Debug, Default)]
pub struct Profile {
    pub store: Option<Store>,
    pub values: BTreeMap<&'static str, OsString>,
}

impl Profile {
    /// Reads a file, or `profile.yaml` in a directory.
    pub fn read(path: &Path) -> Result<Profile, SetupError> {
        let path = if path.is_dir() { path.join(PROFILE) } else { path.to_owned() };
        let bytes = std::fs::read(&path).map_err(|error| SetupError::read(&path, error))?;
        // A link to a profile leads to the certificates beside its target.
        let real = path.canonicalize().unwrap_or_else(|_| path.clone());
        Profile::parse(&kontiki_cli::settings::decode(&bytes), real.parent().unwrap_or(Path::new("")))
            .map_err(|problem| SetupError::read(&path, problem))
    }

    fn parse(text: &str, directory: &Path) -> Result<Profile, String> {
        let Node::Map(entries) = yaml::read(text)?.root else {
            return Err("a profile consists of lines such as `endpoints: https://10.0.0.1:2379`".to_owned());
        };
        let mut profile = Profile::default();
        for entry in entries {
            profile.take(&entry, directory).map_err(|problem| format!("line {}: {problem}", entry.line))?;
        }
        // The default would send the command to whichever cluster runs on this machine.
        if profile.get("endpoints").is_none() {
            return Err("the profile has no endpoints".to_owned());
        }
        if profile.store.is_none() {
            return Err("the profile must name its store: add `store: etcd` or `store: sharded`".to_owned());
        }
        if profile.get("cert").is_some() != profile.get("key").is_some() {
            return Err("a profile needs both cert and key, or neither".to_owned());
        }
        Ok(profile)
    }

    fn take(&mut self, entry: &Entry, directory: &Path) -> Result<(), String> {
        let mut keys = TEXT_KEYS.into_iter().chain(PATH_KEYS);
        // An ignored misspelling could drop a certificate or the backup key.
        let Some(key) = keys.clone().find(|key| *key == entry.key) else {
            let hint = nearest(&entry.key, &mut keys).map(|key| format!(": did you mean {key}?"));
            let hint = hint.unwrap_or_else(|| ". For a member's configuration file, use --config-file".to_owned());
            return Err(format!("{:?} is not a valid profile setting{hint}", entry.key));
        };
        let text = |node: &Node| match node {
            Node::Text(text) if !text.trim().is_empty() => Ok(text.trim().to_owned()),
            _ => Err(format!("{key} needs a value")),
        };
        let value = match &entry.value {
            Node::List(items) if key == "endpoints" && !items.is_empty() => {
                items.iter().map(text).collect::<Result<Vec<_>, _>>()?.join(",")
            }
            node => text(node)?,
        };
        if key == "store" {
            self.store = Some(Store::from_str(&value, true).map_err(|_| "store must be etcd or sharded")?);
        }
        let is_path = PATH_KEYS.contains(&key) || key == "backup-to" && !value.contains(':');
        let value = if is_path { directory.join(value).into() } else { value.into() };
        match self.values.insert(key, value) {
            Some(_) => Err(format!("{key} is set twice")),
            None => Ok(()),
        }
    }

    pub fn get(&self, key: &str) -> Option<&OsStr> {
        self.values.get(key).map(OsString::as_os_str)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn paths_start_at_the_profiles_directory() {
        let text = "store: Sharded\r\nendpoints: [a:1, b:1]\r\ncert: c\r\nkey: /k\r\nbackup-to: s3://b/p\r\n";
        let profile = Profile::parse(text, Path::new("/home")).unwrap();
        assert_eq!(profile.store, Some(Store::Sharded));
        for (key, value) in [("endpoints", "a:1,b:1"), ("cert", "/home/c"), ("key", "/k"), ("backup-to", "s3://b/p")] {
            assert_eq!(profile.get(key).unwrap(), value);
        }
    }

    #[test]
    fn a_profile_that_could_mislead_a_command_is_refused() {
        for (text, words) in [
            ("", "consists of lines"),
            ("cacert: a", "no endpoints"),
            ("endpoints: []", "needs a value"),
            ("endpoints: a\nbackup-age-key-file:", "line 2: backup-age-key-file needs a value"),
            ("endpoints: a\ncacrt: b", "did you mean cacert?"),
            ("data-dir: /d", "--config-file"),
            ("endpoints: a", "name its store"),
            ("store: etcd\nendpoints: a\ncert: b", "both cert and key"),
            ("endpoints: a\nendpoints: b", "twice"),
            ("endpoints: a\nstore: tikv", "etcd or sharded"),
        ] {
            let error = Profile::parse(text, Path::new("")).unwrap_err();
            assert!(error.contains(words), "{text}: {error}");
        }
    }
}

//! Joins the flags of a store with its variables and its settings file.

use clap::{ArgMatches, Args, Command, FromArgMatches};
use kontiki_cli::settings::Settings;
use kontiki_cli::settings::nearest::resembles_backup_key;

use super::args::StoreArgs;

/// The beginning of the variables. `KONTIKI_` alone belongs to the commands, as in `KONTIKI_ENDPOINTS`.
const PREFIX: &str = "KONTIKI_STORE_";

/// The command line of `kontiki store`, as it was typed.
#[derive(Clone, Debug)]
pub struct StoreLine(ArgMatches);

fn command() -> Command {
    let mut command = StoreArgs::augment_args(Command::new("store").no_binary_name(true));
    command.build();
    command
}

pub fn parse(settings: &Settings) -> Result<StoreArgs, String> {
    let matches = command().try_get_matches_from(settings.words(&command()));
    matches.and_then(|matches| StoreArgs::from_arg_matches(&matches)).map_err(|error| error.to_string())
}

impl StoreLine {
    /// The settings from all sources, and warnings about them.
    pub fn settle(&self) -> Result<(StoreArgs, Vec<String>), String> {
        let text = |text: std::ffi::OsString| text.to_string_lossy().into_owned();
        let environment: Vec<_> = std::env::vars_os().map(|(key, value)| (text(key), text(value))).collect();
        let mut settings = Settings::gather(&command(), &self.0, PREFIX, &environment)?;
        // A store for a test must not take the settings of the one that its operator's terminal steers.
        if settings.text("config-file").is_empty() && environment.iter().any(|(key, _)| key == "KONTIKI_CONFIG_FILE") {
            let warning = "no configuration file was read, because `kontiki store` ignores KONTIKI_CONFIG_FILE: pass \
                --config-file";
            settings.warnings.push(warning.to_owned());
        }
        let is_key = |name: &str| name.strip_prefix("KONTIKI_").is_some_and(resembles_backup_key);
        if let Some((name, _)) = environment.iter().find(|(name, _)| is_key(name) && !name.starts_with(PREFIX)) {
            return Err(format!(
                "`kontiki store` does not read the environment variable {name}, so backups would not be encrypted: \
                 rename it to {PREFIX}BACKUP_AGE_KEY_FILE"
            ));
        }
        Ok((parse(&settings)?, settings.warnings))
    }
}

/// Reads the settings file of a store, for another command.
pub fn read_file(path: &str) -> Result<Settings, String> {
    Settings::of_file(&command(), path)
}

/// True if a settings file, which may have errors, has a key that only a store knows.
pub fn is_its_file(path: &str) -> bool {
    let keys = ["listen", "advertise", "peer-listen", "peer-advertise", "join", "zone", "gc-keep"];
    let text = kontiki_cli::settings::decode(&std::fs::read(path).unwrap_or_default());
    let key = |part: &str| {
        part.split_once(':')
            .map(|(key, _)| key.trim().trim_matches(['"', '\'', '-']).to_ascii_lowercase().replace('_', "-"))
    };
    let lines = text.lines().filter(|line| !line.trim_start().starts_with('#'));
    lines.flat_map(|line| line.split([',', '{'])).filter_map(key).any(|key| keys.contains(&&key[..]))
}

impl FromArgMatches for StoreLine {
    fn from_arg_matches(matches: &ArgMatches) -> Result<StoreLine, clap::Error> {
        Ok(StoreLine(matches.clone()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.0 = matches.clone();
        Ok(())
    }
}

impl Args for StoreLine {
    fn augment_args(command: Command) -> Command {
        StoreArgs::augment_args(command)
    }

    fn augment_args_for_update(command: Command) -> Command {
        StoreArgs::augment_args_for_update(command)
    }
}

//! The server's flags, which are those of etcd. They come from the command line, `ETCD_` variables or a settings file.
//!
//! A flag has precedence over its variable, and a file given with `--config-file` replaces both. All flags of etcd are
//! known. Those that have no effect here are accepted with a warning. A few are refused, because without them the
//! member would not do what its operator wants, for example join a cluster by discovery.

pub mod complete;

mod environment;
mod error;
mod file;
mod flag;
mod former;
pub mod help;
mod lookup;

mod settings;
mod table;
mod tidy;
mod unused;
pub mod value;
mod words;

pub use environment::environment;
pub use error::FlagError;
pub use flag::{Effect, Flag, Kind};
pub use help::help;
pub use kontiki_cli::{ConfigError, value_error};
pub use lookup::{all, find};
pub use settings::{GateSetting, Settings, Source, bounded, choice};
pub use table::FEATURE_GATES;
pub use tidy::is_secret;
pub use words::Asked;

/// What the command line asks for.
#[derive(Debug)]
pub enum Request {
    /// Run a member.
    Serve(Settings),
    /// Print the flags.
    Help,
    /// Print the version.
    Version,
}

/// What a command line asks for. `words` are the server's arguments, without the program's name.
pub fn asked(words: &[String]) -> Result<Asked, FlagError> {
    words::read(words).map(|line| line.asked)
}

/// Reads the settings from the server's arguments (without the program's name) and the environment.
pub fn read(words: &[String], environment: &[(String, String)]) -> Result<Request, FlagError> {
    let line = words::read(words)?;
    match line.asked {
        Asked::HelpShort | Asked::Help | Asked::HelpAll => return Ok(Request::Help),
        Asked::Version => return Ok(Request::Version),
        Asked::Serve | Asked::Check => {}
    }
    let mut settings = Settings::defaults();
    let path = line.flags.iter().find(|(flag, _)| flag.name == "config-file").map(|(_, text)| text.clone());
    if let Some(path) = path.or_else(|| environment::config_file(environment)).filter(|path| !path.is_empty()) {
        settings.read_file(&path)?;
        let other_flags = line.flags.iter().any(|(flag, _)| flag.name != "config-file");
        if other_flags || environment::has_settings(environment) {
            settings.warn(format!(
                "all other flags and all ETCD_ environment variables are ignored because --config-file {path} is set"
            ));
        }
        return Ok(Request::Serve(settings));
    }
    settings.warnings = line.warnings;
    settings.read_environment(environment, &line.flags)?;
    for (flag, text) in &line.flags {
        settings.set_text(flag, text, Source::Flag, &format!("--{}", flag.name))?;
    }
    Ok(Request::Serve(settings))
}

#[cfg(test)]
mod tests;

//! What a member's settings file adds to the command line.

use std::path::PathBuf;

use super::super::args::Options;
use crate::client::settings::Settings as ClientSettings;
use crate::flags::Settings;

/// The settings of the file, or why a member would refuse them.
pub type Config = Result<Settings, String>;

/// Reads the file, if one is named. It is an error if it cannot be opened, and a finding if its content is wrong.
pub fn read(options: &Options) -> Result<Option<Config>, String> {
    let Some(path) = &options.config_file else { return Ok(None) };
    std::fs::File::open(path).map_err(|error| format!("--config-file {path} cannot be read: {error}"))?;
    let mut settings = Settings::defaults();
    let read = settings.read_file(path).map_err(|error| error.to_string());
    Ok(Some(read.map(|()| settings)))
}

/// Takes the endpoints and the authority from the file, unless the command line has them.
pub fn complete(client: &mut ClientSettings, config: &Settings, has_endpoints: bool) {
    if has_endpoints {
        return;
    }
    let named = ["advertise-client-urls", "listen-client-urls"].into_iter().find(|flag| config.is_set(flag));
    let urls = named.map(|flag| config.list(flag)).unwrap_or_default();
    if !urls.is_empty() {
        client.endpoints = urls.iter().map(|url| url.replace("//0.0.0.0:", "//127.0.0.1:")).collect();
    }
    let authority = config.text("trusted-ca-file");
    if client.tls.cacert.is_none() && !authority.is_empty() && urls.iter().any(|url| url.starts_with("https:")) {
        client.tls.cacert = Some(authority.to_owned());
    }
}

/// The data directory and the directory of the log, as far as they are known.
pub fn directories(options: &Options, config: Option<&Settings>) -> Vec<PathBuf> {
    let in_file = |flag| config.map(|config| config.text(flag)).filter(|path| !path.is_empty()).map(PathBuf::from);
    let data = options.data_dir.clone().or_else(|| in_file("data-dir"));
    let mut all: Vec<PathBuf> =
        data.into_iter().chain(options.wal_dir.clone().or_else(|| in_file("wal-dir"))).collect();
    all.dedup();
    all
}

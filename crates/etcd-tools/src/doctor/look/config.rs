//! What a member's settings file adds to the command line.

use std::path::PathBuf;

use kontiki_etcd_client::settings::Settings as ClientSettings;
use kontiki_etcd_member::flags::Settings;

use super::super::args::Options;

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

/// Takes the endpoints, the authority and a client certificate from the file, unless the command line has them.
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
    let asks = config.switch("client-cert-auth") || !authority.is_empty();
    if asks && client.tls.cert.is_none() && client.tls.key.is_none() && urls.iter().any(|url| url.starts_with("https:"))
    {
        // If this user cannot read them, the doctor says that the member requires a certificate.
        let pairs = [["client-cert-file", "client-key-file"], ["cert-file", "key-file"]];
        let mut pairs = pairs.into_iter().map(|flags| flags.map(|flag| config.text(flag)));
        if let Some([cert, key]) = pairs.find(|paths| paths.iter().all(|path| std::fs::File::open(path).is_ok())) {
            (client.tls.cert, client.tls.key) = (Some(cert.to_owned()), Some(key.to_owned()));
        }
    }
}

/// The data directory and the directory of the log, as far as they are known, and parts that are linked to other disks.
pub fn directories(options: &Options, config: Option<&Settings>) -> Vec<PathBuf> {
    let in_file = |flag| config.map(|config| config.text(flag)).filter(|path| !path.is_empty()).map(PathBuf::from);
    let data = options.data_dir.clone().or_else(|| in_file("data-dir"));
    let parts = data.iter().flat_map(|data| ["member", "member/wal", "member/state"].map(|part| data.join(part)));
    let linked = parts.filter(|part| part.is_symlink());
    let mut all: Vec<PathBuf> =
        data.iter().cloned().chain(linked).chain(options.wal_dir.clone().or_else(|| in_file("wal-dir"))).collect();
    all.dedup();
    all
}

//! What a member's settings file adds to the command line.

use std::path::PathBuf;

use kontiki_etcd_client::settings::Settings as ClientSettings;
use kontiki_etcd_member::flags::Settings;

use super::super::args::Options;
use crate::member_file;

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
    member_file::use_local_token(client, config);
    let urls = member_file::client_urls(config);
    if urls.iter().any(|url| url.starts_with("https:")) {
        let tls = &mut client.tls;
        tls.cacert = tls.cacert.take().or_else(|| member_file::authority(config));
        // If this user cannot read them, the doctor says that the member requires a certificate.
        let readable = member_file::certificate(config).filter(member_file::is_readable);
        if let Some([cert, key]) = readable.filter(|_| tls.cert.is_none() && tls.key.is_none()) {
            (tls.cert, tls.key) = (Some(cert), Some(key));
        }
    }
    if !urls.is_empty() {
        client.endpoints = urls;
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

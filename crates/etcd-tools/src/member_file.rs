//! How a command on a member's machine reaches that member, according to its configuration file.

use std::path::PathBuf;

use kontiki_cli::Failure;
use kontiki_etcd_client::settings::Settings as ClientSettings;
use kontiki_etcd_member::config::data_dir_of;
use kontiki_etcd_member::flags::Settings;
use kontiki_etcd_member::local_token;

/// The endpoints and the certificates in a member's file, by the names of the clients' flags.
pub fn connection(path: &str) -> Result<Vec<(&'static str, String)>, Failure> {
    let mut file = Settings::defaults();
    file.read_file(path).map_err(|error| Failure::arguments(error.to_string()))?;
    let urls = client_urls(&file);
    let endpoints = if urls.is_empty() { file.list("advertise-client-urls").join(",") } else { urls.join(",") };
    let mut flags = vec![("endpoints", endpoints)];
    if urls.iter().any(|url| url.starts_with("https:")) {
        flags.extend(authority(&file).map(|path| ("cacert", path)));
        if let Some([cert, key]) = certificate(&file) {
            flags.extend([("cert", cert), ("key", key)]);
        }
    }
    flags.push(("local-token-file", local_token_file(&file).display().to_string()));
    Ok(flags)
}

/// For a client that is about to connect to this member. The token would override a certificate that the user has chosen.
pub(crate) fn use_local_token(client: &mut ClientSettings, file: &Settings) {
    client.local_token_file = client.tls.cert.is_none().then(|| local_token_file(file));
}

fn local_token_file(file: &Settings) -> PathBuf {
    local_token::path(&data_dir_of(file))
}

/// Empty if the file names none.
pub(crate) fn client_urls(file: &Settings) -> Vec<String> {
    let named = ["advertise-client-urls", "listen-client-urls"].into_iter().find(|flag| file.is_set(flag));
    let urls = named.map(|flag| file.list(flag)).unwrap_or_default();
    urls.iter().map(|url| url.replace("//0.0.0.0:", "//127.0.0.1:")).collect()
}

pub(crate) fn authority(file: &Settings) -> Option<String> {
    Some(file.text("trusted-ca-file").to_owned()).filter(|path| !path.is_empty())
}

/// The certificate and the key to present, if the member asks its clients for one. They may be unreadable.
pub(crate) fn certificate(file: &Settings) -> Option<[String; 2]> {
    if !file.switch("client-cert-auth") && authority(file).is_none() {
        return None;
    }
    let pairs = [["client-cert-file", "client-key-file"], ["cert-file", "key-file"]];
    let pairs = pairs.map(|flags| flags.map(|flag| file.text(flag).to_owned()));
    let mut named = pairs.into_iter().filter(|paths| paths.iter().all(|path| !path.is_empty()));
    named.clone().find(is_readable).or_else(|| named.next())
}

pub(crate) fn is_readable(paths: &[String; 2]) -> bool {
    paths.iter().all(|path| std::fs::File::open(path).is_ok())
}

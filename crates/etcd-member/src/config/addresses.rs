//! Reads the addresses in the flags: where the member listens, and which URLs it advertises.

use std::net::IpAddr;

use kontiki_cli::url::{Url, joined};

use crate::flags::{ConfigError, Settings, value_error};

/// Reads the URLs of a flag and removes duplicates. There must be at least one, unless the flag is empty by default.
pub fn urls(settings: &Settings, flag: &'static str) -> Result<Vec<Url>, ConfigError> {
    read_urls(flag, settings.list(flag))
}

/// The same for texts that do not come from the settings.
pub fn read_urls(flag: &'static str, texts: &[String]) -> Result<Vec<Url>, ConfigError> {
    let mut urls: Vec<Url> = Vec::new();
    for text in texts.iter().map(|text| text.trim()).filter(|text| !text.is_empty()) {
        let url: Url = text.parse().map_err(|problem| ConfigError::Url { flag, text: text.to_owned(), problem })?;
        if !urls.contains(&url) {
            urls.push(url);
        }
    }
    if urls.is_empty() && !["listen-metrics-urls", "listen-client-http-urls"].contains(&flag) {
        return Err(value_error(flag, "requires at least one URL"));
    }
    Ok(urls)
}

/// The URLs to listen on. If one is for all addresses of the machine, others with the same port are left out, because
/// they could not be opened again.
pub fn listened(settings: &Settings, flag: &'static str, warnings: &mut Vec<String>) -> Result<Vec<Url>, ConfigError> {
    let mut urls = urls(settings, flag)?;
    let every: Vec<Url> = urls.iter().filter(|url| url.is_every_address()).cloned().collect();
    urls.retain(|url| {
        let is_among = |every: &&Url| {
            let same_port = every.scheme == url.scheme && every.port == url.port && url.port != 0;
            // Whether [::] includes IPv4 addresses depends on the configuration of the system.
            same_port && every.host != url.host && (every.host == "0.0.0.0") == url.is_ipv4()
        };
        let Some(wildcard) = every.iter().find(is_among) else { return true };
        warnings.push(format!("--{flag}: ignoring {url}, because the wildcard address {wildcard} already includes it"));
        false
    });
    Ok(urls)
}

/// The client URLs that the member advertises. On the command line, they are required together with
/// `--listen-client-urls`, as in etcd. In a settings file, they can be missing. etcd then advertises localhost; here it
/// is the address on which the member listens.
pub fn advertise_client(
    settings: &Settings,
    listen: &[Url],
    advertise_peer: &[Url],
    warnings: &mut Vec<String>,
) -> Result<Vec<Url>, ConfigError> {
    let flag = "advertise-client-urls";
    if settings.is_set(flag) || !settings.is_set("listen-client-urls") {
        let advertised = urls(settings, flag)?;
        if let Some(url) = advertised.iter().find(|url| url.is_every_address()) {
            warnings.push(format!(
                "--{flag}: clients on other hosts cannot connect to {url}: use this host's name or IP address instead"
            ));
        }
        return Ok(with_capitals(advertised, settings.list(flag)));
    }
    if !settings.is_in_file("listen-client-urls") {
        let problem = format!(
            "is required when --listen-client-urls is set: specify the URLs at which clients can reach this member, \
             for example {}",
            listen[0]
        );
        return Err(value_error(flag, problem));
    }
    // Other machines cannot connect to 0.0.0.0, but the peer URLs contain a name or address of this machine.
    let host = advertise_peer
        .iter()
        .find(|url| !url.is_path() && !url.is_every_address())
        .map_or("localhost", |url| &url.host);
    let mut advertised: Vec<Url> = Vec::new();
    for url in listen {
        let url = if url.is_every_address() { Url { host: host.to_owned(), ..url.clone() } } else { url.clone() };
        if !advertised.contains(&url) {
            advertised.push(url);
        }
    }
    let written = [settings.list("listen-client-urls"), settings.list("initial-advertise-peer-urls")].concat();
    let advertised = with_capitals(advertised, &written);
    warnings.push(format!("{flag} is not set; advertising {} to clients", joined(&advertised)));
    Ok(advertised)
}

/// Spells host names as these texts do. Programs look for their own spelling in the list of members.
fn with_capitals(mut urls: Vec<Url>, texts: &[String]) -> Vec<Url> {
    let written: Vec<Url> = texts.iter().filter_map(|text| Url::as_written(text.trim()).ok()).collect();
    for url in urls.iter_mut().filter(|url| !url.is_path()) {
        let same_host = written.iter().filter(|other| other.host.eq_ignore_ascii_case(&url.host));
        if let Some(other) = same_host.min_by_key(|other| other.port != url.port) {
            url.host = other.host.clone();
        }
    }
    urls
}

/// The local address for connections to other members, which etcd determines in the same way for the feature
/// `SetMemberLocalAddr`: the first advertised peer URL with an IP address that is not a loopback address.
pub fn local_address(advertise_peer: &[Url], warnings: &mut Vec<String>) -> Option<IpAddr> {
    let addresses =
        advertise_peer.iter().filter(|url| !url.is_path()).filter_map(|url| url.host.parse::<IpAddr>().ok());
    let found = addresses
        .map(|address| address.to_canonical())
        .find(|address| !address.is_loopback() && !address.is_unspecified());
    if found.is_none() {
        // It begins with etcd's text, because scripts look for it.
        warnings.push(format!(
            "unable to set a member local address due to lack of suitable local addresses: \
             --initial-advertise-peer-urls={} contains no IP address that other hosts can reach, so the operating \
             system chooses the source address",
            joined(advertise_peer)
        ));
    }
    found
}

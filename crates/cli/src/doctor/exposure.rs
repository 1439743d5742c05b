//! Finds ports that other machines can use without TLS.

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::finding::{Finding, Found};
use crate::url::Url;

/// Whether other machines can reach this URL. One that cannot be read counts as reachable.
pub fn is_remote(url: &str) -> bool {
    let Ok(url) = Url::as_written(url) else { return true };
    let address = url.host.trim_matches(['[', ']']).parse::<IpAddr>();
    !(url.is_path() || url.host == "localhost" || address.is_ok_and(|address| address.is_loopback()))
}

/// `urls` are those that the members advertise, to clients and to each other.
pub fn check<'a>(urls: impl Iterator<Item = &'a String>, found: &mut Found) {
    let plain: BTreeSet<&str> =
        urls.map(String::as_str).filter(|url| url.starts_with("http://") && is_remote(url)).collect();
    let Some(first) = plain.first() else { return };
    let others = if plain.len() > 1 { format!(" and {} more", plain.len() - 1) } else { String::new() };
    found.add(Finding::new(
        "no-tls",
        format!(
            "{first}{others} can be reached from other machines without TLS, so anyone on the network can read and \
             modify the traffic"
        ),
        "enable mutual TLS for clients and peers. If something else protects the traffic, add --ignore no-tls",
    ));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_plain_urls_beyond_this_machine_are_reported() {
        let count = |url: &str| {
            let mut found = Found::default();
            check([url.to_owned()].iter(), &mut found);
            found.findings.len()
        };
        assert_eq!(["http://10.0.0.1:2380", "http://db.example:2379"].map(count), [1; 2]);
        let safe =
            ["https://10.0.0.1:2380", "http://localhost:1", "http://127.0.0.1:1", "http://[::1]:1", "unix://a:1"];
        assert_eq!(safe.map(count), [0; 5]);
    }
}

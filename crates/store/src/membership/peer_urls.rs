//! Compares lists of peer URLs, of which one may contain names and the other addresses.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use kontiki_code_size::CollectTree;
use tokio::time::timeout;

use crate::data_dir::Identity;

/// The longest time for resolving one name.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(2);

/// The addresses of the hosts in peer URLs.
#[derive(Clone, Debug, Default)]
pub(crate) struct Resolved(BTreeMap<String, BTreeSet<SocketAddr>>);

impl Resolved {
    /// Resolves the hosts of these URLs, all at the same time. A Unix socket has no address, nor has a host that cannot
    /// be resolved.
    pub async fn of<'a>(urls: impl IntoIterator<Item = &'a String>) -> Resolved {
        let urls = urls.into_iter().map(|url| normal(url)).filter(|url| url.starts_with("http"));
        let distinct: BTreeSet<String> = urls.map(|url| authority(&url).to_owned()).collect_set();
        let lookups = distinct.into_iter().map(|authority| {
            tokio::spawn(async move {
                let found = timeout(RESOLVE_TIMEOUT, tokio::net::lookup_host(&authority)).await;
                let addresses = found.ok().and_then(Result::ok).map(Iterator::collect).unwrap_or_default();
                (authority, addresses)
            })
        });
        let mut resolved = Resolved::default();
        for lookup in lookups.collect::<Vec<_>>() {
            resolved.0.extend(lookup.await.ok());
        }
        resolved
    }

    /// True if each URL of one list matches one of the other: both are the same text, or they have the same scheme and
    /// a common address.
    pub fn same_places(&self, one: &[String], other: &[String]) -> bool {
        let counterpart = |url: &String, urls: &[String]| urls.iter().any(|other| self.same_place(url, other));
        one.iter().all(|url| counterpart(url, other)) && other.iter().all(|url| counterpart(url, one))
    }

    fn same_place(&self, one: &str, other: &str) -> bool {
        let (one, other) = (normal(one), normal(other));
        let scheme = |url: &str| url.split_once("://").map(|(scheme, _)| scheme.to_owned());
        let addresses = |url: &str| self.0.get(authority(url));
        let meet = || addresses(&one).zip(addresses(&other)).is_some_and(|(one, other)| !one.is_disjoint(other));
        one == other || scheme(&one) == scheme(&other) && meet()
    }
}

/// True if both URLs are the same text, without regard to differences that do not matter.
pub(crate) fn same_text(one: &str, other: &str) -> bool {
    normal(one) == normal(other)
}

/// A URL in the form in which it is compared: in lower case, without a slash at the end. The path of a Unix socket
/// stays as it is.
fn normal(url: &str) -> String {
    let url = url.trim();
    match url.split_once("://") {
        Some((scheme, path)) if scheme.to_ascii_lowercase().starts_with("unix") => {
            format!("{}://{path}", scheme.to_ascii_lowercase())
        }
        _ => url.trim_end_matches('/').to_ascii_lowercase(),
    }
}

/// `host:port` of a URL.
fn authority(url: &str) -> &str {
    url.split_once("://").map_or(url, |(_, authority)| authority)
}

/// A peer URL in the form that the transport expects. The parser of the flags has already checked it.
pub(crate) fn address(url: &str) -> String {
    url.trim_start_matches("http://").trim_end_matches('/').to_owned()
}

/// The addresses at which a member is dialed: first those in the state, then all others that are known. The state may
/// be older than the member's last move.
pub(crate) fn addresses(urls: &[String], identity: &Identity, id: u64) -> Vec<String> {
    let mut addresses: Vec<String> = Vec::new();
    for url in urls.iter().chain(&identity.urls_of(id)) {
        let address = address(url);
        if !addresses.contains(&address) {
            addresses.push(address);
        }
    }
    addresses
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn urls(texts: &[&str]) -> Vec<String> {
        texts.iter().map(|text| (*text).to_owned()).collect()
    }

    fn resolved(known: &[(&str, &str)]) -> Resolved {
        let entry = |(authority, address): &(&str, &str)| ((*authority).to_owned(), [address.parse().unwrap()].into());
        Resolved(known.iter().map(entry).collect())
    }

    #[test]
    fn case_order_and_a_last_slash_do_not_count() {
        let one = urls(&["http://N2.Example:2380/", "HTTP://b:1"]);
        assert!(same_text(&one[0], "http://n2.example:2380") && !same_text(&one[0], &one[1]));
        assert!(Resolved::default().same_places(&one, &urls(&["http://b:1", "http://n2.example:2380"])));
        assert!(!Resolved::default().same_places(&one, &urls(&["http://b:1"])));
        assert!(!same_text("unix://A", "unix://a"), "a path has its case");
    }

    #[test]
    fn a_name_and_its_address_are_the_same_place() {
        let known = resolved(&[("n2:2380", "10.0.0.5:2380"), ("10.0.0.5:2380", "10.0.0.5:2380")]);
        let same = |one: &[&str], other: &[&str]| known.same_places(&urls(one), &urls(other));
        assert!(same(&["http://n2:2380"], &["http://10.0.0.5:2380"]));
        assert!(same(&["http://10.0.0.5:2380"], &["http://N2:2380"]));
        assert!(!same(&["https://n2:2380"], &["http://10.0.0.5:2380"]), "another scheme");
        assert!(!same(&["http://n2:2380", "http://n3:2380"], &["http://10.0.0.5:2380"]), "one URL more");
        assert!(!same(&["http://n3:2380"], &["http://n4:2380"]), "names without an address");
    }

    #[tokio::test]
    async fn names_are_looked_up() {
        let both = urls(&["http://LOCALHOST:2380", "http://127.0.0.1:2380", "http://127.0.0.1:2381"]);
        let resolved = Resolved::of(&both).await;
        assert!(resolved.same_places(&both[..1], &both[1..2]));
        assert!(!resolved.same_places(&both[..1], &both[2..]));
    }

    #[test]
    fn sockets_and_spaces_are_normalized_and_addresses_come_once() {
        assert!(same_text(" UNIX://A ", "unix://A") && same_text("http://a:1//", "http://a:1"));
        assert!(!same_text("unix://a/", "unix://a"), "a path is taken as it is");
        assert_eq!(address("http://a:1/"), "a:1");
        assert_eq!(address("https://a:1"), "https://a:1");
        let list = [crate::options::InitialMember { name: "m".into(), peer_urls: urls(&["http://a:1", "http://b:1"]) }];
        let identity = Identity::founded("m", &list, "t", kontiki_raft::Incarnation(1)).unwrap();
        let found = addresses(&urls(&["http://c:1", "http://b:1/", "http://c:1"]), &identity, identity.member_id);
        assert_eq!(found, ["c:1", "b:1", "a:1"]);
    }

    #[tokio::test]
    async fn only_hosts_are_looked_up() {
        let resolved = Resolved::of(&urls(&["unix://127.0.0.1:1", "http://127.0.0.1:1", "http://127.0.0.1:1/"])).await;
        assert!(resolved.0.len() == 1 && resolved.0["127.0.0.1:1"].len() == 1);
    }
}

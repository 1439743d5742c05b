//! The names and addresses of a certificate, and the comparison with a host, with the rules of Go.

use std::net::IpAddr;

use super::der::{Der, Tag, plain_field};

const EMAIL: Tag = plain_field(1);
const DNS_NAME: Tag = plain_field(2);
const URI: Tag = plain_field(6);
const ADDRESS: Tag = plain_field(7);

/// The subject's alternative names.
#[derive(Clone, Debug, Default)]
pub(crate) struct Names<'a> {
    pub(crate) hosts: Vec<&'a str>,
    pub(crate) addresses: Vec<IpAddr>,
    pub(super) emails: Vec<&'a str>,
    pub(super) uris: Vec<&'a str>,
}

impl<'a> Names<'a> {
    pub(super) fn read(mut value: Der<'a>) -> Option<Names<'a>> {
        let text = |bytes| std::str::from_utf8(bytes).ok().filter(|text| text.is_ascii());
        let mut names = Names::default();
        let mut list = value.enter(Tag::Sequence)?;
        while !list.is_empty() {
            let name = list.next()?;
            match name.tag {
                EMAIL => names.emails.push(text(name.content)?),
                DNS_NAME => names.hosts.push(text(name.content)?),
                URI => names.uris.push(text(name.content)?),
                ADDRESS => names.addresses.push(address(name.content)?),
                _ => {}
            }
        }
        Some(names)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.hosts.is_empty() && self.addresses.is_empty() && self.emails.is_empty() && self.uris.is_empty()
    }

    /// The hosts and addresses, for messages.
    pub(super) fn list(&self) -> String {
        let hosts = self.hosts.iter().map(|host| (*host).to_owned());
        hosts.chain(self.addresses.iter().map(IpAddr::to_string)).collect::<Vec<_>>().join(", ")
    }

    /// True if the names include a host, as it was dialed. An address must be present as an address, not as a host
    /// name.
    pub(crate) fn include(&self, host: &str) -> bool {
        let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
        if let Ok(address) = bare.parse::<IpAddr>() {
            return self.addresses.iter().any(|known| known.to_canonical() == address.to_canonical());
        }
        self.hosts.iter().any(|pattern| fits(pattern, host))
    }
}

pub(super) fn address(octets: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(octets).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(octets).map(IpAddr::from)).ok()
}

/// A `*` matches exactly one label, the first. Names that are not valid host names must be equal.
fn fits(pattern: &str, host: &str) -> bool {
    let bare = host.strip_suffix('.').unwrap_or(host);
    if !is_host_name(bare) || !(is_host_name(pattern) || pattern.strip_prefix("*.").is_some_and(is_host_name)) {
        return !host.is_empty() && host != "." && pattern.eq_ignore_ascii_case(host);
    }
    match pattern.strip_prefix("*.") {
        Some(suffix) => bare.split_once('.').is_some_and(|(_, rest)| rest.eq_ignore_ascii_case(suffix)),
        None => pattern.eq_ignore_ascii_case(bare),
    }
}

/// Underscores are not allowed in host names, but are common.
fn is_host_name(name: &str) -> bool {
    let fine = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_';
    name.split('.').all(|label| !label.is_empty() && !label.starts_with('-') && label.bytes().all(fine))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn hosts_fit_as_in_go() {
        let fitting = [
            ("a.example", "a.example"),
            ("A.example", "a.EXAMPLE"),
            ("a.example", "a.example."),
            ("*.example", "a.example"),
            ("*.example", "a_b.example"),
            ("cp_1", "cp_1"),
            ("localhost", "localhost"),
            ("not a host", "not a host"),
        ];
        for (pattern, host) in fitting {
            assert!(fits(pattern, host), "{pattern} {host}");
        }
        let others = [
            ("*.example", "example"),
            ("*.example", "a.b.example"),
            ("*.example", ".example"),
            ("*", "localhost"),
            ("a*.example", "ab.example"),
            ("*.*.example", "a.b.example"),
            ("a.example.", "a.example"),
            ("", ""),
            (".", "."),
        ];
        for (pattern, host) in others {
            assert!(!fits(pattern, host), "{pattern} {host}");
        }
    }

    #[test]
    fn an_address_is_never_a_host_name() {
        let names = Names { hosts: vec!["10.0.0.1"], addresses: vec!["::1".parse().unwrap()], ..Names::default() };
        assert!(!names.include("10.0.0.1"));
        assert!(names.include("::1") && names.include("[::1]") && names.include("0:0:0:0:0:0:0:1"));
        let mapped = Names { addresses: vec!["::ffff:10.0.0.1".parse().unwrap()], ..Names::default() };
        assert!(mapped.include("10.0.0.1"));
    }
}

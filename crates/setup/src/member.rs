//! The name and the address of a member, as given on the command line.

use std::net::{IpAddr, Ipv6Addr};

use serde::{Deserialize, Serialize};

const DEFAULT_PORT: u16 = 2379;
/// A member uses its client port and the next two.
const PORTS: u16 = 3;
/// X.509 allows no longer common name.
pub const NAME_BYTES_MAX: usize = 64;

/// A member of the etcd store, or a store of the sharded store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Empty until a default has been chosen.
    pub name: String,
    /// A host name, or an IP address without brackets.
    pub host: String,
    /// The client port.
    pub port: u16,
}

impl Member {
    /// Reads `[NAME=]HOST[:PORT]`.
    pub fn parse(text: &str) -> Result<Member, String> {
        let (name, address) = match text.split_once('=') {
            Some((name, address)) => (parse_name(name)?, address.trim()),
            None => (String::new(), text.trim()),
        };
        let address = address.strip_prefix("https://").map_or(address, |rest| rest.trim_end_matches('/'));
        if address.contains("://") {
            return Err("expected HOST or HOST:PORT. The cluster always uses https".to_owned());
        }
        let is_bare_ipv6 = address.parse::<Ipv6Addr>().is_ok() || address.ends_with(']');
        let (host, port) = match address.rsplit_once(':').filter(|_| !is_bare_ipv6) {
            Some((host, port)) => (host, parse_port(port)?),
            None => (address, DEFAULT_PORT),
        };
        Ok(Member { name, host: parse_host(host)?, port })
    }

    pub fn peer_port(&self) -> u16 {
        self.port.saturating_add(1)
    }

    pub fn metrics_port(&self) -> u16 {
        self.port.saturating_add(2)
    }

    /// The `host:port` at which others reach one of its ports.
    pub fn advertised(&self, port: u16) -> String {
        if self.host.contains(':') { format!("[{}]:{port}", self.host) } else { format!("{}:{port}", self.host) }
    }

    /// The `host:port` to listen on. A name's address is known only on the member's machine, and may change.
    pub fn listening(&self, port: u16) -> String {
        match self.host.as_str() {
            "localhost" => format!("127.0.0.1:{port}"),
            host if host.parse::<IpAddr>().is_ok() => self.advertised(port),
            _ => format!("0.0.0.0:{port}"),
        }
    }

    /// Why the two cannot be members of one cluster.
    pub fn conflict_with(&self, other: &Member) -> Option<String> {
        // Some file systems ignore case, and each member has a directory.
        if self.name.eq_ignore_ascii_case(&other.name) {
            return Some(format!("two members are named {}", self.name));
        }
        (self.host == other.host && self.port.abs_diff(other.port) < PORTS).then(|| {
            format!(
                "{} and {} are both on {}, so their ports must differ by at least {PORTS}: each member also uses the two \
                 ports after its client port",
                other.name, self.name, self.host
            )
        })
    }
}

/// Reads the name of a member or a client, which also names its directory.
pub fn parse_name(text: &str) -> Result<String, String> {
    let name = text.trim();
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter);
    if !name.starts_with(|first: char| first.is_ascii_alphanumeric()) || !name.chars().all(is_allowed) {
        return Err("a name must start with a letter or a digit, and may also contain '.', '_' and '-'".to_owned());
    }
    if name.len() > NAME_BYTES_MAX {
        return Err(format!("a name must have at most {NAME_BYTES_MAX} characters"));
    }
    Ok(name.to_owned())
}

fn parse_port(text: &str) -> Result<u16, String> {
    let highest = u16::MAX - (PORTS - 1);
    let port = text.parse().ok().filter(|port| (1..=highest).contains(port));
    port.ok_or_else(|| format!("the port must be a number from 1 to {highest}"))
}

fn parse_host(text: &str) -> Result<String, String> {
    let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
    if let Ok(address) = bare.parse::<IpAddr>() {
        if address.is_unspecified() {
            return Err(format!("{address} is a wildcard address: specify an address that other machines can reach"));
        }
        return Ok(address.to_string());
    }
    let host = text.trim_end_matches('.').to_ascii_lowercase();
    let is_label = |label: &str| {
        (1..=63).contains(&label.len()) && label.chars().all(|it| it.is_ascii_alphanumeric() || "-_".contains(it))
    };
    // This would be a mistyped IP address.
    let ends_with_number = host.rsplit('.').next().is_some_and(|last| last.chars().all(|it| it.is_ascii_digit()));
    if host.len() > 253 || ends_with_number || !host.split('.').all(is_label) {
        return Err(format!("{text:?} is neither a host name nor an IP address"));
    }
    Ok(host)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn addresses_are_read_as_people_write_them() {
        for (text, name, advertised, listening) in [
            ("10.0.0.1", "", "10.0.0.1:2379", "10.0.0.1:2379"),
            (" a = 10.0.0.1:3000 ", "a", "10.0.0.1:3000", "10.0.0.1:3000"),
            ("https://Db1.Example.org.:2379/", "", "db1.example.org:2379", "0.0.0.0:2379"),
            ("localhost", "", "localhost:2379", "127.0.0.1:2379"),
            ("fd00::1", "", "[fd00::1]:2379", "[fd00::1]:2379"),
            ("[fd00:0::1]", "", "[fd00::1]:2379", "[fd00::1]:2379"),
            ("b=[::1]:4000", "b", "[::1]:4000", "[::1]:4000"),
        ] {
            let member = Member::parse(text).unwrap();
            assert_eq!(member.name, name, "{text}");
            assert_eq!(member.advertised(member.port), advertised, "{text}");
            assert_eq!(member.listening(member.port), listening, "{text}");
        }
    }

    #[test]
    fn bad_addresses_and_names_are_refused() {
        let texts = ["", "0.0.0.0", "::", "10.0.0.256", "10.0.1", "a:0", "a:65534", "a:b", "http://a", "a b", "*.a"];
        for text in texts.into_iter().chain(["=a", "../x=a", "-x=a", "x\ny=a", "a\nb: c", "ü"]) {
            assert!(Member::parse(text).is_err(), "{text:?}");
        }
    }

    #[test]
    fn members_on_one_host_need_separate_ports() {
        let conflict = |a, b| Member::parse(a).unwrap().conflict_with(&Member::parse(b).unwrap());
        assert!(conflict("a=h:10", "b=h:12").is_some());
        assert!(conflict("a=h", "A=i").is_some());
        assert_eq!(conflict("a=h:10", "b=h:13"), None);
        assert_eq!(conflict("a=h", "b=i"), None);
    }
}

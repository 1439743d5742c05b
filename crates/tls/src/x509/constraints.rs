//! Name constraints: the names that an authority may issue certificates for.

use super::der::{Der, Tag, field, plain_field};
use super::names::Names;

const EMAIL: Tag = plain_field(1);
const DNS_NAME: Tag = plain_field(2);
const URI: Tag = plain_field(6);
const ADDRESS: Tag = plain_field(7);

/// The permitted and the excluded names.
#[derive(Clone, Debug)]
pub(crate) struct Constraints<'a> {
    permitted: Vec<Subtree<'a>>,
    excluded: Vec<Subtree<'a>>,
    /// False if there are constraints of kinds that this module does not check.
    pub(super) understood: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Subtree<'a> {
    Host(&'a str),
    Email(&'a str),
    Uri(&'a str),
    /// An address and its mask.
    Address(&'a [u8], &'a [u8]),
}

/// One name of a certificate.
#[derive(Clone, Copy, Debug)]
enum Name<'a> {
    Host(&'a str),
    /// The part before the `@`, and the host.
    Email(&'a str, &'a str),
    /// The host of the URI.
    Uri(&'a str),
    Address(&'a [u8]),
}

impl<'a> Constraints<'a> {
    pub(super) fn read(mut value: Der<'a>) -> Option<Constraints<'a>> {
        let mut parts = value.enter(Tag::Sequence)?;
        let (permitted, excluded) = (parts.optional(field(0)), parts.optional(field(1)));
        if !parts.is_empty() || permitted.unwrap_or_default().len() + excluded.unwrap_or_default().len() == 0 {
            return None;
        }
        let mut understood = true;
        let permitted = subtrees(permitted.unwrap_or_default(), &mut understood)?;
        let excluded = subtrees(excluded.unwrap_or_default(), &mut understood)?;
        Some(Constraints { permitted, excluded, understood })
    }

    /// Checks that all names of a certificate are allowed.
    ///
    /// # Errors
    /// The first name that is not allowed.
    pub(super) fn allow(&self, names: &Names<'_>) -> Result<(), String> {
        let octets: Vec<Vec<u8>> = names.addresses.iter().map(|address| octets(*address)).collect();
        for (address, octets) in names.addresses.iter().zip(&octets) {
            self.allow_one(Name::Address(octets)).ok_or_else(|| address.to_string())?;
        }
        for host in &names.hosts {
            Some(()).filter(|()| is_domain(host)).and_then(|()| self.allow_one(Name::Host(host))).ok_or(*host)?;
        }
        for email in &names.emails {
            let parts = email.rsplit_once('@').filter(|(local, host)| !local.is_empty() && is_domain(host));
            parts.and_then(|(local, host)| self.allow_one(Name::Email(local, host))).ok_or(*email)?;
        }
        for uri in &names.uris {
            host_of(uri).and_then(|host| self.allow_one(Name::Uri(host))).ok_or(*uri)?;
        }
        Ok(())
    }

    fn allow_one(&self, name: Name<'_>) -> Option<()> {
        let mut of_its_kind = self.permitted.iter().filter(|subtree| subtree.is_kind_of(name)).peekable();
        let permitted = of_its_kind.peek().is_none() || of_its_kind.any(|subtree| subtree.holds(name));
        let excluded = self.excluded.iter().any(|subtree| subtree.holds(name) || subtree.may_hold_part_of(name));
        (permitted && !excluded).then_some(())
    }
}

fn subtrees<'a>(bytes: &'a [u8], understood: &mut bool) -> Option<Vec<Subtree<'a>>> {
    let text = |bytes| std::str::from_utf8(bytes).ok().filter(|text: &&str| text.is_ascii());
    let domain = |bytes| text(bytes).filter(|name| name.is_empty() || is_domain(name.trim_start_matches('.')));
    let mut list = Der::new(bytes);
    let mut found = Vec::new();
    while !list.is_empty() {
        let base = list.enter(Tag::Sequence)?.next()?;
        found.push(match base.tag {
            DNS_NAME => Subtree::Host(domain(base.content)?),
            URI => Subtree::Uri(domain(base.content)?),
            EMAIL if base.content.contains(&b'@') => Subtree::Email(text(base.content)?),
            EMAIL => Subtree::Email(domain(base.content)?),
            ADDRESS if matches!(base.content.len(), 8 | 32) => {
                let (address, mask) = base.content.split_at(base.content.len() / 2);
                Subtree::Address(address, mask)
            }
            ADDRESS => return None,
            _ => {
                *understood = false;
                continue;
            }
        });
    }
    Some(found)
}

impl Subtree<'_> {
    fn is_kind_of(self, name: Name<'_>) -> bool {
        match name {
            Name::Host(_) => matches!(self, Subtree::Host(_)),
            Name::Email(..) => matches!(self, Subtree::Email(_)),
            Name::Uri(_) => matches!(self, Subtree::Uri(_)),
            Name::Address(_) => matches!(self, Subtree::Address(..)),
        }
    }

    fn holds(self, name: Name<'_>) -> bool {
        match (self, name) {
            (Subtree::Host(suffix), Name::Host(host)) | (Subtree::Uri(suffix), Name::Uri(host)) => {
                is_below(host, suffix)
            }
            (Subtree::Email(limit), Name::Email(local, host)) => match limit.rsplit_once('@') {
                Some((whose, at)) => whose == local && at.eq_ignore_ascii_case(host),
                None => is_below(host, limit),
            },
            (Subtree::Address(network, mask), Name::Address(octets)) => {
                let pairs = octets.iter().zip(network).zip(mask);
                octets.len() == network.len() && { pairs }.all(|((octet, net), mask)| octet & mask == net & mask)
            }
            _ => false,
        }
    }

    /// `*.example` includes `a.example`, which may be excluded.
    fn may_hold_part_of(self, name: Name<'_>) -> bool {
        match (self, name) {
            (Subtree::Host(excluded), Name::Host(host)) => {
                let parents = (host.strip_prefix("*."), excluded.split_once('.').map(|(_, parent)| parent));
                matches!(parents, (Some(wide), Some(parent)) if wide.eq_ignore_ascii_case(parent))
            }
            _ => false,
        }
    }
}

/// True if a host is in a domain. A domain that begins with a dot includes only subdomains, and an empty one includes
/// everything.
fn is_below(host: &str, domain: &str) -> bool {
    let Some(rest) = host.len().checked_sub(domain.len()) else { return false };
    let same_end = host.as_bytes()[rest..].eq_ignore_ascii_case(domain.as_bytes());
    same_end && (rest == 0 || domain.is_empty() || domain.starts_with('.') || host.as_bytes()[rest - 1] == b'.')
}

fn is_domain(name: &str) -> bool {
    name.split('.').all(|label| !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_graphic()))
}

/// The host of a URI. A URI without a host name cannot be compared with the constraints, so it is not allowed.
fn host_of(uri: &str) -> Option<&str> {
    let rest = uri.split_once("://")?.1;
    let authority = &rest[..rest.find(['/', '?', '#']).unwrap_or(rest.len())];
    let host = authority.rsplit_once('@').map_or(authority, |(_, host)| host);
    let host = host.split_once(':').map_or(host, |(host, _)| host);
    (is_domain(host) && !host.starts_with('[') && host.parse::<std::net::IpAddr>().is_err()).then_some(host)
}

fn octets(address: std::net::IpAddr) -> Vec<u8> {
    match address {
        std::net::IpAddr::V4(address) => address.octets().to_vec(),
        std::net::IpAddr::V6(address) => address.octets().to_vec(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn constraints<'a>(permitted: &[Subtree<'a>], excluded: &[Subtree<'a>]) -> Constraints<'a> {
        Constraints { permitted: permitted.to_vec(), excluded: excluded.to_vec(), understood: true }
    }

    fn hosts<'a>(hosts: &[&'a str]) -> Names<'a> {
        Names { hosts: hosts.to_vec(), ..Names::default() }
    }

    #[test]
    fn hosts_are_permitted_and_excluded() {
        let within = constraints(&[Subtree::Host("etcd.svc")], &[]);
        for fine in ["etcd.svc", "a.etcd.SVC", "*.etcd.svc"] {
            assert_eq!(within.allow(&hosts(&[fine])), Ok(()), "{fine}");
        }
        for bad in ["petcd.svc", "svc", "*.svc", "a.etcd.svc."] {
            assert_eq!(within.allow(&hosts(&["etcd.svc", bad])), Err(bad.to_owned()));
        }
        let without = constraints(&[], &[Subtree::Host("secret.example")]);
        assert_eq!(without.allow(&hosts(&["example", "a.example"])), Ok(()));
        for bad in ["secret.example", "a.secret.example", "*.example"] {
            assert_eq!(without.allow(&hosts(&[bad])), Err(bad.to_owned()));
        }
        let below = constraints(&[Subtree::Host(".example")], &[]);
        assert!(below.allow(&hosts(&["a.example"])).is_ok() && below.allow(&hosts(&["example"])).is_err());
    }

    #[test]
    fn addresses_emails_and_uris_have_limits_of_their_own() {
        let all = [
            Subtree::Address(&[10, 0, 0, 0], &[255, 0, 0, 0]),
            Subtree::Email("example"),
            Subtree::Email("root@other"),
            Subtree::Uri("cluster.local"),
        ];
        let within = constraints(&all, &[]);
        assert!(within.allow(&hosts(&["any.host"])).is_ok(), "there is no limit for hosts");
        let address = |text: &str| Names { addresses: text.parse().into_iter().collect(), ..Names::default() };
        assert!(within.allow(&address("10.1.2.3")).is_ok());
        assert!(within.allow(&address("11.1.2.3")).is_err() && within.allow(&address("::1")).is_err());
        let email = |text| within.allow(&Names { emails: vec![text], ..Names::default() }).is_ok();
        assert!(email("a@example") && email("a@b.example") && email("root@other"));
        assert!(!email("a@other") && !email("example") && !email("@example"));
        let uri = |text| within.allow(&Names { uris: vec![text], ..Names::default() }).is_ok();
        assert!(uri("spiffe://cluster.local/ns/etcd") && uri("https://a@x.cluster.local:1/?q"));
        assert!(!uri("spiffe://elsewhere/ns") && !uri("urn:a") && !uri("https://10.0.0.1/") && !uri("https://[::1]/"));
    }
}

//! Finds the members of a new cluster if `--initial-cluster` does not list them: by DNS, or in a registry in another
//! cluster. The result has the form of `--initial-cluster`.

mod registry;

use crate::flags::{ConfigError, Settings, value_error};
use kontiki_cli::url::{Url, joined};
use kontiki_etcd_client::endpoints::by_scheme;
use registry::Registry;

/// How the first members are found.
#[derive(Clone, Debug)]
pub enum Discovery {
    /// Service records of a domain.
    Dns {
        /// `--discovery-srv`.
        domain: String,
        /// `--discovery-srv-name`: distinguishes several clusters in one domain.
        service_name: String,
    },
    /// Keys in another cluster.
    Registry(Box<Registry>),
}

/// Why the members were not found.
#[derive(Debug, thiserror::Error)]
pub enum DiscoveryError {
    /// There are no records.
    #[error(
        "--discovery-srv={domain}: {problem}; publish an SRV record for each member's peer URL, or use \
         --initial-cluster"
    )]
    Dns {
        /// The domain.
        domain: String,
        /// What is wrong with which record.
        problem: String,
    },
    /// The registry does not take this member.
    #[error("--discovery-token={token}: {problem}")]
    Registry {
        /// The cluster's name there.
        token: String,
        /// What is wrong and what would be right.
        problem: String,
    },
}

impl Discovery {
    /// Reads the flags. Returns none if they ask for no discovery.
    pub fn settle(settings: &Settings) -> Result<Option<Discovery>, ConfigError> {
        let registry = Registry::settle(settings)?;
        let domain = settings.text("discovery-srv");
        let ways = [settings.is_set("initial-cluster"), !domain.is_empty(), registry.is_some()];
        if ways.iter().filter(|given| **given).count() > 1 {
            let problem = "only one of --initial-cluster, --discovery-srv and --discovery-endpoints can be set, \
                           because each of them defines the initial members";
            return Err(value_error("initial-cluster", problem));
        }
        let dns = || Discovery::Dns {
            domain: domain.to_owned(),
            service_name: settings.text("discovery-srv-name").to_owned(),
        };
        Ok(registry.map(|registry| Discovery::Registry(Box::new(registry))).or_else(|| (!domain.is_empty()).then(dns)))
    }

    /// The token that distinguishes the cluster from others at the same addresses, if this kind of discovery has one.
    pub fn token(&self) -> Option<&str> {
        match self {
            Discovery::Dns { .. } => None,
            Discovery::Registry(registry) => Some(registry.token()),
        }
    }

    /// Returns the first members, as `--initial-cluster` lists them. With a registry, this waits until all of them are
    /// known.
    pub async fn find(&self, name: &str, advertise_peer: &[Url]) -> Result<String, DiscoveryError> {
        match self {
            Discovery::Dns { domain, service_name } => by_dns(name, advertise_peer, domain, service_name).await,
            Discovery::Registry(registry) => registry.join(name, advertise_peer).await,
        }
    }
}

async fn by_dns(
    name: &str,
    advertise_peer: &[Url],
    domain: &str,
    service_name: &str,
) -> Result<String, DiscoveryError> {
    let failed = |problem| DiscoveryError::Dns { domain: domain.to_owned(), problem };
    let found = by_scheme(["etcd-server-ssl", "etcd-server"], domain, service_name).await.map_err(failed)?;
    name_members(found, name, advertise_peer).map_err(failed)
}

/// Lists the members as `--initial-cluster` does. Service records do not contain names, so this member is recognised by
/// its peer URLs, and the others get numbers.
fn name_members(found: Vec<Url>, own_name: &str, own_urls: &[Url]) -> Result<String, String> {
    let mut numbers = (0..).map(|number: u32| number.to_string()).filter(|number| number != own_name);
    let (mut members, mut found_itself) = (Vec::new(), false);
    let own_scheme = own_urls.first().map(|url| url.scheme);
    for url in &found {
        // During a change to TLS, a domain can have two records for a member. Only one of them is right.
        let twin = |other: &Url| (&other.host, other.port) == (&url.host, url.port) && other.scheme != url.scheme;
        if own_scheme != Some(url.scheme) && found.iter().any(twin) {
            tracing::warn!(%url, "ignoring an SRV record: its address is published for both http and https, and this \
                                  member uses the other scheme");
            continue;
        }
        let is_own = own_urls.iter().any(|own| own.is_same_place(url));
        found_itself |= is_own;
        let name = if is_own { Some(own_name.to_owned()) } else { numbers.next() };
        let name = name.unwrap_or_default();
        tracing::info!(name, %url, "discovered a member from its SRV record");
        members.push(format!("{name}={url}"));
    }
    if !found_itself {
        return Err(format!(
            "the SRV records list {}, but none of them matches this member's --initial-advertise-peer-urls={}",
            joined(&found),
            joined(own_urls)
        ));
    }
    Ok(members.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn urls(texts: &[&str]) -> Vec<Url> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    #[test]
    fn a_member_finds_itself_among_the_records_and_numbers_the_others() {
        let found = urls(&["http://127.0.0.1:1", "http://127.0.0.1:2", "http://127.0.0.1:3"]);
        let members = |name| name_members(found.clone(), name, &urls(&["http://127.0.0.1:2"])).unwrap();
        assert_eq!(members("blue"), "0=http://127.0.0.1:1,blue=http://127.0.0.1:2,1=http://127.0.0.1:3");
        assert_eq!(members("0"), "1=http://127.0.0.1:1,0=http://127.0.0.1:2,2=http://127.0.0.1:3");
    }

    #[test]
    fn an_address_with_a_record_for_each_scheme_is_one_member() {
        let found = urls(&["https://127.0.0.1:1", "https://127.0.0.1:2", "http://127.0.0.1:1", "http://127.0.0.1:2"]);
        let members = |own: &str| name_members(found.clone(), "m", &urls(&[own])).unwrap();
        assert_eq!(members("https://127.0.0.1:1"), "m=https://127.0.0.1:1,0=https://127.0.0.1:2");
        assert_eq!(members("http://127.0.0.1:2"), "0=http://127.0.0.1:1,m=http://127.0.0.1:2");
    }

    #[test]
    fn a_member_without_a_record_learns_where_the_records_lead() {
        let found = urls(&["http://127.0.0.1:1"]);
        let problem = name_members(found, "m", &urls(&["http://127.0.0.1:7"])).unwrap_err();
        assert!(problem.contains("http://127.0.0.1:1,") && problem.contains("http://127.0.0.1:7"), "{problem}");
    }
}

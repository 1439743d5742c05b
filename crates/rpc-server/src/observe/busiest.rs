//! Ranks clients and key prefixes by their requests and by their bytes, while somebody asks for `/debug/top`.

use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Serialize;
use serde_json::{Value, json};

use super::Origin;
use super::ranking::{Ranking, Sampler};

/// The length of each ranking. It is longer than a screen, because the command adds up the rankings of all members.
const LISTED: usize = 100;
/// Longer prefixes are cut.
const PREFIX_BYTES_MAX: usize = 128;

/// All connections with one identity from one machine.
#[derive(Clone, Debug, Hash, PartialEq, Eq, PartialOrd, Ord)]
struct Identity {
    tenant: Option<String>,
    user: Option<Arc<str>>,
    certificate: Option<Arc<str>>,
    address: Option<IpAddr>,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, PartialOrd, Ord)]
struct Prefix {
    tenant: Option<String>,
    bytes: Vec<u8>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
struct Load {
    requests: u64,
    bytes: u64,
}

/// A client with a few huge lists weighs as much as one with many small requests, so there are two rankings.
#[derive(Debug)]
struct Loads<K> {
    requests: Ranking<K>,
    bytes: Ranking<K>,
}

impl<K: Clone + Ord + std::hash::Hash> Loads<K> {
    fn new() -> Loads<K> {
        Loads { requests: Ranking::default(), bytes: Ranking::default() }
    }

    fn count(&mut self, key: &K, bytes: usize) {
        self.requests.add(key, 1);
        self.bytes.add(key, bytes as u64);
    }

    fn total(&self) -> Load {
        Load { requests: self.requests.total, bytes: self.bytes.total }
    }

    /// The first `most` of each ranking.
    fn top(&self, most: usize) -> Vec<(K, Load)> {
        let mut top: Vec<(K, Load)> = Vec::new();
        for (key, _) in self.requests.top(most).into_iter().chain(self.bytes.top(most)) {
            if top.iter().all(|(listed, _)| *listed != key) {
                let load = Load { requests: self.requests.get(&key), bytes: self.bytes.get(&key) };
                top.push((key, load));
            }
        }
        top
    }
}

/// One sample.
#[derive(Debug)]
pub struct Busiest {
    /// The number of path segments in a prefix.
    depth: usize,
    clients: Loads<Identity>,
    prefixes: Loads<Prefix>,
}

impl Busiest {
    /// Counts a call under its client, and under its first key. `bytes` are those of the request and the response.
    pub fn count(&mut self, origin: Origin<'_>, key: Option<&[u8]>, bytes: usize) {
        let mut tenant = origin.tenant.map(str::to_owned);
        if let Some(key) = key {
            let prefix = Prefix { tenant, bytes: prefix_of(key, self.depth).to_vec() };
            self.prefixes.count(&prefix, bytes);
            tenant = prefix.tenant;
        }
        let identity = Identity {
            tenant,
            user: origin.user.cloned(),
            certificate: origin.certificate.cloned(),
            address: origin.address.map(|address| address.ip().to_canonical()),
        };
        self.clients.count(&identity, bytes);
    }

    fn report(self, duration: Duration) -> Value {
        let client = |(identity, load): (Identity, Load)| {
            json!({
                "tenant": identity.tenant,
                "user": identity.user.as_deref(),
                "certificate": identity.certificate.as_deref(),
                "address": identity.address,
                "requests": load.requests,
                "bytes": load.bytes,
            })
        };
        let prefix = |(prefix, load): (Prefix, Load)| {
            let bytes = STANDARD.encode(prefix.bytes);
            json!({ "tenant": prefix.tenant, "prefix": bytes, "requests": load.requests, "bytes": load.bytes })
        };
        json!({
            "seconds": duration.as_secs_f64(),
            "total": self.clients.total(),
            "clients": self.clients.top(LISTED).into_iter().map(client).collect::<Vec<_>>(),
            "prefixes": self.prefixes.top(LISTED).into_iter().map(prefix).collect::<Vec<_>>(),
        })
    }
}

/// Why `/debug/top` has no result.
#[derive(Debug, thiserror::Error)]
pub enum TopError {
    /// A parameter of the query is invalid.
    #[error("{name} must be a number from {} to {}", allowed.start(), allowed.end())]
    Parameter {
        /// Its name.
        name: &'static str,
        /// Its valid values.
        allowed: RangeInclusive<u16>,
    },
    /// The limit for concurrent samples is reached.
    #[error("too many traffic samples are in progress; try again later")]
    Busy,
}

/// What a request for `/debug/top` asks for.
#[derive(Clone, Copy, Debug)]
pub struct TopQuery {
    duration: Duration,
    depth: usize,
}

impl TopQuery {
    /// Reads the query of the URL.
    ///
    /// # Errors
    /// If a parameter is out of range.
    pub fn parse(query: &str) -> Result<TopQuery, TopError> {
        let parameter = |name: &'static str, allowed: RangeInclusive<u16>| {
            let given = query.rsplit('&').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='));
            let number = given.map_or(Some(2), |text| text.parse().ok()).filter(|number| allowed.contains(number));
            number.ok_or(TopError::Parameter { name, allowed })
        };
        let duration = Duration::from_secs(parameter("seconds", 1..=60)?.into());
        Ok(TopQuery { duration, depth: parameter("depth", 1..=16)?.into() })
    }

    /// Counts the calls for the query's duration, and returns the body of the response.
    ///
    /// # Errors
    /// If too many samples are being taken.
    pub async fn sample(self, sampler: &Sampler<Busiest>) -> Result<Value, TopError> {
        let empty = Busiest { depth: self.depth, clients: Loads::new(), prefixes: Loads::new() };
        let sample = sampler.begin(empty).ok_or(TopError::Busy)?;
        let began = Instant::now();
        tokio::time::sleep(self.duration).await;
        Ok(sample.finish().report(began.elapsed()))
    }
}

/// The key up to its last `/` or `:` among the first `depth`. A key without either is its own prefix.
fn prefix_of(key: &[u8], depth: usize) -> &[u8] {
    let key = &key[..key.len().min(PREFIX_BYTES_MAX)];
    let separators = (1..key.len()).filter(|position| b"/:".contains(&key[*position]));
    separators.take(depth).last().map_or(key, |position| &key[..=position])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_ends_at_a_separator() {
        for (key, prefix) in [
            ("/registry/pods/default/web", "/registry/pods/"),
            ("app/key", "app/"),
            ("user:7:name:x", "user:7:"),
            ("/plain", "/plain"),
            ("", ""),
        ] {
            assert_eq!(prefix_of(key.as_bytes(), 2), prefix.as_bytes());
        }
    }

    #[test]
    fn a_rare_client_with_many_bytes_is_listed_beside_the_frequent_one() {
        let mut loads = Loads::new();
        (0..100).for_each(|_| loads.count(&"chatty", 1));
        (0..10).for_each(|_| loads.count(&"average", 20));
        loads.count(&"lister", 5_000);
        let expected = [("chatty", Load { requests: 100, bytes: 100 }), ("lister", Load { requests: 1, bytes: 5_000 })];
        assert_eq!(loads.top(1), expected);
    }
}

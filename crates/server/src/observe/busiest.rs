//! Ranks clients and key prefixes by their requests and by their bytes, while somebody asks for `/debug/top`.

use std::net::IpAddr;
use std::sync::Arc;

use serde::Serialize;

use super::{Observation, Progress};
use crate::ranking::Ranking;

/// Longer prefixes are cut.
const PREFIX_BYTES_MAX: usize = 128;

/// All connections with one identity from one machine.
#[derive(Clone, Debug, Hash, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Identity {
    pub(crate) tenant: Option<String>,
    pub(crate) user: Option<Arc<str>>,
    pub(crate) certificate: Option<Arc<str>>,
    pub(crate) address: Option<IpAddr>,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Prefix {
    pub(crate) tenant: Option<String>,
    pub(crate) bytes: Vec<u8>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Load {
    pub(crate) requests: u64,
    pub(crate) bytes: u64,
}

/// A client with a few huge lists weighs as much as one with many small requests, so there are two rankings.
#[derive(Debug)]
pub(crate) struct Loads<K> {
    requests: Ranking<K>,
    bytes: Ranking<K>,
}

impl<K: Clone + Ord + std::hash::Hash> Loads<K> {
    fn new() -> Loads<K> {
        Loads { requests: Ranking::default(), bytes: Ranking::default() }
    }

    fn count(&mut self, key: K, bytes: usize) {
        self.requests.add(key.clone(), 1);
        self.bytes.add(key, bytes as u64);
    }

    pub(crate) fn total(&self) -> Load {
        Load { requests: self.requests.total, bytes: self.bytes.total }
    }

    /// The first `most` of each ranking.
    pub(crate) fn top(&self, most: usize) -> Vec<(K, Load)> {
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
pub(crate) struct Busiest {
    /// The number of path segments in a prefix.
    depth: usize,
    pub(crate) clients: Loads<Identity>,
    pub(crate) prefixes: Loads<Prefix>,
}

impl Busiest {
    pub(crate) fn new(depth: usize) -> Busiest {
        Busiest { depth, clients: Loads::new(), prefixes: Loads::new() }
    }

    pub(super) fn count(&mut self, call: &Observation, progress: &Progress) {
        let tenant = call.tenant_name().map(str::to_owned);
        if let Some(key) = progress.subject.first_key() {
            let prefix = Prefix { tenant: tenant.clone(), bytes: prefix_of(key, self.depth).to_vec() };
            self.prefixes.count(prefix, progress.bytes);
        }
        let identity = Identity {
            tenant,
            user: progress.user.clone(),
            certificate: call.client.certificate.clone(),
            address: call.client.address.map(|address| address.ip().to_canonical()),
        };
        self.clients.count(identity, progress.bytes);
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
        (0..100).for_each(|_| loads.count("chatty", 1));
        (0..10).for_each(|_| loads.count("average", 20));
        loads.count("lister", 5_000);
        let expected = [("chatty", Load { requests: 100, bytes: 100 }), ("lister", Load { requests: 1, bytes: 5_000 })];
        assert_eq!(loads.top(1), expected);
    }
}

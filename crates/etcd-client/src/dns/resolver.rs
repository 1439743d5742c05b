//! Looks up a name as the system's own resolver does: with the name servers, search domains and options of
//! `/etc/resolv.conf`.

use std::fmt;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use super::exchange::{Exchange, Outcome};
use super::message::Record;

const SETTINGS: &str = "/etc/resolv.conf";
const PORT: u16 = 53;
/// The limits of the system's resolver for the values in its settings.
const MOST_SERVERS: usize = 3;
const MOST_DOTS: u32 = 15;
const MOST_SECONDS: u32 = 30;
const MOST_ATTEMPTS: u32 = 5;
/// A name is never longer, its last dot included.
const LONGEST_NAME: usize = 254;

/// Which servers to ask, and how.
#[derive(Debug)]
pub struct Resolver {
    pub(super) servers: Vec<SocketAddr>,
    /// Domains that complete a short name.
    pub(super) search: Vec<String>,
    /// A name with at least this many dots is looked up as it is first, and with the search domains after that.
    pub(super) ndots: usize,
    /// Each server is asked this many times.
    pub(super) attempts: u32,
    /// How long one server may take for one answer.
    pub(super) timeout: Duration,
    /// Use TCP from the start.
    pub(super) tcp_only: bool,
    /// Each look-up begins with another server.
    pub(super) rotate: bool,
}

/// Why a look-up returned nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The name servers know that there is no such record.
    NoRecord,
    /// No server gave a usable answer.
    Server {
        /// The last server that was asked.
        server: SocketAddr,
        /// What happened there.
        problem: String,
    },
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Failure::NoRecord => f.write_str("no such SRV record"),
            Failure::Server { server, problem } => write!(f, "the name server {server} {problem}"),
        }
    }
}

impl Resolver {
    /// Reads the system's settings. Without a readable file, the name server of this machine is asked, as the system
    /// does.
    pub fn of_the_system() -> Resolver {
        Resolver::from_settings(&std::fs::read(SETTINGS).unwrap_or_default())
    }

    /// Reads the text of a `resolv.conf`. Lines and options that are unknown or malformed do not count.
    pub(super) fn from_settings(text: &[u8]) -> Resolver {
        let (settings, _ignored) = resolv_conf::Config::parse_with_errors(text);
        let addresses = settings.get_nameservers_or_local();
        // The text of an address may name a network interface (fe80::1%eth0), which the system translates.
        let servers = addresses.iter().take(MOST_SERVERS).filter_map(|address| {
            let resolved = (address.to_string().as_str(), PORT).to_socket_addrs();
            resolved.ok().and_then(|mut addresses| addresses.next())
        });
        let mut search: Vec<String> = settings.get_last_search_or_domain().cloned().collect();
        if search.is_empty() {
            search.extend(settings.get_system_domain());
        }
        Resolver {
            servers: servers.collect(),
            search,
            ndots: settings.ndots.min(MOST_DOTS) as usize,
            attempts: settings.attempts.clamp(1, MOST_ATTEMPTS),
            timeout: Duration::from_secs(settings.timeout.clamp(1, MOST_SECONDS).into()),
            tcp_only: settings.use_vc,
            rotate: settings.rotate,
        }
    }

    /// Returns the service records of the first variant of the name that has any.
    pub async fn query(&self, name: &str) -> Result<Vec<Record>, Failure> {
        let mut failure = Failure::NoRecord;
        for full_name in self.variants(name) {
            match self.query_one(&full_name).await {
                Ok(records) => return Ok(records),
                Err(Failure::NoRecord) => {} // keeps what a server may have failed to say about another variant
                Err(other) => failure = other,
            }
        }
        Err(failure)
    }

    /// The full names that a name may stand for, in the order in which they are tried.
    pub(super) fn variants(&self, name: &str) -> Vec<String> {
        if name.ends_with('.') {
            return vec![name.to_owned()];
        }
        let rooted = |domain: &str| if domain.ends_with('.') { domain.to_owned() } else { format!("{domain}.") };
        let as_it_is = rooted(name);
        let searched = self.search.iter().map(|domain| rooted(domain)).filter(|domain| domain != ".");
        let mut variants: Vec<String> = searched.map(|domain| format!("{as_it_is}{domain}")).collect();
        let first = name.matches('.').count() >= self.ndots;
        variants.insert(if first { 0 } else { variants.len() }, as_it_is);
        variants.retain(|variant| variant.len() <= LONGEST_NAME);
        variants
    }

    /// Asks one server after the other, until one of them knows whether there is such a record.
    async fn query_one(&self, name: &str) -> Result<Vec<Record>, Failure> {
        static LOOK_UPS: AtomicUsize = AtomicUsize::new(0);
        let first = if self.rotate { LOOK_UPS.fetch_add(1, Ordering::Relaxed) } else { 0 };
        let mut failure = Failure::NoRecord;
        for _ in 0..self.attempts {
            for number in 0..self.servers.len() {
                let server = self.servers[(first + number) % self.servers.len()];
                let exchange = Exchange { server, name, timeout: self.timeout };
                match exchange.run(self.tcp_only).await {
                    Ok(Outcome::Records(records)) => return Ok(records),
                    Ok(Outcome::NoRecord) => return Err(Failure::NoRecord),
                    Err(problem) => {
                        tracing::debug!(%server, name, problem, "trying the next name server");
                        failure = Failure::Server { server, problem };
                    }
                }
            }
        }
        Err(failure)
    }
}

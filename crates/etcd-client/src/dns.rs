//! Service records of the domain name system (RFC 2782): which hosts offer a service of a domain, and at which ports.

mod exchange;
mod message;
mod resolver;

use message::Record;
use resolver::Resolver;

/// A host and a port that offer a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServiceHost {
    /// The host's name in lower case, without the dot at its end.
    pub host: String,
    /// The port.
    pub port: u16,
}

/// The name of a service, with the suffix that distinguishes several clusters in one domain.
pub fn service(service: &str, name: &str) -> String {
    if name.is_empty() { service.to_owned() } else { format!("{service}-{name}") }
}

/// Returns the places where a domain offers a service over TCP, in the order in which a client should try them. It is
/// an error if there are none; the message contains the full name of the record.
pub async fn lookup(service: &str, domain: &str) -> Result<Vec<ServiceHost>, String> {
    ask(&Resolver::of_the_system(), service, domain).await
}

async fn ask(resolver: &Resolver, service: &str, domain: &str) -> Result<Vec<ServiceHost>, String> {
    let name = format!("_{service}._tcp.{domain}");
    let problem = |problem: &dyn std::fmt::Display| format!("{name}: {problem}");
    if !is_domain_name(&name) {
        return Err(problem(
            &"not a valid domain name: labels must consist of letters, digits, '-' and '_', separated by single \
                 dots",
        ));
    }
    let mut records = resolver.query(&name).await.map_err(|error| problem(&error))?;
    // A record without a valid host name cannot be part of a URL. A single record with an empty name means that the
    // domain does not offer the service.
    records.retain(|record| {
        let is_host = is_domain_name(&record.host);
        if !is_host && !record.host.is_empty() {
            tracing::warn!(
                name,
                target_host = record.host,
                "ignoring an SRV record whose target is not a valid host name"
            );
        }
        is_host
    });
    if records.is_empty() {
        return Err(problem(&"the SRV records list no usable host for this service"));
    }
    Ok(arrange(records, |below| getrandom::u32().unwrap_or_default() % below))
}

/// Puts records in the order of RFC 2782: by priority, and by chance among equal priorities, where a higher weight
/// makes an early place more likely. `random` returns a number below the given one.
fn arrange(mut records: Vec<Record>, mut random: impl FnMut(u32) -> u32) -> Vec<ServiceHost> {
    records.sort_by_key(|record| (record.priority, record.weight));
    let mut places = Vec::with_capacity(records.len());
    while let Some(first) = records.first() {
        let equals = records.iter().take_while(|record| record.priority == first.priority);
        let weights: Vec<u32> = equals.map(|record| u32::from(record.weight)).collect();
        let total: u32 = weights.iter().sum();
        let mut left = if total == 0 { 0 } else { random(total) };
        let chosen = weights.iter().position(|&weight| {
            let found = left < weight;
            left = left.saturating_sub(weight);
            found
        });
        let Record { host, port, .. } = records.remove(chosen.unwrap_or(0));
        places.push(ServiceHost { host, port });
    }
    places
}

/// Accepts the names that Go's resolver accepts: letters, digits, hyphens and underscores between single dots, with or
/// without a dot at the end.
fn is_domain_name(name: &str) -> bool {
    const LONGEST_NAME: usize = 253;
    const LONGEST_LABEL: usize = 63;
    let name = name.strip_suffix('.').unwrap_or(name);
    let is_label = |label: &str| {
        (1..=LONGEST_LABEL).contains(&label.len())
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_')
            && !label.starts_with('-')
            && !label.ends_with('-')
    };
    name.len() <= LONGEST_NAME && name.split('.').all(is_label)
}

#[cfg(test)]
mod tests;

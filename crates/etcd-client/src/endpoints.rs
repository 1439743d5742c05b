//! Finds members by the service records of a domain.

use futures_util::future::join;
use kontiki_cli::url::{Scheme, Url};

use crate::dns;

/// Returns the URLs of members that serve clients, as `etcdctl --discovery-srv` finds them.
pub async fn find(domain: &str, service_name: &str) -> Result<Vec<String>, String> {
    let found = by_scheme(["etcd-client-ssl", "etcd-client"], domain, service_name).await?;
    Ok(found.iter().map(ToString::to_string).collect())
}

/// Looks up the records of members with and without TLS at the same time. An error contains both reasons.
pub async fn by_scheme(services: [&str; 2], domain: &str, name: &str) -> Result<Vec<Url>, String> {
    let [secure, plain] = services.map(|service| dns::service(service, name));
    let (secure, plain) = join(dns::lookup(&secure, domain), dns::lookup(&plain, domain)).await;
    let (mut urls, mut problems) = (Vec::new(), Vec::new());
    for (scheme, found) in [(Scheme::Https, secure), (Scheme::Http, plain)] {
        match found {
            Ok(places) => {
                urls.extend(places.into_iter().map(|dns::ServiceHost { host, port }| Url { scheme, host, port }))
            }
            Err(problem) => problems.push(problem),
        }
    }
    if urls.is_empty() { Err(problems.join("; ")) } else { Ok(urls) }
}

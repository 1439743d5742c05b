//! The content security policy of the consoles.

use http::Uri;

/// What the page may load, run and ask: its own files, and these servers.
pub fn page_policy(client_urls: &[String]) -> String {
    let mut sources: Vec<String> = client_urls.iter().filter_map(|url| source(url)).collect();
    sources.sort_unstable();
    sources.dedup();
    let connect = sources.iter().fold("'self'".to_owned(), |list, source| list + " " + source);
    format!(
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src {connect}; \
         base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
    )
}

/// A URL as a source of the policy. Anything that is no plain address of HTTP is left out.
fn source(url: &str) -> Option<String> {
    let uri: Uri = url.parse().ok()?;
    let scheme = uri.scheme_str().filter(|scheme| ["http", "https"].contains(scheme))?;
    let (host, port) = (uri.host()?, uri.port_u16());
    if host.starts_with('[') {
        return Some(format!("{scheme}:")); // a policy cannot name addresses of IPv6
    }
    let is_plain = !host.is_empty() && host.chars().all(|c| c.is_ascii_alphanumeric() || ".-_".contains(c));
    is_plain.then(|| port.map_or(format!("{scheme}://{host}"), |port| format!("{scheme}://{host}:{port}")))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn the_policy_names_the_members_and_nothing_else() {
        let urls =
            ["http://10.0.0.1:2379", "https://m2.example", "http://10.0.0.1:2379/", "unix:///tmp/a", "http://a;b"];
        let policy = page_policy(&urls.map(String::from));
        assert!(policy.contains("connect-src 'self' http://10.0.0.1:2379 https://m2.example;"), "{policy}");
        assert_eq!(source("http://[::1]:2379").unwrap(), "http:");
        assert_eq!(source("http://user@host:1").unwrap(), "http://host:1");
    }
}

//! Keeps pages of other sites from changing the cluster through the browser of somebody who can reach a store.
//!
//! A browser sends JSON to another origin only with that origin's consent, which a store never gives. A site could still let
//! its own name resolve to the store's address, so the name in the request must be one that no other site can have.

use std::net::IpAddr;

use bytes::Bytes;
use http::uri::Authority;
use http::{Method, Request, StatusCode, Uri, header};
use kontiki_shards::StoreInfo;
use serde::de::DeserializeOwned;

use crate::web::responses::{Refusal, expect};

/// The body of a request that changes something, if the request may do that.
#[cfg(any(feature = "console", test))]
pub(super) fn admit<T: DeserializeOwned>(request: &Request<Bytes>, stores: &[StoreInfo]) -> Result<T, Refusal> {
    expect(request, Method::POST)?;
    check_site(request, stores)?;
    parse(request)
}

/// The same for a route that programs call, under any name that leads to a store, such as that of a Kubernetes Service. A browser
/// adds `Origin` to every request with such a method, and a page cannot remove that header.
pub(super) fn admit_program<T: DeserializeOwned>(
    request: &Request<Bytes>,
    method: Method,
    stores: &[StoreInfo],
) -> Result<T, Refusal> {
    expect(request, method)?;
    if ["origin", "referer", "sec-fetch-site"].into_iter().any(|name| request.headers().contains_key(name)) {
        check_site(request, stores)?;
    }
    parse(request)
}

fn check_site(request: &Request<Bytes>, stores: &[StoreInfo]) -> Result<(), Refusal> {
    // A value that is not text becomes empty, which no rule accepts.
    let value = |name: &str| request.headers().get(name).map(|value| value.to_str().unwrap_or_default());
    let host = value(header::HOST.as_str()).unwrap_or_default();
    if !is_ours(host, stores) {
        let text =
            "to make changes, open the console at an IP address, localhost or a host name that a store advertises";
        return Err(Refusal::new(StatusCode::FORBIDDEN, text));
    }
    let is_same = |origin: &str| origin.split_once("://").is_some_and(|(_, rest)| rest.eq_ignore_ascii_case(host));
    if !value("origin").is_none_or(is_same) || value("sec-fetch-site").is_some_and(|site| site != "same-origin") {
        return Err(Refusal::new(StatusCode::FORBIDDEN, "cross-origin requests cannot change the cluster"));
    }
    Ok(())
}

fn parse<T: DeserializeOwned>(request: &Request<Bytes>) -> Result<T, Refusal> {
    let value = |name: &str| request.headers().get(name).and_then(|value| value.to_str().ok());
    let kind = value(header::CONTENT_TYPE.as_str()).and_then(|kind| kind.split(';').next()).unwrap_or_default();
    if !kind.trim().eq_ignore_ascii_case("application/json") {
        return Err(Refusal::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "the content type must be application/json"));
    }
    serde_json::from_slice(request.body()).map_err(|error| Refusal::invalid(format!("invalid request body: {error}")))
}

fn is_ours(host: &str, stores: &[StoreInfo]) -> bool {
    let Some(authority) = host.parse::<Authority>().ok().filter(|_| !host.contains('@')) else { return false };
    let name = authority.host();
    let is_advertised = |store: &StoreInfo| {
        store.client_url.parse::<Uri>().is_ok_and(|url| url.host().is_some_and(|host| host.eq_ignore_ascii_case(name)))
    };
    name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
        || name.eq_ignore_ascii_case("localhost")
        || stores.iter().any(is_advertised)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    /// The status for a good request in which some headers are replaced.
    fn status(method: Method, changed: &[(&'static str, &str)], body: &'static str) -> u16 {
        let mut request = Request::builder().method(method).body(Bytes::from(body)).unwrap();
        for (name, value) in [("host", "127.0.0.1:2379"), ("content-type", "application/json")].iter().chain(changed) {
            request.headers_mut().insert(*name, value.parse().unwrap());
        }
        let stores = [StoreInfo { client_url: "https://s1.example:2379".to_owned(), ..StoreInfo::default() }];
        admit::<u64>(&request, &stores).map_or_else(|refusal| refusal.status.as_u16(), |_| 200)
    }

    #[test]
    fn the_console_and_programs_may_change_the_cluster() {
        for headers in [
            &[][..],
            &[("origin", "http://127.0.0.1:2379"), ("sec-fetch-site", "same-origin")],
            &[("host", "[::1]:2379"), ("content-type", "application/json; charset=utf-8")],
            &[("host", "localhost:8000"), ("origin", "http://localhost:8000")],
            &[("host", "S1.example:2379"), ("origin", "https://s1.example:2379")],
        ] {
            assert_eq!(status(Method::POST, headers, "1"), 200, "{headers:?}");
        }
    }

    #[test]
    fn other_sites_may_not() {
        for headers in [
            &[("origin", "http://other.example")][..],
            &[("origin", "http://127.0.0.1:8000")],
            &[("origin", "null")],
            &[("sec-fetch-site", "same-site")],
            &[("host", "other.example:2379"), ("origin", "http://other.example:2379")],
            &[("host", "127.0.0.1.other.example")],
            &[("host", "")],
        ] {
            assert_eq!(status(Method::POST, headers, "1"), 403, "{headers:?}");
        }
        assert_eq!(status(Method::POST, &[("content-type", "text/plain")], "1"), 415);
        assert_eq!(status(Method::GET, &[], "1"), 405);
        assert_eq!(status(Method::POST, &[], "{"), 400);
    }
}

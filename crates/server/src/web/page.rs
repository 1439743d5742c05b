//! The console's files as responses, with the headers that keep a browser from running or sending anything else.

use std::fmt::Write as _;
use std::sync::LazyLock;

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode, header};
use kontiki_pages::console::FILES;
use kontiki_pages::{File, find, manual};
use kontiki_rpc_server::gzip;
use sha2::{Digest, Sha256};

/// A file as it is sent.
struct Ready {
    file: &'static File,
    packed: Bytes,
}

/// All files. They are compressed once, when a browser asks for the first one.
static READY: LazyLock<Vec<Ready>> = LazyLock::new(|| {
    let ready = |file: &'static File| Ready { file, packed: gzip::pack_well(file.bytes).into() };
    FILES.iter().map(ready).collect()
});

/// Tells a browser to load all scripts at once, instead of first reading which of them need which others.
static SCRIPTS: LazyLock<String> = LazyLock::new(|| {
    let scripts = FILES.iter().filter(|file| file.path.ends_with(".js"));
    scripts.map(|file| format!("<{}>; rel=modulepreload", file.path)).collect::<Vec<_>>().join(", ")
});

/// A file of the console. An empty path is the page itself, which may then send requests to its own origin and to
/// `client_urls`.
#[must_use]
pub fn file(path: &str, headers: &HeaderMap, client_urls: &[String]) -> Response<Bytes> {
    let Some(file) = find(FILES, path).or_else(|| find(manual::FILES, path)) else {
        let mut response = Response::new(Bytes::from_static(b"404 page not found\n"));
        *response.status_mut() = StatusCode::NOT_FOUND;
        response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
        return response;
    };
    let policy = kontiki_rpc_server::page_policy(client_urls);
    let tag = tag(file, &policy);
    let is_known = headers.get_all(header::IF_NONE_MATCH).iter().any(|known| {
        let tags = known.to_str().unwrap_or_default().split(',');
        tags.map(|known| known.trim().trim_start_matches("W/")).any(|known| known == tag)
    });
    // The manual is read too seldom to keep it compressed.
    let ready = READY.iter().find(|ready| ready.file.path == file.path && gzip::is_accepted(headers));
    let body = match (is_known, ready) {
        (true, _) => Bytes::new(),
        (false, Some(ready)) => ready.packed.clone(),
        (false, None) => Bytes::from_static(file.bytes),
    };
    let mut response = Response::new(body);
    let mut set = |name: HeaderName, value: &str| {
        let value = HeaderValue::from_str(value).expect("all values are plain text");
        response.headers_mut().insert(name, value);
    };
    set(header::CONTENT_TYPE, file.content_type());
    set(header::ETAG, &tag);
    set(header::CACHE_CONTROL, "no-cache"); // the browser keeps it, and asks each time if it is still the same
    set(header::VARY, "accept-encoding");
    set(header::CONTENT_SECURITY_POLICY, &policy);
    set(header::X_CONTENT_TYPE_OPTIONS, "nosniff");
    set(header::X_FRAME_OPTIONS, "DENY");
    set(header::REFERRER_POLICY, "no-referrer");
    set(HeaderName::from_static("cross-origin-opener-policy"), "same-origin");
    if file.path == "index.html" {
        set(header::LINK, &SCRIPTS);
    }
    if is_known {
        *response.status_mut() = StatusCode::NOT_MODIFIED;
    } else if ready.is_some() {
        set(header::CONTENT_ENCODING, "gzip");
    }
    response
}

/// Changes with the content and with the policy, because a browser may keep the policy together with the file.
fn tag(file: &File, policy: &str) -> String {
    let sum = Sha256::new().chain_update(file.bytes).chain_update(policy).finalize();
    let digits = sum[..12].iter().fold(String::new(), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    });
    format!("\"{digits}\"")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_browser_that_has_the_file_gets_no_body() {
        let none = HeaderMap::new();
        let first = file("", &none, &[]);
        assert!(first.headers()[header::LINK].to_str().unwrap().contains("<main.js>; rel=modulepreload"));
        assert_eq!(
            (first.status(), first.headers()[header::CONTENT_TYPE].as_bytes()),
            (StatusCode::OK, &b"text/html; charset=utf-8"[..])
        );
        let mut headers = HeaderMap::new();
        headers.insert(header::IF_NONE_MATCH, first.headers()[header::ETAG].clone());
        headers.insert(header::ACCEPT_ENCODING, HeaderValue::from_static("gzip"));
        let second = file("", &headers, &[]);
        assert_eq!((second.status(), second.body().len()), (StatusCode::NOT_MODIFIED, 0));
        let changed = file("", &headers, &["http://new:1".to_owned()]);
        assert_eq!(changed.status(), StatusCode::OK, "the policy is another one");
        assert_eq!(gzip::unpack(changed.body(), 1 << 20).unwrap().unwrap(), first.body().as_ref());
        assert_eq!(file("../Cargo.toml", &none, &[]).status(), StatusCode::NOT_FOUND);
    }
}

//! The console's files, with the headers that keep a browser from running or sending anything else.

use bytes::Bytes;
use http::{HeaderName, HeaderValue, Response, StatusCode, header};

use crate::web::responses::{self, Refusal};

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// A file of the console. An empty path is the page itself.
pub(super) fn file(path: &str) -> Result<Response<Bytes>, Refusal> {
    let file = kontiki_pages::find(kontiki_pages::ranges::FILES, path).ok_or_else(Refusal::not_found)?;
    let mut response = responses::typed(StatusCode::OK, file.content_type(), file.bytes);
    for (name, value) in [
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::X_FRAME_OPTIONS, "DENY"),
        (header::REFERRER_POLICY, "no-referrer"),
        (HeaderName::from_static("cross-origin-opener-policy"), "same-origin"),
    ] {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    Ok(response)
}

/// Sends a browser to the page. The address is relative, so that it also works below another path of a proxy.
pub(super) fn redirect() -> Response<Bytes> {
    let text = "the console is at ui/\n";
    let mut response = responses::typed(StatusCode::TEMPORARY_REDIRECT, "text/plain; charset=utf-8", text);
    response.headers_mut().insert(header::LOCATION, HeaderValue::from_static("ui/"));
    response
}

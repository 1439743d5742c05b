//! The console's files, with the headers that keep a browser from running or sending anything else.

use bytes::Bytes;
use http::{HeaderName, HeaderValue, Response, StatusCode, header};
use kontiki_shards::StoreInfo;

use crate::web::responses::{self, Refusal};

/// A file of the console. An empty path is the page itself, which may look for other `stores` when its own has ended.
pub(super) fn file(path: &str, stores: &[StoreInfo]) -> Result<Response<Bytes>, Refusal> {
    let file = kontiki_pages::find(kontiki_pages::ranges::FILES, path);
    let file =
        file.or_else(|| kontiki_pages::find(kontiki_pages::manual::FILES, path)).ok_or_else(Refusal::not_found)?;
    let mut response = responses::typed(StatusCode::OK, file.content_type(), file.bytes);
    let policy =
        kontiki_rpc_server::page_policy(&stores.iter().map(|store| store.client_url.clone()).collect::<Vec<_>>());
    response
        .headers_mut()
        .insert(header::CONTENT_SECURITY_POLICY, policy.try_into().map_err(|_| Refusal::unexpected())?);
    for (name, value) in [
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

//! What etcd's clients send in headers, beside the request.

use std::time::Duration;

use http::{HeaderMap, HeaderName, header};
use kontiki_rpc_server::grpc::{is_gzip, timeout};
use kontiki_store::TokenText;
use tonic::Status;

static HAS_LEADER: HeaderName = HeaderName::from_static("hasleader");
static TOKEN: HeaderName = HeaderName::from_static("token");
static CLIENT_VERSION: HeaderName = HeaderName::from_static("client-api-version");

/// The settings of one call.
#[derive(Debug, Default)]
pub(crate) struct Metadata<'h> {
    /// The call must fail at once if this member knows no leader.
    pub(crate) needs_leader: bool,
    /// The client gives up after this time.
    pub(crate) timeout: Option<Duration>,
    /// The client's version, which is only counted.
    pub(crate) client_version: Option<&'h str>,
    /// The client compresses its messages, and accepts compressed responses.
    pub(crate) gzip: bool,
}

impl<'h> Metadata<'h> {
    /// Reads all headers except the token, which is read only when it is needed.
    ///
    /// # Errors
    /// If the client's version is not UTF-8 (as in etcd), or if the messages are compressed in a way that etcd does not
    /// support either.
    pub(crate) fn read(headers: &'h HeaderMap) -> Result<Metadata<'h>, Status> {
        let gzip = is_gzip(headers).map_err(|name| {
            let name = String::from_utf8_lossy(name.as_bytes());
            Status::unimplemented(format!("grpc: Decompressor is not installed for grpc-encoding {name:?}"))
        })?;
        let client_version = match headers.get(&CLIENT_VERSION) {
            None => None,
            Some(version) => Some(
                std::str::from_utf8(version.as_bytes())
                    .map_err(|_| Status::invalid_argument("etcdserver: invalid client api version"))?,
            ),
        };
        Ok(Metadata {
            needs_leader: headers.get(&HAS_LEADER).is_some_and(|value| value == "true"),
            timeout: timeout(headers),
            client_version,
            gzip,
        })
    }
}

/// The caller's token. An empty token counts as one, which is invalid.
pub(crate) fn token(headers: &HeaderMap) -> Option<TokenText> {
    let value = headers.get(&TOKEN).or_else(|| headers.get(&header::AUTHORIZATION))?;
    let text = String::from_utf8_lossy(value.as_bytes());
    let text = text.strip_prefix("Bearer ").unwrap_or(&text);
    Some(TokenText::new(text))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use http::HeaderValue;

    #[test]
    fn tokens_come_in_two_headers() {
        let given = |name: &'static str, value: &'static str| {
            let mut headers = HeaderMap::new();
            headers.insert(name, HeaderValue::from_static(value));
            token(&headers).map(|token| token.reveal().to_owned())
        };
        assert_eq!(given("token", "abc.1").as_deref(), Some("abc.1"));
        assert_eq!(given("authorization", "abc.1").as_deref(), Some("abc.1"));
        assert_eq!(given("authorization", "Bearer abc.1").as_deref(), Some("abc.1"));
        assert_eq!((given("token", "").as_deref(), given("authorization", "Bearer ").as_deref()), (Some(""), Some("")));
        assert_eq!(given("other", "abc.1"), None);
    }

    #[test]
    fn only_gzip_is_known() {
        let read = |encoding: &'static str| {
            let mut headers = HeaderMap::new();
            headers.insert("grpc-encoding", HeaderValue::from_static(encoding));
            Metadata::read(&headers)
                .map(|metadata| metadata.gzip)
                .map_err(|status| (status.code(), status.message().to_owned()))
        };
        assert_eq!((read("gzip"), read("identity"), read("")), (Ok(true), Ok(false), Ok(false)));
        let text = "grpc: Decompressor is not installed for grpc-encoding \"snappy\"".to_owned();
        assert_eq!(read("snappy"), Err((tonic::Code::Unimplemented, text)));
    }

    #[test]
    fn a_version_that_is_not_text_is_refused() {
        let mut headers = HeaderMap::new();
        headers.insert("client-api-version", HeaderValue::from_bytes(b"3.\xff").unwrap());
        let status = Metadata::read(&headers).unwrap_err();
        assert_eq!(status.code(), tonic::Code::InvalidArgument);
        assert_eq!(status.message(), "etcdserver: invalid client api version");
        headers.insert("client-api-version", HeaderValue::from_static("3.7"));
        headers.insert("hasleader", HeaderValue::from_static("true"));
        let metadata = Metadata::read(&headers).unwrap();
        assert_eq!(metadata.client_version, Some("3.7"));
        assert!(metadata.needs_leader);
    }
}

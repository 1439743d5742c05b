//! Responses, and the reasons for refusing a request.

use bytes::Bytes;
use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use kontiki_shards::{ClusterStatus, Error, Placement, Store};
use serde_json::{Value, json};

/// Why a request is not carried out. It is sent as `{"error": "…"}`.
#[derive(Debug)]
pub(super) struct Refusal {
    pub(super) status: StatusCode,
    text: String,
    allowed: Option<Method>,
}

impl Refusal {
    pub(super) fn new(status: StatusCode, text: impl Into<String>) -> Refusal {
        Refusal { status, text: text.into(), allowed: None }
    }

    pub(super) fn invalid(text: impl Into<String>) -> Refusal {
        Refusal::new(StatusCode::BAD_REQUEST, text)
    }

    pub(super) fn not_found() -> Refusal {
        Refusal::new(StatusCode::NOT_FOUND, "the requested path was not found")
    }

    pub(super) fn unexpected() -> Refusal {
        Refusal::new(StatusCode::INTERNAL_SERVER_ERROR, "unexpected response from the store")
    }

    pub(super) fn into_response(self) -> Response<Bytes> {
        let mut response = json(self.status, &json!({ "error": self.text }));
        if let Some(allowed) = self.allowed.and_then(|method| HeaderValue::from_str(method.as_str()).ok()) {
            response.headers_mut().insert(header::ALLOW, allowed);
        }
        response
    }
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Refusal {
        let is_wrong = matches!(error, Error::Invalid(_) | Error::TooLarge { .. });
        let status = if is_wrong { StatusCode::BAD_REQUEST } else { StatusCode::SERVICE_UNAVAILABLE };
        Refusal::new(status, error.to_string())
    }
}

/// Refuses all other methods.
pub(super) fn expect(request: &Request<Bytes>, method: Method) -> Result<(), Refusal> {
    // The connection leaves out the body of a response to HEAD.
    if request.method() == method || method == Method::GET && request.method() == Method::HEAD {
        return Ok(());
    }
    let text = format!("this path accepts only {method} requests");
    Err(Refusal { status: StatusCode::METHOD_NOT_ALLOWED, text, allowed: Some(method) })
}

/// The cluster as this store sees it.
pub(super) async fn cluster(store: &Store) -> Result<ClusterStatus, Refusal> {
    match store.call(kontiki_shards::Request::Placement(Placement::Cluster)).await? {
        kontiki_shards::Response::Cluster(cluster) => Ok(*cluster),
        _ => Err(Refusal::unexpected()),
    }
}

pub(super) fn json(status: StatusCode, body: &Value) -> Response<Bytes> {
    typed(status, "application/json", body.to_string())
}

pub(super) fn typed(status: StatusCode, kind: &'static str, body: impl Into<Bytes>) -> Response<Bytes> {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(kind));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

//! `--require-channel-binding`: keeps a proxy from lending an administrator's certificate to its clients (decision 54).
//!
//! The certificate of a tenant is not restricted, because it is how a proxy for that tenant identifies itself.

use http::HeaderMap;
use tonic::Status;

/// Proxies add these to the requests that they pass on.
const FORWARDING_HEADERS: [&str; 6] =
    ["forwarded", "x-forwarded-for", "x-forwarded-host", "x-forwarded-proto", "x-real-ip", "via"];

/// The response to an HTTP request without the binding that only the certificate would admit.
pub(crate) fn http_refusal() -> Status {
    Status::permission_denied(
        "kontiki: this member runs with --require-channel-binding, so HTTP clients cannot reach a tenant with an \
         administrator's certificate. Use the tenant's own certificate or `kontiki console`. For metrics, use \
         --listen-metrics-urls",
    )
}

/// Checks a gRPC call. etcd's clients send no channel binding, so only a proxy that declares itself can be refused.
pub(crate) fn check_grpc(headers: &HeaderMap) -> Result<(), Status> {
    let Some(header) = FORWARDING_HEADERS.into_iter().find(|name| headers.contains_key(*name)) else { return Ok(()) };
    Err(Status::permission_denied(format!(
        "kontiki: this member runs with --require-channel-binding, and the header {header} shows that a proxy has \
         forwarded this call with an administrator's certificate. Give the proxy a tenant's certificate instead"
    )))
}

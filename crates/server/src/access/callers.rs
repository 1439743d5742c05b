//! Finds what identifies the caller of a request.

use std::sync::Arc;

use http::{Extensions, HeaderMap, Request};
use kontiki_rpc_server::Arrival;
use kontiki_store::{Caller, TokenText};

use crate::arrival::{CommonName, FirstHand};
use crate::grpc;
use crate::shared::Settings;

/// With this header, an HTTP client asks to be identified as over gRPC. Browsers present their certificate for any site's requests,
/// but send this header only for the member's own pages, because no CORS response allows it.
///
/// A proxy would pass the header on together with its own certificate. So the certificate names the user only if the value is the
/// connection's channel binding, which no client behind a proxy can know. With any other value, only the token counts.
const IDENTITY_HEADER: &str = "kontiki-identity";

/// The caller of a gRPC call.
pub(crate) fn caller<B>(request: &Request<B>) -> Caller {
    let common_name = request.extensions().get::<CommonName>().map(|name| Arc::clone(&name.0));
    Caller { token: grpc::token(request.headers()), common_name, via_gateway: false }
}

/// The caller of a call through the JSON gateway. Only the token counts, whatever certificate the connection has.
pub(super) fn gateway_caller(token: Option<TokenText>) -> Caller {
    Caller { token, common_name: None, via_gateway: true }
}

/// The caller of an HTTP request, who may have asked to be identified by its certificate.
pub(crate) fn web_caller(headers: &HeaderMap, extensions: &Extensions) -> Caller {
    let token = grpc::token(headers);
    if !headers.contains_key(IDENTITY_HEADER) {
        return gateway_caller(token);
    }
    let common_name = extensions.get::<FirstHand>().and(extensions.get::<CommonName>());
    Caller { token, common_name: common_name.map(|name| Arc::clone(&name.0)), via_gateway: false }
}

/// The caller of the tenant API. Unless the member requires the channel binding, the certificate alone names the user, because
/// released clients send no binding.
pub(crate) fn tenant_api_caller<B>(settings: &Settings, request: &Request<B>) -> Caller {
    let caller = caller(request);
    let is_accepted = !settings.requires_channel_binding || request.extensions().get::<FirstHand>().is_some();
    Caller { common_name: caller.common_name.filter(|_| is_accepted), ..caller }
}

/// Whether an HTTP request proves that its sender is the other end of the TLS connection.
pub(crate) fn is_first_hand(arrival: &Arrival, headers: &HeaderMap) -> bool {
    arrival.channel_binding.as_ref().zip(headers.get(IDENTITY_HEADER)).is_some_and(|(binding, value)| value == binding)
}

/// True if the connection's certificate has a common name. The gateway must not use it as a user's name.
pub(crate) fn is_certified(extensions: &Extensions) -> bool {
    extensions.get::<CommonName>().is_some_and(|name| !name.0.is_empty())
}

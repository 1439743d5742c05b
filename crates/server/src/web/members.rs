//! `GET /debug/members`: the status of every member, as this member gets it at their peer URLs.

use std::sync::Arc;
use std::time::Duration;

use http::request::Parts;
use http::{Method, Response, StatusCode, header};
use kontiki_etcd_health::peers::PeerView;
use kontiki_rpc_server::Body;

use super::responses::{get_expected, json, text};
use super::{gateway_error, health};
use crate::access::{self, NoRequest};
use crate::methods;
use crate::shared::Server;

/// Responds to a caller who may see this member's status.
pub(super) async fn serve(server: &Arc<Server>, head: &Parts) -> Response<Body> {
    if head.method != Method::GET {
        return get_expected();
    }
    // If the gateway is switched off, no web page may read a status.
    if head.headers.contains_key(header::ORIGIN) {
        return text(StatusCode::BAD_REQUEST, "this endpoint rejects requests from web pages\n");
    }
    let caller = server.called(access::web_caller(&head.headers, &head.extensions));
    if let Err(status) = access::admit(&caller, methods::Method::Status, &NoRequest).await {
        return gateway_error::response(&status);
    }
    // The operator may have stopped a member a moment ago.
    let facts = health::facts_within(server, Duration::ZERO).await;
    json(StatusCode::OK, serde_json::json!(PeerView::of(&facts)).to_string())
}

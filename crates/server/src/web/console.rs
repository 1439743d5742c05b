//! `/ui/`: the console, a page that shows the cluster in a browser. Nearly everything on it comes from the JSON gateway
//! and `/metrics`, so these decide what a user may see. Only what is nowhere else is here.

use std::sync::Arc;

use http::{HeaderMap, HeaderValue, Method, Response, StatusCode, header};
use kontiki_net::Body;
use kontiki_raft::{PaceKind, PeerStatus, RoleKind};
use serde_json::{Value, json};
use tonic::Status;

use super::responses::{get_expected, json as json_response, text};
use super::{gateway_error, page};
use crate::access::{self, NoRequest};
use crate::methods;
use crate::options::Console;
use crate::{grpc, shared::Server};

/// Answers a request for `/ui` or below it.
pub(super) async fn serve(server: &Arc<Server>, method: &Method, path: &str, headers: &HeaderMap) -> Response<Body> {
    if method != Method::GET {
        return get_expected();
    }
    match path.strip_prefix("/ui").unwrap_or(path) {
        // Relative, so that it also works behind a proxy that serves this member below another path.
        "" => {
            let mut response = text(StatusCode::PERMANENT_REDIRECT, "the console is at ui/\n");
            response.headers_mut().insert(header::LOCATION, HeaderValue::from_static("ui/"));
            response
        }
        "/settings" => json_response(StatusCode::OK, settings(server).to_string()),
        "/raft" => match raft(server, headers).await {
            Ok(status) => json_response(StatusCode::OK, status.to_string()),
            Err(status) => gateway_error::response(&status),
        },
        file => page::file(file.trim_start_matches('/'), headers, &client_urls(server)).map(Body::from),
    }
}

/// What the page must know before it asks the cluster.
fn settings(server: &Server) -> Value {
    json!({ "writes": server.settings.console == Console::Write, "gateway": server.settings.gateway })
}

/// Where the page may ask the other members.
fn client_urls(server: &Server) -> Vec<String> {
    server.store.members().into_iter().flat_map(|member| member.client_urls).collect()
}

/// What this member's replica knows: its role, why it has no leader or commits nothing and, if it leads, how far the
/// others are. For whoever may also see the status of the member.
async fn raft(server: &Arc<Server>, headers: &HeaderMap) -> Result<Value, Status> {
    let caller = server.called(access::gateway_caller(grpc::token(headers)));
    access::admit(&caller, methods::Method::Status, &NoRequest).await?;
    let Some(status) = server.store.raft_status().await else {
        return Ok(json!({ "role": "none" }));
    };
    let role = match status.leadership.role {
        RoleKind::Follower => "follower",
        RoleKind::PreCandidate => "pre-candidate",
        RoleKind::Candidate => "candidate",
        RoleKind::Leader => "leader",
    };
    Ok(json!({
        "role": role,
        "noLeader": status.no_leader.map(|reason| reason.to_string()),
        "notCommitted": status.not_committed.map(|reason| reason.to_string()),
        "last": status.last_index.0,
        "durable": status.durable_index.0,
        "followers": status.peers.iter().map(follower).collect::<Vec<_>>(),
    }))
}

fn follower(peer: &PeerStatus) -> Value {
    let pace = match peer.pace {
        PaceKind::Probe => "probe",
        PaceKind::Replicate => "replicate",
        PaceKind::Snapshot => "snapshot",
    };
    // As in the gateway, IDs are texts: JavaScript's numbers cannot hold them.
    json!({ "id": peer.id.0.to_string(), "match": peer.match_index.0, "active": peer.active, "pace": pace })
}

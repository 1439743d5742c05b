//! `/ui/`: the console, a page that shows the cluster in a browser. Nearly everything on it comes from the JSON gateway
//! and `/metrics`, so these decide what a user may see. Only what is nowhere else is here.

use std::sync::Arc;
use std::time::{Duration, Instant};

use http::request::Parts;
use http::{HeaderValue, Method, Response, StatusCode, header};
use kontiki_api::rpc::{ResponseHeader, StatusResponse};
use kontiki_etcd_health::facts::Answer;
use kontiki_etcd_health::judge::judge;
use kontiki_etcd_health::report::Finding;
use kontiki_etcd_health::status::MemberStatus;
use kontiki_health::level::LevelReport;
use kontiki_raft::{PaceKind, PeerStatus, RoleKind};
use kontiki_rpc_server::Body;
use kontiki_rpc_server::metrics::Timeline;
use kontiki_store::HistogramSnapshot;
use serde_json::{Value, json};
use tonic::Status;

use super::responses::{get_expected, json as json_response, text};
use super::{gateway_error, health, page};
use crate::access::{self, NoRequest};
use crate::methods;
use crate::options::Console;
use crate::shared::Server;

/// A check of a token may wait for entries that cannot come without a majority.
const ADMISSION_TIMEOUT: Duration = Duration::from_millis(200);

/// Answers a request for `/ui` or below it.
pub(super) async fn serve(server: &Server, head: &Parts) -> Response<Body> {
    let Parts { uri, headers, .. } = head;
    let path = uri.path();
    if head.method != Method::GET {
        return get_expected();
    }
    let server = &server.called(access::web_caller(headers, &head.extensions));
    match path.strip_prefix("/ui").unwrap_or(path) {
        // Relative, so that it also works behind a proxy that serves this member below another path.
        "" => {
            let mut response = text(StatusCode::PERMANENT_REDIRECT, "the console is at ui/\n");
            response.headers_mut().insert(header::LOCATION, HeaderValue::from_static("ui/"));
            response
        }
        "/settings" => json_response(StatusCode::OK, settings(server).to_string()),
        "/health" => json_response(StatusCode::OK, report(server, uri.query()).await.to_string()),
        "/history" => json_response(StatusCode::OK, server.timeline.json(Instant::now())),
        "/raft" => match raft(server).await {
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

/// The verdict, which everybody gets: without a majority nobody can log in. The findings are for those who may see the status.
///
/// The query `running=ID,ID` names members that answer the page. If they do not answer this member, they are cut off, and need no start.
async fn report(server: &Arc<Server>, query: Option<&str>) -> Value {
    let mut facts = health::facts(server).await;
    let running = query.and_then(|query| query.strip_prefix("running=")).unwrap_or_default();
    let is_running = |id: u64| running.split(',').any(|named| named.parse() == Ok(id));
    for member in facts.members.iter().flatten().filter(|member| is_running(member.id)) {
        let is_silent = |answer: &&mut Answer| {
            answer.endpoint == member.name && answer.status.as_ref().is_err_and(|why| !why.is_on_this_side())
        };
        if let Some(answer) = facts.answers.iter_mut().find(is_silent) {
            let header = ResponseHeader { member_id: member.id, ..server.current_header() };
            // Nothing is known about its log, so it does not count as behind.
            let message =
                StatusResponse { header: Some(header), raft_applied_index: u64::MAX, ..StatusResponse::default() };
            answer.status = Ok(MemberStatus::new(message, Vec::new(), None));
        }
    }
    let admission = tokio::time::timeout(ADMISSION_TIMEOUT, access::admit(server, methods::Method::Status, &NoRequest));
    let may_see = matches!(admission.await, Ok(Ok(_)));
    if !may_see {
        kontiki_etcd_health::duties::hide_causes(&mut facts);
    }
    let report = judge(&facts);
    let finding =
        |it: &Finding| json!({ "id": it.id, "weight": it.weight.word(), "what": it.what, "advice": it.advice });
    let findings: Value = report.findings.iter().filter(|finding| may_see && !finding.follows).map(finding).collect();
    let level = report.level.filter(|_| may_see);
    let verdict = report.verdict;
    json!({
        "state": verdict.state.word(),
        "consequence": verdict.consequence,
        "action": verdict.action,
        "confirmed": facts.quorum.is_ok(),
        "findings": findings,
        "featureLevel": level.as_ref().map(LevelReport::describe),
    })
}

/// Keeps the counters that the page plots. They are all in `/metrics` as well.
pub(crate) async fn record(server: Arc<Server>) {
    let histogram = |it: HistogramSnapshot| json!({ "bounds": it.bounds, "counts": it.counts, "sum": it.sum });
    if server.settings.console == Console::Off {
        return;
    }
    loop {
        let (statistics, leadership) = (server.store.statistics(), *server.store.leadership().borrow());
        let sample = json!({
            "writes": statistics.put_total + statistics.delete_total,
            "reads": server.metrics.ranges(),
            "sync": histogram(statistics.log_sync),
            "read": histogram(server.metrics.timed.reads()),
            "term": leadership.leader.map_or(0, |_| leadership.term),
        });
        server.timeline.push(Instant::now(), sample.to_string());
        tokio::time::sleep(Timeline::INTERVAL).await;
    }
}

/// Where the page may ask the other members.
fn client_urls(server: &Server) -> Vec<String> {
    server.store.members().into_iter().flat_map(|member| member.client_urls).collect()
}

/// What this member's replica knows: its role, why it has no leader or commits nothing and, if it leads, how far the
/// others are. For whoever may also see the status of the member.
async fn raft(server: &Server) -> Result<Value, Status> {
    access::admit(server, methods::Method::Status, &NoRequest).await?;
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

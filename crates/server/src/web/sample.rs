//! `POST /debug/traffic`: counts for one second which keys this member's clients read, write and watch most. It shows
//! the names of any keys, so the caller must be allowed to read all of them.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::request::Parts;
use http::{Method, Response, StatusCode, header};
use kontiki_api::rpc::RangeRequest;
use kontiki_rpc_server::Body;
use kontiki_rpc_server::observe::Ranking;
use serde_json::{Value, json};
use tonic::Status;

use super::gateway_error;
use super::responses::{json as json_response, text};
use crate::shared::Server;
use crate::traffic::Keys;
use crate::{access, methods};

const DURATION: Duration = Duration::from_secs(1);
/// Number of keys that are reported for each kind of use.
const TOP: usize = 10;

/// Responds to the request.
pub(super) async fn serve(server: &Arc<Server>, head: &Parts) -> Response<Body> {
    // Browsers send an origin with every POST. So no web page learns keys here, even if the gateway is switched off.
    if head.method != Method::POST || head.headers.contains_key(header::ORIGIN) {
        return text(
            StatusCode::BAD_REQUEST,
            "this endpoint accepts only POST requests, and rejects requests from browsers\n",
        );
    }
    match sample(server, head).await {
        Ok(sample) => json_response(StatusCode::OK, sample.to_string()),
        Err(status) => gateway_error::response(&status),
    }
}

async fn sample(server: &Arc<Server>, head: &Parts) -> Result<Value, Status> {
    let caller = server.called(access::web_caller(&head.headers, &head.extensions));
    let all = Bytes::from_static(&[0]);
    let all_keys = RangeRequest { key: all.clone(), range_end: all, ..RangeRequest::default() };
    let pass = access::admit(&caller, methods::Method::Range, &all_keys).await?;
    let sample = server
        .traffic
        .0
        .begin(Default::default())
        .ok_or_else(|| Status::resource_exhausted("too many traffic samples are in progress; try again later"))?;
    let began = Instant::now();
    tokio::time::sleep(DURATION).await;
    let [reads, writes, watches, events] = sample.finish().map(ranked);
    let seconds = began.elapsed().as_secs_f64();
    pass.confirm(server)?;
    Ok(json!({
        "version": env!("CARGO_PKG_VERSION"),
        "seconds": seconds,
        "reads": reads,
        "writes": writes,
        "watches": watches,
        "events": events,
    }))
}

/// Keys are written as in the gateway, in Base64.
fn ranked(ranking: Ranking<Keys>) -> Value {
    let total = ranking.total;
    let top = ranking.top(TOP).into_iter().map(|((key, range_end), count)| {
        let range = RangeRequest { key: key.into(), range_end: range_end.into(), ..RangeRequest::default() };
        json!({ "range": range, "count": count })
    });
    json!({ "total": total, "top": top.collect::<Vec<_>>() })
}

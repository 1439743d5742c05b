//! `GET /debug/top`: counts for a moment which clients and key prefixes load this member most, in all tenants.

use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::request::Parts;
use http::{Method, Response, StatusCode};
use kontiki_rpc_server::Body;
use serde_json::{Value, json};
use tonic::Status;

use super::gateway_error;
use super::probes::values;
use super::responses::{get_expected, json as json_response};
use crate::access;
use crate::observe::busiest::{Busiest, Identity, Load, Prefix};
use crate::shared::Server;

/// The length of each ranking. It is longer than a screen, because the command adds up the rankings of all members.
const LISTED: usize = 100;

pub(super) async fn serve(server: &Server, head: Parts) -> Response<Body> {
    if head.method != Method::GET {
        return get_expected();
    }
    match sample(server, &head).await {
        Ok(sample) => json_response(StatusCode::OK, sample.to_string()),
        Err(status) => gateway_error::response(&status),
    }
}

fn parameter(head: &Parts, name: &str, default: u16, allowed: RangeInclusive<u16>) -> Result<u16, Status> {
    let Some(text) = values(head.uri.query().unwrap_or_default(), name).last() else { return Ok(default) };
    text.parse().ok().filter(|number| allowed.contains(number)).ok_or_else(|| {
        Status::invalid_argument(format!("{name} must be a number from {} to {}", allowed.start(), allowed.end()))
    })
}

async fn sample(server: &Server, head: &Parts) -> Result<Value, Status> {
    let duration = Duration::from_secs(parameter(head, "seconds", 2, 1..=60)?.into());
    let depth = parameter(head, "depth", 2, 1..=16)?;
    let caller = access::web_caller(&head.headers, &head.extensions);
    // Any site can make a browser send a plain request, and `--cors` may let it read the names of every tenant's keys.
    if caller.via_gateway {
        return Err(Status::invalid_argument("this endpoint requires the header `Kontiki-Identity: certificate`"));
    }
    let server = server.called(caller);
    access::administrator(&server, &head.method, head.uri.path()).await?;
    let sample = server.settings.observers.busiest.begin(Busiest::new(depth.into()));
    let sample =
        sample.ok_or_else(|| Status::resource_exhausted("too many samples are in progress; try again later"))?;
    let began = Instant::now();
    tokio::select! {
        () = tokio::time::sleep(duration) => {}
        status = server.stopped() => return Err(status),
    }
    let Busiest { clients, prefixes, .. } = sample.finish();
    let seconds = began.elapsed().as_secs_f64();
    // The caller may have lost its role meanwhile.
    access::administrator(&server, &head.method, head.uri.path()).await?;
    Ok(json!({
        "seconds": seconds,
        "total": clients.total(),
        "clients": clients.top(LISTED).into_iter().map(client).collect::<Vec<_>>(),
        "prefixes": prefixes.top(LISTED).into_iter().map(prefix).collect::<Vec<_>>(),
    }))
}

fn client((identity, load): (Identity, Load)) -> Value {
    json!({
        "tenant": identity.tenant,
        "user": identity.user.as_deref(),
        "certificate": identity.certificate.as_deref(),
        "address": identity.address,
        "requests": load.requests,
        "bytes": load.bytes,
    })
}

fn prefix((prefix, load): (Prefix, Load)) -> Value {
    let bytes = STANDARD.encode(prefix.bytes);
    json!({ "tenant": prefix.tenant, "prefix": bytes, "requests": load.requests, "bytes": load.bytes })
}

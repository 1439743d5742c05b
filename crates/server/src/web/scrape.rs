//! `/metrics`: reads the query, and sends the text, compressed if the client accepts that, as Prometheus does.

use std::sync::Arc;

use bytes::Bytes;
use http::request::Parts;
use http::{HeaderValue, Response, StatusCode, header};
use kontiki_etcd_health::judge::judge;
use kontiki_health::State;
use kontiki_rpc_server::{Body, gzip, metrics};
use tokio::sync::Semaphore;

use super::probes::values;
use super::responses::text;
use super::{gateway_error, health};
use crate::arrival::PossiblyForwarded;
use crate::duties::DutyReport;
use crate::metrics::Listed;
use crate::metrics::exposition::{self, Sources};
use crate::proxies;
use crate::shared::Server;

/// A scrape of all tenants needs no login and can have many megabytes, so a process renders one at a time.
static FULL_SCRAPES: Semaphore = Semaphore::const_new(1);

pub(super) async fn serve(server: &Arc<Server>, head: &Parts) -> Response<Body> {
    let query = head.uri.query().unwrap_or("");
    let may_be_forwarded = head.extensions.get::<PossiblyForwarded>().is_some();
    let listed = match values(query, "tenants").last() {
        None if may_be_forwarded => Listed::Nobody,
        Some("top" | "all") if may_be_forwarded => return gateway_error::response(&proxies::http_refusal()),
        None | Some("top") => Listed::Top,
        Some("all") => Listed::All,
        Some(_) => {
            return text(StatusCode::BAD_REQUEST, "invalid query parameter: expected tenants=all or tenants=top\n");
        }
    };
    let is_tenant = server.tenant.is_some();
    // With a member down, the health check takes a second. A client that does not need it can leave it out.
    let state = if is_tenant || values(query, "verdict").any(|value| value == "no") {
        None
    } else {
        Some(judge(&Box::pin(health::facts(server)).await).verdict.state)
    };
    let packs = gzip::is_accepted(&head.headers);
    let body = if listed == Listed::All && !is_tenant {
        let turn = FULL_SCRAPES.acquire().await;
        let server = Arc::clone(server);
        // This would delay the requests that share a thread with it.
        let rendering = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            render(&server, state, listed, packs)
        });
        match rendering.await {
            Ok(body) => body,
            Err(_) => return text(StatusCode::SERVICE_UNAVAILABLE, "the member is stopping\n"),
        }
    } else {
        render(server, state, listed, packs)
    };
    let mut response = Response::new(Body::from(body));
    if packs {
        response.headers_mut().insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    }
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(metrics::CONTENT_TYPE));
    // The doctor compares clocks by this header. After the clock was set back, hyper would keep sending its former date.
    if let Ok(date) = HeaderValue::try_from(httpdate::fmt_http_date(std::time::SystemTime::now())) {
        response.headers_mut().insert(header::DATE, date);
    }
    response
}

fn render(server: &Server, state: Option<State>, listed: Listed, packs: bool) -> Bytes {
    let report = DutyReport::of(server);
    let mut shared = metrics::Text::default();
    metrics::duties::write(&mut shared, &report.duties, &report.certificates, report.now);
    if server.tenant.is_none() {
        metrics::level::write(&mut shared, &server.store.level_report());
    }
    let mut text = exposition::render(&Sources {
        metrics: &server.metrics,
        store: &server.store,
        versions: &server.settings.versions,
        features: &server.settings.features,
        state,
        is_tenant: server.tenant.is_some(),
        listed,
        dropped_audit_records: server.settings.observers.audit.as_ref().map_or(0, |audit| audit.dropped()),
    });
    text.push_str(&shared.finish());
    if listed == Listed::Nobody {
        text.push_str(
            "# With --require-channel-binding, per-tenant series are available only at --listen-metrics-urls.\n",
        );
    }
    if packs { gzip::pack(text.as_bytes(), Vec::new()).into() } else { text.into() }
}

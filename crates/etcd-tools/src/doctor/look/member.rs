//! Observes one member for a second: its metrics before and after, and its busiest keys in between.

use std::time::Duration;

use kontiki_api::rpc::StatusRequest;
use kontiki_etcd_client::http::Request;
use kontiki_etcd_client::{Connection, Context};
use tokio::time::{Instant, sleep, timeout};

use super::metrics::{Metrics, label};
use super::traffic::{self, NotCounted, SAMPLE, Traffic};
use crate::health::facts::Answer;

/// Number of requests that measure how fast a member responds.
const PINGS: usize = 3;

/// What was seen of a member.
pub struct Visit {
    pub endpoint: String,
    pub id: Option<u64>,
    pub metrics: Result<Observed, String>,
    pub traffic: Result<Traffic, NotCounted>,
    /// The shortest time for a request that needs neither the disk nor other members.
    pub response_time: Option<Duration>,
}

/// A member's metrics at two moments.
pub struct Observed {
    pub before: Metrics,
    pub after: Metrics,
    /// The time between them.
    pub seconds: f64,
    /// The least and the most by which its clock is ahead of this machine's, in seconds.
    pub clock: Option<(f64, f64)>,
}

impl Visit {
    /// The latest value of a metric.
    pub fn value(&self, name: &str) -> Option<f64> {
        self.metrics.as_ref().ok()?.after.sum(name, "")
    }

    /// By how much a counter has grown each second. Zero if that is not known.
    pub fn rate(&self, name: &str, filter: &str) -> f64 {
        let Ok(Observed { before, after, seconds, .. }) = &self.metrics else { return 0.0 };
        after.sum(name, filter).zip(before.sum(name, filter)).map_or(0.0, |(now, then)| (now - then).max(0.0) / seconds)
    }

    /// For how many seconds the member has been running, by its own clock.
    pub fn uptime(&self, now: f64) -> Option<f64> {
        let ahead = self.metrics.as_ref().ok()?.clock.map_or(0.0, |(_, most)| most);
        Some((now + ahead - self.value("process_start_time_seconds")?).max(0.0))
    }
}

/// Observes the member at an endpoint. Without a connection, only its metrics can be read.
pub async fn visit(context: &Context, answer: &Answer, connection: Option<&Connection>) -> Visit {
    let endpoint = &answer.endpoint;
    let (metrics, traffic, response_time) = tokio::join!(
        observe(context, endpoint),
        traffic::ask(context, endpoint, connection.and_then(Connection::token)),
        async { response_time(context, connection?).await }
    );
    let in_status = answer.status.as_ref().ok().and_then(|status| status.header).map(|header| header.member_id);
    let id = in_status.or_else(|| {
        let (labels, _) = metrics.as_ref().ok()?.after.samples("etcd_server_id").next()?;
        u64::from_str_radix(label(labels, "server_id")?, 16).ok()
    });
    Visit { endpoint: endpoint.clone(), id, metrics, traffic, response_time }
}

async fn observe(context: &Context, endpoint: &str) -> Result<Observed, String> {
    let read = async || match context
        .http(endpoint, Request::get("/metrics?verdict=no", context.settings.command_timeout))
        .await?
    {
        response if response.status == 200 => Ok((Metrics { text: response.body }, response.clock)),
        response => Err(format!("/metrics returned HTTP status {}", response.status)),
    };
    // The time includes both requests, so that a slow response cannot make a rate seem higher than it is.
    let began = Instant::now();
    let (before, _) = read().await?;
    sleep(SAMPLE).await;
    let (after, clock) = read().await?;
    Ok(Observed { before, after, seconds: began.elapsed().as_secs_f64(), clock })
}

async fn response_time(context: &Context, connection: &Connection) -> Option<Duration> {
    let mut shortest = None;
    let pings = async {
        for _ in 0..PINGS {
            let began = Instant::now();
            if connection.maintenance().status(StatusRequest {}).await.is_ok() {
                shortest = Some(began.elapsed().min(shortest.unwrap_or(Duration::MAX)));
            }
        }
    };
    let limit = context.settings.command_timeout;
    let is_late = timeout(limit, pings).await.is_err();
    shortest.or(is_late.then_some(limit))
}

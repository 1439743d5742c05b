//! Sends calls as spans of distributed traces to a collector, over OTLP. Names and attributes are those that
//! OpenTelemetry defines for gRPC, and that etcd uses.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use http::HeaderMap;
use kontiki_cli::version;
use kontiki_server::{Span, Traces};
use tonic::Code;
use tonic::transport::Endpoint;

use crate::flags::{ConfigError, Settings, bounded, value_error};

mod context;
mod delivery;
mod environment;
mod otlp;

use context::Parent;
use delivery::Delivery;
use environment::Environment;
use otlp::{KeyValue, Resource, SpanStatus};

/// Longest time to wait, when a member stops, until the collector has the last spans.
const LAST_SPANS: Duration = Duration::from_secs(2);

/// Where to send spans, and which ones.
#[derive(Clone, Debug, PartialEq)]
pub struct TraceSettings {
    address: String,
    service_name: String,
    instance_id: String,
    /// Number of calls, out of a million, that are recorded although the client does not trace them.
    sampled_per_million: u64,
}

impl TraceSettings {
    /// Reads the flags. Returns none if nothing is traced.
    pub fn settle(settings: &Settings) -> Result<Option<TraceSettings>, ConfigError> {
        if !settings.switch("enable-distributed-tracing") {
            return Ok(None);
        }
        let text = |flag| settings.text(flag).to_owned();
        Ok(Some(TraceSettings {
            address: text("distributed-tracing-address"),
            service_name: text("distributed-tracing-service-name"),
            instance_id: text("distributed-tracing-instance-id"),
            sampled_per_million: bounded(settings, "distributed-tracing-sampling-rate", 0, 1_000_000)?,
        }))
    }
}

/// Begins spans and sends them.
#[derive(Debug)]
pub struct Collected {
    delivery: Arc<Delivery>,
    sampled_per_million: u64,
}

impl Collected {
    /// Connects when there is something to send. If the collector is not available, spans are lost, but nothing else
    /// happens. Must be called within a runtime.
    pub fn start(settings: &TraceSettings) -> Result<Collected, ConfigError> {
        Collected::with(settings, Environment::read(|name| std::env::var(name).ok()))
    }

    fn with(settings: &TraceSettings, mut environment: Environment) -> Result<Collected, ConfigError> {
        let endpoint = Endpoint::from_shared(format!("http://{}", settings.address));
        let endpoint = endpoint.map_err(|error| {
            value_error(
                "distributed-tracing-address",
                format!("{:?} is not a valid host:port address ({error})", settings.address),
            )
        })?;
        let mut attributes = vec![
            KeyValue::text("service.name", settings.service_name.clone()),
            KeyValue::text("telemetry.sdk.language", "rust"),
            KeyValue::text("telemetry.sdk.name", "kontiki"),
            KeyValue::text("telemetry.sdk.version", version::NUMBER),
        ];
        if !settings.instance_id.is_empty() {
            attributes.push(KeyValue::text("service.instance.id", settings.instance_id.clone()));
        }
        // The flags have precedence over the environment.
        environment.attributes.retain(|given| attributes.iter().all(|own| own.key != given.key));
        attributes.append(&mut environment.attributes);
        let delivery = Delivery::start(endpoint.connect_lazy(), Resource { attributes }, environment);
        Ok(Collected { delivery: Arc::new(delivery), sampled_per_million: settings.sampled_per_million })
    }

    /// Sends the remaining spans.
    pub async fn stop(&self) {
        self.delivery.end(LAST_SPANS).await;
    }
}

impl Traces for Collected {
    fn begin(&self, path: &'static str, headers: &HeaderMap) -> Option<Box<dyn Span>> {
        let parent = Parent::read(headers);
        let trace_id = match &parent {
            Some(parent) if parent.is_sampled => parent.trace_id,
            Some(_) => return None,
            None if self.sampled_per_million == 0 => return None,
            None => random().filter(|id| context::is_sampled(*id, self.sampled_per_million))?,
        };
        let remote = if parent.is_some() { otlp::REMOTE } else { 0 };
        let name = path.trim_start_matches('/');
        let (service, method) = name.split_once('/').unwrap_or((name, ""));
        let span = otlp::Span {
            trace_id: trace_id.to_vec(),
            span_id: random::<8>()?.to_vec(),
            parent_span_id: parent.as_ref().map(|parent| parent.span_id.to_vec()).unwrap_or_default(),
            trace_state: parent.map(|parent| parent.state).unwrap_or_default(),
            name: name.to_owned(),
            kind: otlp::SERVER,
            start_time_unix_nano: SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, nanoseconds),
            attributes: vec![
                KeyValue::text("rpc.system", "grpc"),
                KeyValue::text("rpc.service", service),
                KeyValue::text("rpc.method", method),
            ],
            flags: otlp::SAMPLED | otlp::KNOWS_REMOTE | remote,
            ..otlp::Span::default()
        };
        Some(Box::new(Call { span, began: Instant::now(), delivery: Arc::clone(&self.delivery) }))
    }
}

/// An identifier: random, and never zero.
fn random<const LENGTH: usize>() -> Option<[u8; LENGTH]> {
    let mut id = [0; LENGTH];
    getrandom::fill(&mut id).ok()?;
    Some(id).filter(|id| *id != [0; LENGTH])
}

fn nanoseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

/// A running call. Its span is sent when it is dropped, with or without a response.
struct Call {
    span: otlp::Span,
    began: Instant,
    delivery: Arc<Delivery>,
}

impl Span for Call {
    fn end(mut self: Box<Self>, code: Code) {
        self.span.attributes.push(KeyValue::number("rpc.grpc.status_code", i64::from(code as i32)));
        let servers_fault = [
            Code::Unknown,
            Code::DeadlineExceeded,
            Code::Unimplemented,
            Code::Internal,
            Code::Unavailable,
            Code::DataLoss,
        ];
        if servers_fault.contains(&code) {
            self.span.status = Some(SpanStatus { message: code.description().to_owned(), code: otlp::ERROR });
        }
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        let mut span = std::mem::take(&mut self.span);
        span.end_time_unix_nano = span.start_time_unix_nano.saturating_add(nanoseconds(self.began.elapsed()));
        self.delivery.take(span);
    }
}

#[cfg(test)]
mod tests;

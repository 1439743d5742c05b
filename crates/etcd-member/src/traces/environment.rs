//! Reads the environment variables of OpenTelemetry's libraries, which etcd uses as well
//! (<https://opentelemetry.io/docs/specs/otel/configuration/sdk-environment-variables/>).

use std::time::Duration;

use percent_encoding::percent_decode_str;
use tonic::metadata::{Ascii, MetadataKey, MetadataMap};

use super::otlp::KeyValue;

/// How spans are collected and sent.
#[derive(Clone, Debug)]
pub struct Environment {
    /// Largest number of spans that wait. More are lost.
    pub queue: usize,
    /// Largest number of spans in a batch.
    pub batch: usize,
    /// Longest time that a span waits for others.
    pub delay: Duration,
    /// Longest time for sending a batch.
    pub timeout: Duration,
    /// Headers for each batch, for example with a token.
    pub headers: MetadataMap,
    /// Attributes of this process.
    pub attributes: Vec<KeyValue>,
}

impl Environment {
    /// Reads the variables; `variable` returns the value of one. Invalid values are ignored with a warning.
    pub fn read(variable: impl Fn(&str) -> Option<String>) -> Environment {
        let given = |name: &str| variable(name).filter(|value| !value.trim().is_empty());
        let number = |name: &str, default: u64| {
            let Some(text) = given(name) else { return default };
            text.trim().parse().ok().filter(|&number| number > 0).unwrap_or_else(|| {
                tracing::warn!(
                    "ignoring environment variable {name}={text}: the value must be a positive integer; using the \
                     default of {default}"
                );
                default
            })
        };
        // The variable for traces has precedence over the one for all exported data.
        let for_traces = |name: &str| {
            let specific = format!("OTEL_EXPORTER_OTLP_TRACES_{name}");
            if given(&specific).is_some() { specific } else { format!("OTEL_EXPORTER_OTLP_{name}") }
        };
        let queue = number("OTEL_BSP_MAX_QUEUE_SIZE", 2048) as usize;
        let attributes = pairs(&given("OTEL_RESOURCE_ATTRIBUTES").unwrap_or_default());
        Environment {
            queue,
            batch: (number("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", 512) as usize).min(queue),
            delay: Duration::from_millis(number("OTEL_BSP_SCHEDULE_DELAY", 5_000)),
            timeout: Duration::from_millis(number(&for_traces("TIMEOUT"), 10_000)),
            headers: headers(&given(&for_traces("HEADERS")).unwrap_or_default()),
            attributes: attributes.into_iter().map(|(key, value)| KeyValue::text(&key, value)).collect(),
        }
    }
}

/// Reads `key=value,key=value`, where the values may contain escapes such as `%20`.
fn pairs(text: &str) -> Vec<(String, String)> {
    let pair = |pair: &str| {
        let (key, value) = pair.split_once('=')?;
        let value = percent_decode_str(value.trim()).decode_utf8_lossy().into_owned();
        Some((key.trim().to_owned(), value)).filter(|(key, _)| !key.is_empty())
    };
    text.split(',').filter_map(pair).collect()
}

fn headers(text: &str) -> MetadataMap {
    let mut headers = MetadataMap::new();
    for (name, value) in pairs(text) {
        let key: Option<MetadataKey<Ascii>> = name.to_ascii_lowercase().parse().ok();
        match key.zip(value.parse().ok()) {
            Some((key, value)) => drop(headers.insert(key, value)),
            None => tracing::warn!(name, "ignoring an invalid header for the trace collector"),
        }
    }
    headers
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(variables: &[(&str, &str)]) -> Environment {
        let find = |name: &str| variables.iter().find(|(known, _)| *known == name);
        Environment::read(|name| find(name).map(|(_, value)| (*value).to_owned()))
    }

    #[test]
    fn the_variables_of_opentelemetry_count() {
        let usual = read(&[]);
        assert_eq!((usual.queue, usual.batch), (2048, 512));
        assert_eq!((usual.delay, usual.timeout), (Duration::from_secs(5), Duration::from_secs(10)));
        let read = read(&[
            ("OTEL_BSP_MAX_QUEUE_SIZE", "100"),
            ("OTEL_BSP_SCHEDULE_DELAY", " 250 "),
            ("OTEL_EXPORTER_OTLP_TIMEOUT", "7"),
            ("OTEL_EXPORTER_OTLP_TRACES_TIMEOUT", "3000"),
            ("OTEL_EXPORTER_OTLP_HEADERS", "Authorization=Bearer%20x=1, bad name=2"),
            ("OTEL_EXPORTER_OTLP_TRACES_HEADERS", ""),
            ("OTEL_RESOURCE_ATTRIBUTES", "zone=a%2Cb,rack=7,,nonsense"),
        ]);
        assert_eq!((read.queue, read.batch), (100, 100));
        assert_eq!((read.delay, read.timeout), (Duration::from_millis(250), Duration::from_secs(3)));
        assert_eq!(read.headers.len(), 1);
        assert_eq!(read.headers.get("authorization").unwrap(), "Bearer x=1");
        assert_eq!(read.attributes, [KeyValue::text("zone", "a,b"), KeyValue::text("rack", "7")]);
    }

    #[test]
    fn values_that_are_no_numbers_do_not_count() {
        let read = read(&[("OTEL_BSP_MAX_QUEUE_SIZE", "many"), ("OTEL_BSP_SCHEDULE_DELAY", "0")]);
        assert_eq!((read.queue, read.delay), (2048, Duration::from_secs(5)));
    }
}

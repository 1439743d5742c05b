//! The metrics of background duties, which are the same in both stores.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_health::duty::Duties;
use kontiki_tls::CertificateInUse;

use super::Text;

/// The description of a gauge, for a store's table of metrics.
#[derive(Clone, Copy, Debug)]
pub struct Gauge {
    /// Its name.
    pub name: &'static str,
    /// The labels of its samples.
    pub labels: &'static [&'static str],
    /// Its meaning.
    pub help: &'static str,
}

const OVERDUE: Gauge = Gauge {
    name: "kontiki_duty_overdue",
    labels: &["duty"],
    help: "1 if a background duty (label duty) has missed its deadline, otherwise 0. Absent if it is disabled.",
};
const LAST_PROGRESS: Gauge = Gauge {
    name: "kontiki_duty_last_progress_timestamp_seconds",
    labels: &["duty"],
    help: "When a background duty (label duty) last made progress, in Unix time. Absent if that is not known.",
};
const DUE: Gauge = Gauge {
    name: "kontiki_duty_due_timestamp_seconds",
    labels: &["duty"],
    help: "When the next progress of a background duty (label duty) is due, in Unix time. Absent while it is idle.",
};
const EXPIRY: Gauge = Gauge {
    name: "kontiki_certificate_expiry_timestamp_seconds",
    labels: &["use", "file"],
    help: "When a TLS certificate that is in use expires, in Unix time, by flag (label use) and path (label file).",
};

/// The families that [`write()`] writes.
pub const GAUGES: [Gauge; 4] = [OVERDUE, LAST_PROGRESS, DUE, EXPIRY];

/// Writes the families with their headers. `now` is the time since 1970.
pub fn write(text: &mut Text, duties: &Duties, certificates: &[CertificateInUse], now: Duration) {
    text.family(OVERDUE.name, "gauge", OVERDUE.help);
    for (duty, status) in duties.iter() {
        text.sample(OVERDUE.name, &[("duty", duty.name())], u8::from(status.is_overdue()));
    }
    text.family(LAST_PROGRESS.name, "gauge", LAST_PROGRESS.help);
    for (duty, status) in duties.iter() {
        if let Some(age) = status.since_progress {
            text.sample(LAST_PROGRESS.name, &[("duty", duty.name())], now.saturating_sub(age).as_secs());
        }
    }
    text.family(DUE.name, "gauge", DUE.help);
    for (duty, status) in duties.iter() {
        if let Some(left) = status.due.seconds() {
            text.sample(DUE.name, &[("duty", duty.name())], (now.as_secs_f64() + left).round());
        }
    }

    // A file can hold a chain, and several ports can share it. Prometheus rejects duplicate series.
    let mut earliest = BTreeMap::new();
    for CertificateInUse { flag, file, validity, .. } in certificates {
        let expiry = earliest.entry((*flag, file.to_string_lossy())).or_insert(i64::MAX);
        *expiry = validity.not_after.min(*expiry);
    }
    text.family(EXPIRY.name, "gauge", EXPIRY.help);
    for ((flag, file), expiry) in earliest {
        text.sample(EXPIRY.name, &[("use", flag), ("file", &file)], expiry);
    }
}

//! The duty to renew certificates before they expire.

use std::time::Duration;

use kontiki_health::duty::Status;
use kontiki_health::span;
use kontiki_tls::CertificateInUse;

/// Renewal is overdue this long before a certificate expires, at most.
const NOTICE_MAX: Duration = Duration::from_secs(14 * 86_400);
/// Short-lived certificates are renewed automatically, usually after two thirds of their lifetime. They become overdue
/// only in its last tenth.
const NOTICE_DIVISOR: u32 = 10;
/// The files of a rotation do not fit together until all of them have been replaced.
const RELOAD_GRACE: Duration = Duration::from_secs(60);

/// The status of the certificate that must be renewed first. `now` is the time since 1970. `None` without TLS.
#[must_use]
pub fn renewal_status(certificates: &[CertificateInUse], now: Duration) -> Option<Status> {
    Status::most_urgent(certificates.iter().map(|certificate| status(certificate, now)))
}

fn status(certificate: &CertificateInUse, now: Duration) -> Status {
    let time = |seconds: i64| Duration::from_secs(u64::try_from(seconds).unwrap_or(0));
    let distance = |time: Duration| span(now.abs_diff(time).as_secs_f64().ceil());
    let CertificateInUse { flag, file, validity, .. } = certificate;
    let start = time(validity.not_before);
    let end = time(validity.not_after);
    let mut deadline = end - NOTICE_MAX.min(end.saturating_sub(start) / NOTICE_DIVISOR);
    let state = if now > end {
        format!("expired {} ago, so new connections fail", distance(end))
    } else if now < start {
        deadline = now.saturating_sub(Duration::from_secs(1));
        format!("will not be valid for another {}, so new connections fail", distance(start))
    } else {
        format!("expires in {}", distance(end))
    };
    let mut cause = format!("the certificate {} in {} (--{flag}) {state}", validity.name, file.display());
    if let Some(error) = &certificate.reload_error {
        cause += &format!(". The TLS files have changed, but cannot be loaded: {error}");
        // The new files may revoke a certificate that is still being accepted.
        deadline = deadline.min(time(certificate.changed_at) + RELOAD_GRACE);
    }
    Status::at(now, Some(start), Some(deadline)).because(cause)
}

//! The part of `/tenants` that concerns client certificates.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use kontiki_store::tenants::{Change, Host, Record};
use tonic::Status;

use crate::arrival::CommonName;
use crate::shared::Server;
use crate::tenant_names::in_certificate;

/// Rejects bindings that would have no effect, or would lock out an administrator.
pub(super) fn checked(server: &Server, caller: Option<&CommonName>, change: Change) -> Result<Change, Status> {
    for name in change.certificate_names.iter().chain(&change.bind).flatten() {
        let problem = if in_certificate(name).is_some() {
            "already names a tenant. To give that tenant access, use --admit"
        } else if server.settings.administrators.contains(name) || caller.is_some_and(|caller| *caller.0 == **name) {
            "belongs to an administrator. Issue a certificate with another name for the tenant"
        } else {
            continue;
        };
        return Err(Status::invalid_argument(format!("cannot bind the common name {name:?}, because it {problem}")));
    }
    Ok(change)
}

/// Certificates record their start of validity in whole seconds. This waits for the end of the second in which the
/// tenant stopped accepting older ones, so that a certificate that is issued after the response is accepted.
pub(super) async fn until_new_ones_are_accepted(host: &Host, record: &Record) {
    let first_accepted = Duration::from_secs(host.certificates_since_ms(&record.name).div_ceil(1_000));
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    // A longer wait would be for a time that the administrator has set in the future.
    if let Some(wait) = first_accepted.checked_sub(now).filter(|wait| *wait <= Duration::from_secs(1)) {
        // Some CAs read a coarse clock, which lags by a few milliseconds.
        tokio::time::sleep(wait + Duration::from_millis(20)).await;
    }
}

//! The part of `/tenants` that concerns client certificates.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use kontiki_store::tenants::{Change, Host, Record, State};
use tonic::Status;

use crate::shared::Server;
use crate::tenant_names::in_certificate;

/// The common names that a change binds.
pub(super) fn bound_by(change: &Change) -> impl Iterator<Item = &String> {
    change.certificate_names.iter().chain(&change.bind).flatten()
}

/// Rejects bindings that would not confine a client, or would lock out an administrator.
pub(super) fn checked(server: &Server, change: Change) -> Result<Change, Status> {
    for name in bound_by(&change) {
        if server.settings.administrators.is_empty() {
            return Err(Status::failed_precondition(format!(
                "cannot bind the common name {name:?}, because this member does not run in strict identity mode. \
                 Start every member with --admin-cert-cn"
            )));
        }
        let problem = if in_certificate(name).is_some() {
            "already identifies a tenant. To give that tenant access, use --admit"
        } else if server.settings.administrators.contains(name) {
            "belongs to an administrator. Issue a certificate with another name for the tenant"
        } else if server.settings.peer_names.contains(name) {
            "is listed in --peer-cert-allowed-cn. Issue a certificate with another name for the tenant"
        } else {
            continue;
        };
        return Err(Status::invalid_argument(format!("cannot bind the common name {name:?}, because it {problem}")));
    }
    Ok(change)
}

/// Certificates record their start of validity in whole seconds. This waits for the end of the second in which the
/// tenant's names changed hands, so that a certificate that is issued after the response counts as a later one.
pub(super) async fn until_next_second(host: &Host, record: &Record) {
    // Without strict identity mode, the next tenant with the name accepts all of its certificates anyway.
    if record.state != State::Serving && !host.is_strict() {
        return;
    }
    let changed_ms = host.certificate_names(record).into_values().fold(host.name_changed_ms(&record.name), u64::max);
    let first_accepted = Duration::from_secs(changed_ms.div_ceil(1_000));
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    // A longer wait would be for a time that the administrator has set in the future.
    if let Some(wait) = first_accepted.checked_sub(now).filter(|wait| *wait <= Duration::from_secs(1)) {
        // Some CAs read a coarse clock, which lags by a few milliseconds.
        tokio::time::sleep(wait + Duration::from_millis(20)).await;
    }
}

//! The fields of the tenant API that let a client add up what the members report. Each member counts only the requests
//! that it serves, and only one member knows the state of a tenant's backups.

use std::sync::atomic::Ordering::Relaxed;

use kontiki_store::tenants::Host;
use serde_json::{Value, json};

use crate::shared::Server;

/// Extends the response to a `GET` request, which is one tenant or a list.
pub(super) fn add(server: &Server, host: &Host, answer: &mut Value) {
    let interval_ms = server.store.backups().interval_ms.load(Relaxed);
    match answer.get_mut("tenants").and_then(Value::as_array_mut) {
        Some(tenants) => tenants.iter_mut().for_each(|tenant| add_backup(host, tenant, interval_ms)),
        None => add_backup(host, answer, interval_ms),
    }
    let members = server.store.members().into_iter().map(
        |member| json!({ "id": format!("{:x}", member.id), "name": member.name, "client_urls": member.client_urls }),
    );
    answer["members"] = members.collect();
    answer["member_id"] = format!("{:x}", server.current_header().member_id).into();
    answer["backup_interval_ms"] = interval_ms.into();
}

fn add_backup(host: &Host, tenant: &mut Value, interval_ms: u64) {
    let id = tenant["id"].as_str().and_then(|id| u64::from_str_radix(id, 16).ok());
    let record = id.and_then(|id| host.record(id)).filter(|_| interval_ms > 0);
    let usage = record.map(|record| host.usage(record));
    let change_log = usage.as_ref().and_then(|usage| usage.change_log);
    tenant["change_log_age_ms"] = change_log.map(|log| u64::try_from(log.age.as_millis()).unwrap_or(u64::MAX)).into();
    let backup = usage.and_then(|usage| usage.backup);
    tenant["backup"] = backup.map(|age| json!({ "taken_ms": age.taken_ms, "lag_ms": age.lag_ms })).into();
}

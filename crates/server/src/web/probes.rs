//! `/health`, `/livez`, `/readyz`, `/prestop`: for probes and load balancers.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use http::{Method, Response, StatusCode};
use kontiki_kv::{Alarm, KeyRange, RangeRequest};
use kontiki_rpc_server::Body;
use kontiki_store::tenants::Tenants;
use tonic::Status;

use super::responses::{get_expected, json, not_found, text};
use crate::errors;
use crate::identity::BINDINGS_UNKNOWN;
use crate::metrics::Check;
use crate::shared::Server;
use crate::tenant_status::is_needed_by_tenants;

/// Time between two looks at the other members, while `/prestop` waits.
const PRESTOP_POLL: Duration = Duration::from_millis(200);
/// Time for a load balancer to stop sending new connections. It also lets all members of a cluster that is being
/// deleted pass the check before the first one stops.
const PRESTOP_DELAY: Duration = Duration::from_secs(3);

/// `/prestop` responds when this member can stop without costing any tenant its quorum. It changes nothing.
pub(crate) async fn prestop(server: &Server, method: &Method) -> Response<Body> {
    if method != Method::GET {
        return get_expected();
    }
    let is_needed = || {
        server.store.is_needed_for_quorum() || is_needed_by_tenants(&server.store, *server.is_opening_overdue.borrow())
    };
    if is_needed() {
        tracing::warn!(
            "/prestop is waiting: stopping this member could cause the cluster or some of its tenants to lose \
             quorum, because another member is down or is still receiving their data, or because this member is still \
             opening its tenants"
        );
    }
    while is_needed() {
        tokio::time::sleep(PRESTOP_POLL).await;
    }
    tokio::time::sleep(PRESTOP_DELAY).await;
    text(StatusCode::OK, "ok\n")
}

/// `/health` checks the alarms, the leader, and a read. `?exclude=NOSPACE` ignores an alarm, `?serializable=true` does
/// not need a leader.
pub(crate) async fn health(server: &Server, method: &Method, query: &str) -> Response<Body> {
    if method != Method::GET {
        return get_expected();
    }
    let serializable = values(query, "serializable").any(|value| value == "true");
    match problem(server, serializable, query).await {
        None => {
            server.metrics.count_health(true);
            json(StatusCode::OK, "{\"health\":\"true\",\"reason\":\"\"}")
        }
        Some(reason) => {
            server.metrics.count_health(false);
            let reason = serde_json::Value::from(reason);
            text(StatusCode::SERVICE_UNAVAILABLE, format!("{{\"health\":\"false\",\"reason\":{reason}}}\n"))
        }
    }
}

/// The first problem, if there is one.
async fn problem(server: &Server, serializable: bool, query: &str) -> Option<String> {
    if let Some(reason) = isolation(server) {
        return Some(format!("RAFT NO LEADER: {reason}"));
    }
    let alarms = match server.store.reader().alarms() {
        Ok(alarms) => alarms,
        Err(error) => return Some(format!("RANGE ERROR:{}", server.read_failed(error.into()).message())),
    };
    for (_, alarm) in alarms {
        let name = match alarm {
            Alarm::NoSpace => "NOSPACE",
            Alarm::Corrupt => "CORRUPT",
        };
        if !values(query, "exclude").any(|excluded| excluded == name) {
            return Some(format!("ALARM {name}"));
        }
    }
    if !serializable && !server.has_leader() {
        return Some("RAFT NO LEADER".into());
    }
    read(server, serializable).await.err().map(|error| format!("RANGE ERROR:{error}"))
}

/// Why this member serves nothing, if the others have another history.
fn isolation(server: &Server) -> Option<String> {
    server.store.history_conflict().filter(|conflict| conflict.isolated).map(|conflict| conflict.text)
}

/// Reads any key. Errors have the text that clients expect.
async fn read(server: &Server, serializable: bool) -> Result<(), String> {
    let told = |status: Status| status.message().to_owned();
    if !serializable {
        server.store.read_barrier().await.map_err(errors::store).map_err(told)?;
        // The member does not vote for its tenants until they run, so a rolling restart must not move on yet.
        if let Some(tenants) = server.store.tenants().filter(Tenants::are_founded) {
            tenants.host().await.map_err(errors::tenant).map_err(told)?;
            if tenants.are_unknown() && server.has_refused_certificate.load(Relaxed) {
                return Err(BINDINGS_UNKNOWN.to_owned());
            }
        }
    }
    let any = KeyRange { key: "\0".into(), range_end: "\0".into() };
    let request = RangeRequest { range: any, limit: 1, keys_only: true, ..RangeRequest::default() };
    server.store.reader().range(&request).map(drop).map_err(|failure| told(server.read_failed(failure)))
}

/// `/livez` and `/readyz`, with all checks or a single one (`/readyz/linearizable_read`). `?exclude=name` skips a
/// check, `?verbose` also lists the checks that passed.
pub(crate) async fn checks(server: &Server, method: &Method, path: &str, query: &str) -> Response<Body> {
    if method != Method::GET {
        return get_expected();
    }
    let mut names = path.trim_start_matches('/').splitn(2, '/');
    let (endpoint, one) = (names.next().unwrap_or_default(), names.next());
    let registered: &[Check] = match endpoint {
        "livez" => &Check::LIVE,
        "readyz" => &Check::READY,
        _ => return not_found(),
    };
    let chosen: Vec<Check> = match one {
        None => registered
            .iter()
            .copied()
            .filter(|check| !values(query, "exclude").any(|name| name == check.name()))
            .collect(),
        Some(name) => registered.iter().copied().filter(|check| check.name() == name).collect(),
    };
    if one.is_some() && chosen.is_empty() {
        return not_found();
    }
    let mut report = String::new();
    let mut passed = true;
    for check in chosen {
        let outcome = run(server, check).await;
        server.metrics.count_check(endpoint == "livez", check, outcome.is_ok());
        match outcome {
            Ok(()) => report.push_str(&format!("[+]{} ok\n", check.name())),
            Err(reason) => {
                passed = false;
                report.push_str(&format!("[-]{} failed: {reason}\n", check.name()));
            }
        }
    }
    if !passed {
        return text(StatusCode::SERVICE_UNAVAILABLE, report + "\n");
    }
    let verbose = values(query, "verbose").next().is_some();
    text(StatusCode::OK, if verbose { report + "ok\n" } else { "ok\n".into() })
}

async fn run(server: &Server, check: Check) -> Result<(), String> {
    match check {
        Check::DataCorruption => {
            let alarms = server.store.reader().alarms();
            let alarms = alarms.map_err(|error| server.read_failed(error.into()).message().to_owned())?;
            if alarms.into_iter().any(|(_, alarm)| alarm == Alarm::Corrupt) {
                Err("alarm activated: CORRUPT".into())
            } else {
                isolation(server).map_or(Ok(()), Err)
            }
        }
        Check::SerializableRead => read(server, true).await,
        Check::LinearizableRead => read(server, false).await,
        Check::NonLearner => {
            if server.store.status().is_learner {
                Err("not supported for learner".into())
            } else {
                Ok(())
            }
        }
    }
}

/// The values of a query parameter. It may have no value (`?verbose`) and may occur several times.
pub(super) fn values<'a>(query: &'a str, name: &'a str) -> impl Iterator<Item = &'a str> {
    query.split('&').filter_map(move |pair| {
        let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
        (key == name).then_some(value)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_repeat_and_stand_alone() {
        let all = |query, name| values(query, name).collect::<Vec<_>>();
        assert_eq!(all("exclude=NOSPACE&verbose&exclude=CORRUPT", "exclude"), ["NOSPACE", "CORRUPT"]);
        assert_eq!(all("exclude=NOSPACE&verbose", "verbose"), [""]);
        assert!(all("", "verbose").is_empty());
    }
}

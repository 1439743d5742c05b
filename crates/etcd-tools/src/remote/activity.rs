//! Finds out from the metrics of etcd's members whether they have clients. etcd's API does not tell.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use kontiki_api::rpc::Member;
use kontiki_etcd_client::Context;
use kontiki_etcd_client::http::Request;
use kontiki_etcd_recovery::standby::Activity;
use tokio::time::timeout;

/// A member that takes longer to respond counts as stalled.
pub const TIMEOUT: Duration = Duration::from_secs(2);

/// The services through which clients use keys and leases.
const SERVICES: [&str; 5] =
    ["etcdserverpb.KV", "etcdserverpb.Watch", "etcdserverpb.Lease", "v3lockpb.Lock", "v3electionpb.Election"];

/// The beginnings of the metrics that are read.
const METRICS: [&str; 3] = ["grpc_server_", "etcd_server_id", "etcd_http_received_total"];

/// What the metrics of one member show.
#[derive(Debug, Default, PartialEq, Eq)]
struct Counts {
    streams: u64,
    requests: u64,
    member_lists: u64,
    v2_requests: u64,
}

/// Asks these endpoints. `expected` has those that must not stay silent, and gets those that respond. The others get only
/// `patience`. `members` is empty if they are not known.
pub async fn of(
    context: &Context,
    members: &[Member],
    endpoints: &[String],
    expected: &RefCell<BTreeMap<String, Option<u64>>>,
    patience: Duration,
) -> Activity {
    let limit_for = |endpoint: &String| if expected.borrow().contains_key(endpoint) { TIMEOUT } else { patience };
    let ask = |endpoint| context.http(endpoint, Request::get("/metrics", 2 * TIMEOUT));
    let responses = join_all(endpoints.iter().map(|endpoint| timeout(limit_for(endpoint), ask(endpoint)))).await;
    let mut expected = expected.borrow_mut();
    let mut seen: BTreeMap<u64, Counts> = BTreeMap::new();
    let mut stalled = Vec::new();
    let mut rooms = Vec::new();
    let mut rooms_behind_fence = Vec::new();
    for (endpoint, response) in endpoints.iter().zip(responses) {
        let Ok(response) = response else {
            stalled.push(endpoint.clone());
            continue;
        };
        // A member can have several endpoints, and an advertised one can lead to another server.
        let is_member = |id: u64| members.is_empty() || members.iter().any(|member| member.id == id);
        let Ok(response) = response else { continue };
        if let Some((id, counts)) = counts_in(&response.body).filter(|(id, _)| is_member(*id)) {
            rooms.extend(room(&response.body));
            rooms_behind_fence.extend(room_behind_fence(&response.body));
            expected.insert(endpoint.clone(), Some(id));
            seen.insert(id, counts);
        }
    }
    stalled.retain(|endpoint| expected.get(endpoint).is_some_and(|id| id.is_none_or(|id| !seen.contains_key(&id))));
    let unseen = members.iter().filter(|member| !seen.contains_key(&member.id));
    Activity {
        members: seen.len(),
        unseen: unseen.flat_map(|member| member.client_urls.first().cloned()).collect(),
        stalled,
        streams: seen.values().map(|counts| counts.streams).sum(),
        requests: seen.values().map(|counts| counts.requests).sum(),
        room_behind_fence: rooms_behind_fence.into_iter().min(),
        room: rooms.into_iter().min(),
        // This command has made one request to get `members`.
        member_lists: seen.values().map(|counts| counts.member_lists).sum::<u64>().saturating_sub(1),
        v2_requests: seen.values().map(|counts| counts.v2_requests).sum(),
    }
}

fn after<'m>(metrics: &'m str, start: &str) -> Option<&'m str> {
    metrics.lines().find_map(|line| line.strip_prefix(start))
}

/// The bytes by which a member is below its quota, if it has one.
fn room(metrics: &str) -> Option<u64> {
    let gauge = |start: &str| after(metrics, start)?.parse::<f64>().ok();
    let quota = gauge("etcd_server_quota_backend_bytes ").filter(|quota| *quota > 0.0)?;
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "less than nothing becomes zero")]
    Some((quota - gauge("etcd_mvcc_db_total_size_in_bytes ")?) as u64)
}

/// The same, unless the member's NOSPACE alarm leaves a fence in place, as it does from etcd 3.6 on.
fn room_behind_fence(metrics: &str) -> Option<u64> {
    let version = after(metrics, "etcd_server_version{server_version=\"")?;
    room(metrics).filter(|_| ["3.4.", "3.5."].iter().any(|start| version.starts_with(start)))
}

fn label<'l>(labels: &'l str, name: &str) -> Option<&'l str> {
    labels.split(',').find_map(|pair| pair.strip_prefix(name)?.strip_prefix("=\"")?.strip_suffix('"'))
}

/// The member's ID and its counts. None if the text lacks either.
fn counts_in(metrics: &str) -> Option<(u64, Counts)> {
    let mut id = None;
    let mut started = None;
    let mut handled = 0;
    let mut counts = Counts::default();
    let is_wanted = |line: &&str| METRICS.iter().any(|start| line.starts_with(start));
    for line in metrics.lines().filter(is_wanted) {
        let Some((name, rest)) = line.split_once('{') else { continue };
        let Some((labels, value)) = rest.rsplit_once("} ") else { continue };
        #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "counters are whole and positive")]
        let count = value.parse::<f64>().ok()? as u64;
        match name {
            "etcd_server_id" => id = u64::from_str_radix(label(labels, "server_id")?, 16).ok(),
            "etcd_http_received_total" => counts.v2_requests += count,
            "grpc_server_started_total" if label(labels, "grpc_method") == Some("MemberList") => {
                counts.member_lists += count;
            }
            _ => {}
        }
        if !label(labels, "grpc_service").is_some_and(|service| SERVICES.contains(&service)) {
            continue;
        }
        let streams = if label(labels, "grpc_type") == Some("unary") { 0 } else { count };
        match name {
            "grpc_server_started_total" => *started.get_or_insert(0) += streams,
            "grpc_server_handled_total" => handled += streams,
            "grpc_server_msg_received_total" => counts.requests += count,
            _ => {}
        }
    }
    Some((id?, Counts { streams: u64::saturating_sub(started?, handled), ..counts }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_quota_of_an_etcd_before_3_6_endangers_a_fence() {
        let room = |version: &str, quota: &str| {
            room_behind_fence(&format!(
                "etcd_server_version{{server_version=\"{version}\"}} 1\netcd_server_quota_backend_bytes {quota}\n\
                 etcd_mvcc_db_total_size_in_bytes 7.5e+06\n"
            ))
        };
        assert_eq!([room("3.5.21", "8e+06"), room("3.4.1", "1")], [Some(500_000), Some(0)]);
        assert_eq!([room("3.6.0", "8e+06"), room("3.5.21", "-1")], [None, None]);
    }

    #[test]
    fn only_the_streams_and_requests_of_clients_count() {
        let line = |name: &str, service: &str, kind: &str, value: &str| {
            format!(
                "grpc_server_{name}_total{{grpc_service=\"etcdserverpb.{service}\",grpc_type=\"{kind}\"}} {value}\n"
            )
        };
        let id = "etcd_server_id{server_id=\"1f\"} 1\n";
        let counters = [
            line("started", "Watch", "bidi_stream", "5"),
            line("handled", "Watch", "bidi_stream", "3"),
            line("started", "KV", "unary", "9"),
            line("started", "Maintenance", "server_stream", "1"),
            line("msg_received", "KV", "unary", "1.000001e+06"),
            line("msg_received", "Maintenance", "unary", "7"),
            "grpc_server_started_total{grpc_method=\"MemberList\",grpc_service=\"etcdserverpb.Cluster\"} 4\n"
                .to_owned(),
            "etcd_http_received_total{method=\"GET\"} 6\n".to_owned(),
        ]
        .concat();
        let counts = Counts { streams: 2, requests: 1_000_001, member_lists: 4, v2_requests: 6 };
        assert_eq!(counts_in(&(counters.clone() + id)), Some((31, counts)));
        assert_eq!(counts_in(&counters), None);
        assert_eq!(counts_in(id), None, "a server without these counters must not look unused");
    }
}

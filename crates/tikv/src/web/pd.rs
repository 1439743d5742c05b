//! The parts of PD's and TiKV's HTTP interfaces that clients, their tests and the scripts of operators use.

use bytes::Bytes;
use http::{Response, StatusCode};
use kontiki_shards::{
    ClusterStatus, Level, Placement, RangeId, RangeInfo, Request as StoreRequest, Response as StoreResponse, StoreInfo,
};
use kontiki_shards::{Span, StoreId, StoreState, StoreStatus};
use serde_json::{Value, json};

use crate::operator::keys;
use crate::services::placement::members::TIKV_VERSION;
use crate::shared::Server;
use crate::web::responses::{self, Refusal};

/// Clients choose their API version by this. A store serves both versions, and names the newer one.
pub(super) fn config() -> Response<Bytes> {
    responses::json(StatusCode::OK, &json!({ "storage": { "api-version": 2, "enable-ttl": true } }))
}

/// Answers a path after `/pd/api/v1/`. Every store is also a member of PD.
pub(super) async fn answer(server: &Server, path: &str, query: &str) -> Result<Response<Bytes>, Refusal> {
    let cluster = async || responses::cluster(&server.store).await;
    let number = |text: &str| text.parse::<u64>().map_err(|_| Refusal::invalid("the path must end with a number"));
    let missing = |what: String| Refusal::new(StatusCode::NOT_FOUND, format!("{what} not found"));
    let body = match path.trim_end_matches('/').rsplit_once('/').unwrap_or((path.trim_end_matches('/'), "")) {
        ("ping", "") => return Ok(responses::typed(StatusCode::OK, "text/plain; charset=utf-8", "")),
        ("version" | "status", "") => json!({ "version": format!("v{TIKV_VERSION}") }),
        ("config", "cluster-version") => TIKV_VERSION.into(),
        ("cluster", "") => json!({ "id": server.store.cluster(), "max_peer_count": cluster().await?.replicas }),
        ("config", "") => {
            json!({ "replication": replication(server, &cluster().await?), "cluster-version": TIKV_VERSION })
        }
        ("config", "replicate") => replication(server, &cluster().await?),
        ("health", "") => {
            let healthy = |store: &StoreStatus| with(member(store), "health", store.is_up);
            present(&cluster().await?).map(healthy).collect()
        }
        ("leader", "") => leader(&cluster().await?)?,
        ("members", "") => {
            let cluster = cluster().await?;
            let (members, leader): (Value, _) = (present(&cluster).map(member).collect(), leader(&cluster)?);
            json!({ "header": { "cluster_id": cluster.cluster }, "members": members, "leader": leader, "etcd_leader": leader })
        }
        ("stores", "") => {
            let (states, cluster) = (wanted_states(query)?, cluster().await?);
            let wanted = cluster.stores.iter().filter(|status| states.contains(&status.info.state));
            let stores: Vec<Value> = wanted.map(|status| store(server, status)).collect();
            json!({ "count": stores.len(), "stores": stores })
        }
        ("store", id) => {
            let (id, cluster) = (StoreId(number(id)?), cluster().await?);
            let found = cluster.stores.iter().find(|status| status.info.id == id);
            store(server, found.ok_or_else(|| missing(format!("store {id}")))?)
        }
        ("regions", "") => regions(server.client.ranges(Span::default()).await?.iter()),
        ("regions", "count") => json!({ "count": cluster().await?.ranges }),
        ("regions/store", id) => {
            let id = StoreId(number(id)?);
            regions(server.client.ranges(Span::default()).await?.iter().filter(|range| range.descriptor.has(id)))
        }
        ("region/id", id) => {
            let request = StoreRequest::Placement(Placement::Range(RangeId(number(id)?)));
            let StoreResponse::Ranges(found) = server.client.call(request).await? else {
                return Err(Refusal::unexpected());
            };
            region(found.first().ok_or_else(|| missing(format!("region {id}")))?)
        }
        _ => return Err(Refusal::not_found()),
    };
    Ok(responses::json(StatusCode::OK, &body))
}

/// Reads `state=0&state=2`. As in PD, removed stores are left out unless they are asked for.
fn wanted_states(query: &str) -> Result<Vec<StoreState>, Refusal> {
    let state = |number| match number {
        "0" => Ok(StoreState::Serving),
        "1" => Ok(StoreState::Draining),
        "2" => Ok(StoreState::Removed),
        _ => Err(Refusal::invalid("state must be 0 for Up, 1 for Offline or 2 for Tombstone")),
    };
    let states: Vec<_> =
        query.split('&').filter_map(|pair| pair.strip_prefix("state=")).map(state).collect::<Result<_, _>>()?;
    Ok(if states.is_empty() { vec![StoreState::Serving, StoreState::Draining] } else { states })
}

fn with(mut object: Value, name: &str, value: impl Into<Value>) -> Value {
    object[name] = value.into();
    object
}

fn present(cluster: &ClusterStatus) -> impl Iterator<Item = &StoreStatus> {
    cluster.stores.iter().filter(|store| store.info.state != StoreState::Removed)
}

fn member(store: &StoreStatus) -> Value {
    let StoreInfo { id, client_url, peer_url, .. } = &store.info;
    json!({ "name": format!("store-{id}"), "member_id": id, "peer_urls": [peer_url], "client_urls": [client_url] })
}

/// Start scripts wait until this succeeds.
fn leader(cluster: &ClusterStatus) -> Result<Value, Refusal> {
    let leader = present(cluster).find(|store| Some(store.info.id) == cluster.placement.leader && store.is_up);
    leader
        .map(member)
        .ok_or_else(|| Refusal::new(StatusCode::SERVICE_UNAVAILABLE, "no leader: the placement service has no quorum"))
}

fn replication(server: &Server, cluster: &ClusterStatus) -> Value {
    let policy = server.store.policy();
    let is_used = |level: &Level| present(cluster).any(|store| policy.labels(store.info.id).get(*level).is_some());
    let labels: Vec<&str> = Level::ALL.into_iter().filter(is_used).map(Level::name).collect();
    json!({ "max-replicas": cluster.replicas, "location-labels": labels.join(",") })
}

fn regions<'r>(ranges: impl Iterator<Item = &'r RangeInfo>) -> Value {
    let regions: Vec<Value> = ranges.map(region).collect();
    json!({ "count": regions.len(), "regions": regions })
}

fn region(range: &RangeInfo) -> Value {
    let descriptor = &range.descriptor;
    let peer =
        |store: &StoreId| json!({ "id": store, "store_id": store, "is_learner": descriptor.learners.contains(store) });
    json!({
        "id": descriptor.id,
        "start_key": keys::hex(&descriptor.span.start).to_uppercase(),
        "end_key": keys::hex(&descriptor.span.end).to_uppercase(),
        "epoch": { "conf_ver": descriptor.epoch.members, "version": descriptor.epoch.version },
        "peers": descriptor.voters.iter().chain(&descriptor.learners).map(peer).collect::<Value>(),
        "leader": range.leader.as_ref().map_or_else(|| json!({}), peer),
        "approximate_size": range.bytes.div_ceil(1 << 20), // in MiB
    })
}

fn store(server: &Server, store: &StoreStatus) -> Value {
    let (state, name) = match store.info.state {
        StoreState::Serving if store.is_up => (0, "Up"),
        StoreState::Serving if u128::from(store.silent_ms) >= server.store.dead_after().as_millis() => (0, "Down"),
        StoreState::Serving => (0, "Disconnected"),
        StoreState::Draining => (1, "Offline"),
        StoreState::Removed => (2, "Tombstone"),
    };
    let StoreInfo { id, client_url: url, .. } = &store.info;
    let address = url.split_once("://").map_or(&url[..], |(_, address)| address);
    let labels: Value =
        server.store.policy().labels(*id).all().map(|(key, value)| json!({ "key": key, "value": value })).collect();
    let (capacity, available) = server.store.space_of(*id).map_or((0, 0), |space| (space.capacity, space.available));
    json!({
        "store": {
            "id": id,
            "address": address,
            "status_address": address,
            "labels": labels,
            "version": TIKV_VERSION,
            "state": state,
            "state_name": name,
        },
        "status": {
            "capacity": size(capacity),
            "available": size(available),
            "used_size": size(store.load.bytes),
            "leader_count": store.leaders,
            "region_count": store.replicas,
            "region_size": store.load.bytes.div_ceil(1 << 20),
        },
    })
}

/// A size in the form that PD writes and its tools read, such as `1.5GiB`.
fn size(bytes: u64) -> String {
    const UNITS: [&str; 7] = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
    let power = bytes.max(1).ilog(1024);
    format!("{}{}", (bytes as f64 / 1024_u64.pow(power) as f64 * 100.0).round() / 100.0, UNITS[power as usize])
}

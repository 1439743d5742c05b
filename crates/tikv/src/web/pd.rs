//! The parts of PD's and TiKV's HTTP interfaces that clients and their tests use.

use bytes::Bytes;
use http::{Request, Response, StatusCode};
use kontiki_shards::{RangeInfo, Request as StoreRequest, Response as StoreResponse};
use kontiki_shards::{Span, Steer, StoreId, StoreState, StoreStatus};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::operator::keys;
use crate::shared::Server;
use crate::web::guard;
use crate::web::responses::{self, Refusal};

/// Clients choose their API version by this. A store serves both versions, and names the newer one.
pub(super) fn config() -> Response<Bytes> {
    responses::json(StatusCode::OK, &json!({ "storage": { "api-version": 2, "enable-ttl": true } }))
}

pub(super) async fn regions(server: &Server) -> Result<Response<Bytes>, Refusal> {
    let regions: Vec<Value> = server.client.ranges(Span::default()).await?.iter().map(region).collect();
    Ok(responses::json(StatusCode::OK, &json!({ "count": regions.len(), "regions": regions })))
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

/// As in PD, removed stores are left out.
pub(super) async fn stores(server: &Server) -> Result<Response<Bytes>, Refusal> {
    let cluster = responses::cluster(&server.store).await?;
    let stores: Vec<Value> = cluster.stores.iter().filter_map(store).collect();
    Ok(responses::json(StatusCode::OK, &json!({ "count": stores.len(), "stores": stores })))
}

fn store(store: &StoreStatus) -> Option<Value> {
    let (state, name) = match store.info.state {
        StoreState::Serving => (0, if store.is_up { "Up" } else { "Disconnected" }),
        StoreState::Draining => (1, "Offline"),
        StoreState::Removed => return None,
    };
    let url = &store.info.client_url;
    let address = url.split_once("://").map_or(&url[..], |(_, address)| address);
    Some(json!({
        "store": { "id": store.info.id, "address": address, "status_address": address, "state": state, "state_name": name },
        "status": {
            "leader_count": store.leaders,
            "region_count": store.replicas,
            "region_size": store.load.bytes.div_ceil(1 << 20),
        },
    }))
}

/// Keyspaces have no settings here, so PD's `config` is ignored.
#[derive(Deserialize)]
struct NewKeyspace {
    name: String,
}

pub(super) async fn create_keyspace(server: &Server, request: &Request<Bytes>) -> Result<Response<Bytes>, Refusal> {
    let NewKeyspace { name } = guard::admit(request, &server.store.stores().borrow())?;
    match server.client.call(StoreRequest::Steer(Steer::CreateKeyspace(name.clone()))).await? {
        StoreResponse::Number(id) => {
            Ok(responses::json(StatusCode::OK, &json!({ "id": id, "name": name, "state": "ENABLED" })))
        }
        _ => Err(Refusal::unexpected()),
    }
}

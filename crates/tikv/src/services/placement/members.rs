//! The stores, which are also the members of placement, and the keyspaces.

use bytes::Bytes;
use kontiki_shards::{ClusterStatus, GcManagement, Keyspace, Placement, Policy, Right, Scope, StoreState, StoreStatus};
use kontiki_tikv_api::keyspacepb::{self, KeyspaceMeta, KeyspaceMetaExtension, KeyspaceState};
use kontiki_tikv_api::metapb::{self, NodeState};
use kontiki_tikv_api::pdpb::{self, ErrorType, Member, ServiceMode};
use prost::Message as _;
use tokio::time::{Instant, sleep};
use tonic::Status;

use crate::access::Session;
use crate::operator::reshape;
use crate::services::outcome::{cluster, fresh_cluster, number, status};
use crate::services::placement::header::{checked, failed, ours};
use crate::services::placement::regions::{LEADER_TIMEOUT, LOOK_AGAIN};

/// The release of TiKV whose behaviour clients may expect. Some choose their features by it.
pub(crate) const TIKV_VERSION: &str = "8.5.0";

/// Every store answers everything, but the leader of placement has the timestamps without a further hop.
///
/// Clients stay with the first leader that they are told of. So a store that knows none says so, and they ask another one.
pub(crate) async fn members(
    server: &Session<'_>,
    request: pdpb::GetMembersRequest,
) -> Result<pdpb::GetMembersResponse, Status> {
    let header = checked(server, request.header)?;
    let until = Instant::now() + LEADER_TIMEOUT;
    loop {
        let cluster = cluster(server).await?;
        let present = || cluster.stores.iter().filter(|store| store.info.state != StoreState::Removed);
        let leader = present().find(|store| Some(store.info.id) == cluster.placement.leader && store.is_up).map(member);
        if leader.is_some() {
            let members = present().map(member).collect();
            return Ok(pdpb::GetMembersResponse { header, members, etcd_leader: leader.clone(), leader });
        }
        if Instant::now() >= until {
            let text = format!(
                "no leader: store {} cannot reach the leader of the placement service; try another store",
                cluster.store
            );
            return Err(Status::unavailable(text));
        }
        sleep(LOOK_AGAIN).await;
    }
}

fn member(store: &StoreStatus) -> Member {
    Member {
        name: format!("store-{}", store.info.id),
        member_id: store.info.id.0,
        peer_urls: vec![store.info.peer_url.clone()],
        client_urls: vec![store.info.client_url.clone()],
    }
}

pub(crate) fn cluster_info(server: &Session<'_>) -> pdpb::GetClusterInfoResponse {
    pdpb::GetClusterInfoResponse { header: ours(server), service_modes: vec![ServiceMode::PdSvcMode.into()] }
}

pub(crate) fn is_bootstrapped(
    server: &Session<'_>,
    request: pdpb::IsBootstrappedRequest,
) -> Result<pdpb::IsBootstrappedResponse, Status> {
    Ok(pdpb::IsBootstrappedResponse { header: checked(server, request.header)?, bootstrapped: true })
}

pub(crate) async fn new_id(
    server: &Session<'_>,
    request: pdpb::AllocIdRequest,
) -> Result<pdpb::AllocIdResponse, Status> {
    Ok(pdpb::AllocIdResponse { header: checked(server, request.header)?, id: number(server, Placement::NewId).await? })
}

pub(crate) async fn store(
    server: &Session<'_>,
    request: pdpb::GetStoreRequest,
) -> Result<pdpb::DescribedStores, Status> {
    let (header, id) = (checked(server, request.header)?, request.store_id);
    let store = find(server, |cluster| cluster.stores.iter().find(|store| store.info.id.0 == id).cloned()).await?;
    // The Go client looks for these words, and never asks for that store again.
    let missing = || failed(server, ErrorType::Unknown, format!("invalid store ID {id}, not found"));
    Ok(described(server, if store.is_some() { header } else { missing() }, store.as_slice()))
}

pub(crate) async fn stores(
    server: &Session<'_>,
    request: pdpb::GetAllStoresRequest,
) -> Result<pdpb::DescribedStores, Status> {
    let header = checked(server, request.header)?;
    let mut stores = cluster(server).await?.stores;
    stores.retain(|store| !request.exclude_tombstone_stores || store.info.state != StoreState::Removed);
    Ok(described(server, header, &stores))
}

/// Clients choose the nearest replica by the labels.
fn described(
    server: &Session<'_>,
    header: Option<pdpb::ResponseHeader>,
    stores: &[StoreStatus],
) -> pdpb::DescribedStores {
    let policy = server.store.policy();
    let encode = |store: &StoreStatus| {
        let label = |(key, value): (&str, &str)| metapb::StoreLabel { key: key.to_owned(), value: value.to_owned() };
        let more = metapb::StoreExtension { labels: policy.labels(store.info.id).all().map(label).collect() };
        [describe(store).encode_to_vec(), more.encode_to_vec()].concat().into()
    };
    pdpb::DescribedStores { header, stores: stores.iter().map(encode).collect() }
}

fn describe(store: &StoreStatus) -> metapb::Store {
    let url = &store.info.client_url;
    let address = url.split_once("://").map_or(&url[..], |(_, address)| address).trim_end_matches('/');
    let (state, node_state) = match store.info.state {
        StoreState::Serving => (metapb::StoreState::Up, NodeState::Serving),
        StoreState::Draining => (metapb::StoreState::Offline, NodeState::Removing),
        StoreState::Removed => (metapb::StoreState::Tombstone, NodeState::Removed),
    };
    let heard_ms = kontiki_world::time_of_day_ms().saturating_sub(store.silent_ms);
    metapb::Store {
        id: store.info.id.0,
        address: address.to_owned(),
        state: state.into(),
        version: TIKV_VERSION.to_owned(),
        status_address: address.to_owned(),
        last_heartbeat: (heard_ms as i64).saturating_mul(1_000_000),
        node_state: node_state.into(),
    }
}

pub(crate) async fn keyspace(
    server: &Session<'_>,
    request: keyspacepb::LoadKeyspaceRequest,
) -> Result<keyspacepb::DescribedKeyspaces, Status> {
    let (header, name) = (checked(server, request.header)?, &request.name);
    let keyspace = find(server, |cluster| cluster.keyspaces.iter().find(|it| it.name == *name).cloned()).await?;
    if let Some(keyspace) = &keyspace {
        // PD splits when a keyspace is created. Here it waits for a client, because DEFAULT exists even if nobody uses it.
        reshape::split(&server.client, &[keyspace.raw_end()].into(), |_| ()).await.map_err(status)?;
    }
    let keyspaces = keyspace.iter().map(|keyspace| meta(server, keyspace)).collect();
    let missing = || {
        let name: String = name.chars().take(64).collect();
        let text = match server.may(Right::Read(Scope::All)) {
            true => format!(
                "keyspace does not exist: create {name:?} with `kontiki ranges keyspace create`, or use DEFAULT"
            ),
            false => format!("keyspace does not exist, or {}", server.denied(&format!("use {name:?}")).0),
        };
        failed(server, ErrorType::EntryNotFound, text)
    };
    Ok(keyspacepb::DescribedKeyspaces { header: if keyspace.is_some() { header } else { missing() }, keyspaces })
}

pub(crate) async fn keyspaces(
    server: &Session<'_>,
    request: keyspacepb::GetAllKeyspacesRequest,
) -> Result<keyspacepb::DescribedKeyspaces, Status> {
    let header = checked(server, request.header)?;
    let limit = if request.limit == 0 { usize::MAX } else { request.limit as usize };
    let all = fresh_cluster(server).await?.keyspaces;
    let page = all.iter().filter(|keyspace| keyspace.id >= request.start_id).take(limit);
    let keyspaces = page.map(|keyspace| meta(server, keyspace)).collect();
    Ok(keyspacepb::DescribedKeyspaces { header, keyspaces })
}

fn meta(server: &Session<'_>, keyspace: &Keyspace) -> Bytes {
    let named = KeyspaceMeta { id: keyspace.id, name: keyspace.name.clone() };
    [named.encode_to_vec(), keyspace_details(keyspace.id, &server.store.policy()).encode_to_vec()].concat().into()
}

/// During its grace period, a deleted keyspace is disabled, which is the only state from which PD enables a keyspace again.
pub(crate) fn keyspace_details(id: u32, policy: &Policy) -> KeyspaceMetaExtension {
    let state = if policy.deletions.contains_key(&id) { KeyspaceState::Disabled } else { KeyspaceState::Enabled };
    let entry = |management: GcManagement| (GcManagement::CONFIG_KEY.to_owned(), management.name().to_owned());
    let mut config = policy.keyspace_metadata.get(&id).cloned().unwrap_or_default();
    config.extend(policy.gc_management(id).map(entry));
    KeyspaceMetaExtension { state: state.into(), config }
}

/// Looks for something in the cluster. What this store knows may be old, so it catches up before it reports none.
async fn find<T>(server: &Session<'_>, look: impl Fn(&ClusterStatus) -> Option<T>) -> Result<Option<T>, Status> {
    if let Some(found) = look(&cluster(server).await?) {
        return Ok(Some(found));
    }
    Ok(look(&fresh_cluster(server).await?))
}

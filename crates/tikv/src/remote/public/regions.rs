//! Addresses requests to regions. A [`Target`] names only a region's ID, version and store, but TiKV also checks the peer's
//! ID and the bounds of scans, so the regions that the client has been told about are remembered here.

use std::collections::BTreeMap;

use bytes::Bytes;
use kontiki_code_size::ColdSort;
use kontiki_shards::{Descriptor, Epoch, Error, RangeId, RangeInfo, Span, StoreId, Target};
use kontiki_sync::MutexGuard;
use kontiki_tikv_api::errorpb;
use kontiki_tikv_api::kvrpcpb::{ApiVersion, Context};
use kontiki_tikv_api::metapb::{Peer, PeerRole, Region};
use kontiki_txn::key;
use prost::Message;

use super::TikvCluster;
use super::errors::region_error;
use crate::method::Method;
use crate::remote::address::Address;

/// What is known about a cluster. Any of it may be out of date.
#[derive(Debug, Default)]
pub struct Directory {
    pub pd_leader: Option<Address>,
    pub pd_members: Vec<Address>,
    stores: BTreeMap<u64, Address>,
    regions: BTreeMap<u64, Region>,
}

impl Directory {
    /// Remembers a region, unless a newer description is known, and describes it for the client.
    pub fn learn(&mut self, region: Region, leader: Option<Peer>) -> RangeInfo {
        let descriptor = descriptor(&region);
        if self.regions.get(&region.id).is_none_or(|known| epoch(known) <= descriptor.epoch) {
            self.regions.insert(region.id, region);
        }
        let leader = leader.map(|peer| StoreId(peer.store_id)).filter(|store| descriptor.voters.contains(store));
        RangeInfo { descriptor, leader, ..RangeInfo::default() }
    }
}

fn epoch(region: &Region) -> Epoch {
    let epoch = region.region_epoch.unwrap_or_default();
    Epoch { version: epoch.version, members: epoch.conf_ver }
}

pub fn descriptor(region: &Region) -> Descriptor {
    let learner = i32::from(PeerRole::Learner);
    let mut voters: Vec<StoreId> =
        region.peers.iter().filter(|peer| peer.role != learner).map(|peer| StoreId(peer.store_id)).collect();
    voters.cold_sort();
    let span = Span::new(region.start_key.clone(), region.end_key.clone());
    Descriptor { id: RangeId(region.id), span, epoch: epoch(region), voters, ..Descriptor::default() }
}

/// The replica of a region that the client takes for the leader.
pub struct Replica<'c> {
    pub cluster: &'c TikvCluster,
    address: Address,
    region: Region,
    peer: Peer,
}

impl TikvCluster {
    pub(super) fn directory(&self) -> MutexGuard<'_, Directory> {
        self.directory.lock()
    }

    pub(super) async fn leader_of(&self, target: Target) -> Result<Replica<'_>, Error> {
        let not_found = || Error::RangeNotFound { range: target.range };
        let store = target.store.ok_or_else(not_found)?.0;
        let peer_in = |region: &Region| region.peers.iter().find(|peer| peer.store_id == store).copied();

        let known = self.directory().regions.get(&target.range.0).cloned();
        let region = match known.filter(|region| epoch(region).version >= target.version && peer_in(region).is_some()) {
            Some(region) => region,
            None => {
                let region = self.region_by_id(target.range.0).await?.ok_or_else(not_found)?;
                self.directory().learn(region.clone(), None);
                region
            }
        };
        // The client decides which keys belong to the region, so both must mean the same bounds.
        if epoch(&region).version != target.version {
            return Err(Error::EpochNotMatch { current: vec![descriptor(&region)] });
        }
        let peer = peer_in(&region).ok_or_else(not_found)?;

        let known = self.directory().stores.get(&store).cloned();
        let address = match known {
            Some(address) => address,
            None => self.store_address(store).await?,
        };
        self.directory().stores.insert(store, address.clone());
        Ok(Replica { cluster: self, address, region, peer })
    }
}

impl Replica<'_> {
    pub fn context(&self) -> Option<Context> {
        let version = if self.cluster.keyspace.is_some() { ApiVersion::V2 } else { ApiVersion::V1 };
        Some(Context {
            region_id: self.region.id,
            region_epoch: self.region.region_epoch,
            peer: Some(self.peer),
            api_version: version.into(),
            cluster_id: self.cluster.id,
            ..Context::default()
        })
    }

    /// Ends a scan within the region. TiKV rejects a transactional scan that would leave it.
    pub fn scan_end(&self, end: Bytes, is_encoded: bool) -> Bytes {
        clamp(end, &self.region.end_key, is_encoded)
    }

    /// Calls the replica, and turns a region error into the error that makes the client try the right place.
    pub async fn call<R: Message + Default>(
        &self,
        method: Method,
        request: &impl Message,
        region_error_of: fn(&mut R) -> Option<errorpb::Error>,
    ) -> Result<R, Error> {
        let result = self.cluster.call_at(&self.address, method, request).await;
        let mut response = result.inspect_err(|_| self.doubt())?;
        let Some(mut error) = region_error_of(&mut response) else { return Ok(response) };
        self.doubt();
        let current = error.epoch_not_match.iter_mut().flat_map(|mismatch| &mismatch.current_regions);
        for region in current {
            self.cluster.directory().learn(region.clone(), None);
        }
        Err(region_error(error, RangeId(self.region.id)))
    }

    /// The store may have moved, or the peer may have been replaced by one with another ID.
    fn doubt(&self) {
        let mut directory = self.cluster.directory();
        directory.stores.remove(&self.peer.store_id);
        if directory.regions.get(&self.region.id) == Some(&self.region) {
            directory.regions.remove(&self.region.id);
        }
    }
}

fn clamp(end: Bytes, region_end: &Bytes, is_encoded: bool) -> Bytes {
    let limit = if is_encoded { key::decode(region_end).map(|(key, _)| key.into()) } else { Some(region_end.clone()) };
    match limit {
        Some(limit) if !limit.is_empty() && (end.is_empty() || limit < end) => limit,
        Some(_) | None => end,
    }
}

#[cfg(test)]
mod tests {
    use kontiki_tikv_api::metapb::RegionEpoch;

    use super::*;

    #[test]
    fn a_scan_ends_with_its_region() {
        let encoded = Bytes::from(key::encode(b"m"));
        assert_eq!(clamp("z".into(), &encoded, true), "m");
        assert_eq!(clamp(Bytes::new(), &encoded, true), "m");
        assert_eq!(clamp("c".into(), &encoded, true), "c");
        assert_eq!(clamp("z".into(), &"m".into(), false), "m");
        for is_encoded in [false, true] {
            assert_eq!(clamp("z".into(), &Bytes::new(), is_encoded), "z");
        }
    }

    #[test]
    fn peers_are_named_by_their_stores_and_a_stale_description_replaces_no_newer_one() {
        // Role 2 is a voter that is joining.
        let peers = [(70, 5, 0), (71, 3, 2), (72, 4, 1)].map(|(id, store_id, role)| Peer { id, store_id, role });
        let region = |version| Region {
            id: 9,
            region_epoch: Some(RegionEpoch { conf_ver: 1, version }),
            peers: peers.to_vec(),
            ..Region::default()
        };
        let mut directory = Directory::default();
        let info = directory.learn(region(2), Some(peers[0]));
        assert_eq!(info.descriptor.voters, [StoreId(3), StoreId(5)]);
        assert_eq!(info.leader, Some(StoreId(5)));
        assert_eq!(directory.learn(region(1), Some(Peer::default())).leader, None);
        assert_eq!(directory.regions[&9], region(2));
    }
}

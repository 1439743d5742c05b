//! Ranges as regions, and the errors of a store as errors of a region.

use kontiki_shards::{Descriptor, Error, RangeId, RangeInfo, StoreId};
use kontiki_tikv_api::errorpb;
use kontiki_tikv_api::metapb::{Peer, PeerRole, Region, RegionEpoch};

/// A store has at most one replica of a range, so its ID also serves as that of the peer.
fn peer(store: StoreId, role: PeerRole) -> Peer {
    Peer { id: store.0, store_id: store.0, role: role.into() }
}

pub(crate) fn region(range: &Descriptor) -> Region {
    let voters = range.voters.iter().map(|store| peer(*store, PeerRole::Voter));
    let learners = range.learners.iter().map(|store| peer(*store, PeerRole::Learner));
    Region {
        id: range.id.0,
        start_key: range.span.start.clone(),
        end_key: range.span.end.clone(),
        region_epoch: Some(RegionEpoch { conf_ver: range.epoch.members, version: range.epoch.version }),
        peers: voters.chain(learners).collect(),
    }
}

/// The last leader that has reported, if it still votes.
pub(crate) fn leader(range: &RangeInfo) -> Option<Peer> {
    let voters = &range.descriptor.voters;
    range.leader.filter(|store| voters.contains(store)).map(|store| peer(store, PeerRole::Voter))
}

/// How an error reaches a client.
#[derive(Debug, PartialEq)]
pub(crate) enum Failure {
    /// Nothing has changed, and the client knows what to do next.
    Region(Box<errorpb::Error>),
    /// Nothing has changed, and the client should give up.
    Final(String),
    /// The request may have taken effect. This has to be an error of gRPC, because clients believe all others.
    Undetermined(String),
}

/// Translates the error of a request for a range.
pub(crate) fn failure(error: Error, range: RangeId) -> Failure {
    let mut out = errorpb::Error { message: error.to_string(), ..Default::default() };
    let region_id = range.0;
    match error {
        Error::NotLeader { leader, .. } => {
            let leader = leader.map(|store| peer(store, PeerRole::Voter));
            out.not_leader = Some(errorpb::NotLeader { region_id, leader });
        }
        // After this one, clients pause and then try another replica.
        Error::Unavailable(_) => out.not_leader = Some(errorpb::NotLeader { region_id, leader: None }),
        Error::EpochNotMatch { current } => {
            let current_regions = current.iter().map(region).collect();
            out.epoch_not_match = Some(errorpb::EpochNotMatch { current_regions });
        }
        Error::RangeNotFound { .. } => out.region_not_found = Some(errorpb::RegionNotFound { region_id }),
        Error::KeyNotInRange { key, range } => {
            let (start_key, end_key) = (range.span.start, range.span.end);
            out.key_not_in_region = Some(errorpb::KeyNotInRegion { key, region_id, start_key, end_key });
        }
        Error::StoreNotMatch { asked, actual } => {
            out.store_not_match = Some(errorpb::StoreNotMatch { request_store_id: asked.0, actual_store_id: actual.0 });
        }
        Error::TooLarge { bytes, .. } => {
            out.raft_entry_too_large = Some(errorpb::RaftEntryTooLarge { region_id, entry_size: bytes });
        }
        Error::Full { store } => {
            out.disk_full = Some(errorpb::DiskFull { store_id: vec![store.0], reason: out.message.clone() });
        }
        Error::Busy => out.server_is_busy = Some(errorpb::ServerIsBusy { reason: out.message.clone() }),
        Error::Invalid(_) | Error::Storage(_) => return Failure::Final(out.message),
        Error::Unknown(_) => return Failure::Undetermined(out.message),
    }
    Failure::Region(Box::new(out))
}

/// For responses that have no field for the text of an error. This is the only error of a region that all clients report
/// at once, with its message.
pub(crate) fn final_error(message: String) -> errorpb::Error {
    errorpb::Error { message, raft_entry_too_large: Some(errorpb::RaftEntryTooLarge::default()), ..Default::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn region_error(error: Error) -> errorpb::Error {
        let Failure::Region(error) = failure(error, RangeId(7)) else { panic!("it is an error of the region") };
        *error
    }

    #[test]
    fn a_write_that_may_have_happened_is_no_error_of_the_region() {
        assert!(matches!(failure(Error::Unknown("late".into()), RangeId(7)), Failure::Undetermined(_)));
    }

    #[test]
    fn passing_trouble_makes_clients_try_again() {
        let unavailable = region_error(Error::Unavailable("no quorum".into()));
        assert_eq!(unavailable.not_leader, Some(errorpb::NotLeader { region_id: 7, leader: None }));
        assert_eq!(unavailable.message, "no quorum");
        assert!(region_error(Error::Busy).server_is_busy.is_some());
        assert_eq!(region_error(Error::Full { store: StoreId(3) }).disk_full.unwrap().store_id, [3]);
    }

    #[test]
    fn only_a_voter_that_has_reported_is_named_as_the_leader() {
        let descriptor = Descriptor { voters: vec![StoreId(2), StoreId(3)], ..Default::default() };
        for (reported, named) in [(Some(3), Some(3)), (None, None), (Some(9), None)] {
            let range =
                RangeInfo { descriptor: descriptor.clone(), leader: reported.map(StoreId), ..Default::default() };
            assert_eq!(leader(&range).map(|peer| peer.store_id), named);
        }
    }
}

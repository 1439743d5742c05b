//! Detects that a foreign cluster expects one of its members at this member's address, as happens when a single member
//! is restored on its own. The clients and load balancers of that cluster use this address too. The members that
//! `--force-new-cluster` has left behind can also form such a cluster, in which case both sides detect the conflict.

mod probes;

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use kontiki_raft::NodeId;
use kontiki_transport::Stranger;
use tokio::sync::watch;

use self::probes::Probes;
use crate::environment::Dialing;
use crate::error::StopReason;
use crate::link::{ConflictSource, Link};
use crate::membership::addresses;
use crate::status::{Conflict, HISTORY_CONFLICT};
use crate::store::Store;

/// A foreign cluster's claim expires this long after its last connection attempt. This is twice the longest interval
/// between attempts.
pub(crate) const MEMORY: Duration = Duration::from_secs(12);
/// A member that is told it was removed exits, unless a majority confirms within this time that it is still a member.
const APPEAL: Duration = Duration::from_secs(4);
/// The longest time between two checks of whether a claim still stands.
const REVIEW: Duration = Duration::from_secs(1);

/// A removed member that keeps connecting to this member.
struct Caller {
    since: Duration,
    last: Duration,
    boot: u64,
}

/// Runs for as long as the store does. `has_listed_others` is true if `--initial-cluster` names more than this member.
pub(crate) async fn follow(
    store: Store,
    mut strangers: watch::Receiver<Option<Stranger>>,
    has_listed_others: bool,
    dialing: Dialing,
) {
    let link = &store.0.link;
    strangers.mark_changed(); // one may have dialed already
    let (mut foreign, mut removed) = (None, BTreeMap::<NodeId, Caller>::new());
    let mut probes = Probes::default();
    loop {
        let stranger = match tokio::time::timeout(REVIEW, strangers.changed()).await {
            Ok(Ok(())) => strangers.borrow_and_update().clone(),
            Ok(Err(_)) => return,
            Err(_) => None,
        };
        let now = store.0.environment.clock.now();
        match stranger {
            Some(Stranger { identity, .. }) if identity.cluster_id == store.0.identity.cluster_id => {
                // A service manager restarts a removed member repeatedly. Only a process that keeps running has a
                // majority.
                let same = removed.get(&identity.member_id).filter(|caller| caller.boot == identity.boot);
                let since = same.map_or(now, |caller| caller.since);
                removed.insert(identity.member_id, Caller { since, last: now, boot: identity.boot });
            }
            Some(stranger) => {
                // A split brain takes data on both sides.
                let has_data = store.reader().applied().0 > 0;
                if has_data && probes.may_have_data(&stranger, &dialing).await {
                    foreign = Some((stranger, now));
                }
            }
            None => {}
        }
        foreign = foreign.filter(|(stranger, last)| {
            now < *last + MEMORY && !was_replaced(&store, stranger, now.saturating_sub(*last))
        });
        removed.retain(|_, caller| now < caller.last + MEMORY);
        // A cluster of several members was created deliberately, and a forgotten member of its predecessor must not
        // stop it.
        let isolated = has_listed_others && link.configuration.borrow().members().len() == 1;
        let stays = removed.iter().find(|(_, caller)| caller.last >= caller.since + 2 * APPEAL);
        let claim = foreign
            .as_ref()
            .map(|(stranger, _)| Conflict { isolated, text: explain(stranger.identity.cluster_id, isolated) })
            .or_else(|| stays.map(|(id, _)| left_behind(*id)));
        report(link, ConflictSource::Caller, claim);
    }
}

/// Decides what it means when the peer at an address says that this member was removed. Runs for as long as the store does.
pub(crate) async fn appeal(store: Store, mut verdicts: watch::Receiver<String>, removed: StopReason) {
    let link = &store.0.link;
    let mut has_won = false;
    loop {
        let conflict = match tokio::time::timeout(MEMORY, verdicts.changed()).await {
            Ok(Ok(())) => {
                // A removal is committed before any peer reports it, so after this read it would have been applied
                // here.
                let is_confirmed = async || {
                    while store.read_barrier().await.is_err() {
                        tokio::time::sleep(APPEAL / 40).await;
                    }
                    store.member_list().is_ok_and(|list| !list.removed.contains(&store.0.identity.member_id))
                };
                let is_expected = link.removal_waiters.load(Relaxed) > 0; // a client has asked for it here, and waits
                has_won = has_won || (!is_expected && tokio::time::timeout(APPEAL, is_confirmed()).await == Ok(true));
                if !has_won {
                    return link.remove(removed);
                }
                // While a member replays its log, it may dial peers that its cluster has since left behind.
                let address = verdicts.borrow_and_update().clone();
                member_at(&store, &address).map(|_| left_by(&address))
            }
            Ok(Err(_)) => return,
            Err(_) => None,
        };
        has_won = conflict.is_some();
        report(link, ConflictSource::Verdict, conflict);
    }
}

/// The current member of this cluster that is dialed at this address.
fn member_at(store: &Store, address: &str) -> Option<NodeId> {
    store.members().into_iter().find_map(|member| {
        let dialed = addresses(&member.peer_urls, &store.0.identity, member.id);
        dialed.iter().any(|dialed| dialed == address).then_some(NodeId(member.id))
    })
}

/// True if a member of this cluster has taken over the address of a foreign member since that last called, as happens
/// when a new cluster is rolled over an old one.
fn was_replaced(store: &Store, stranger: &Stranger, silent_for: Duration) -> bool {
    let peers = store.0.peers.statistics();
    let successors = stranger.addresses.iter().filter_map(|address| member_at(store, address));
    successors.filter_map(|id| peers.get(&id)?.connected_for).any(|connected_for| connected_for < silent_for)
}

/// Records a conflict, and logs its beginning and its end.
pub(crate) fn report(link: &Link, source: ConflictSource, conflict: Option<Conflict>) {
    match (link.set_conflict(source, conflict.clone()), conflict) {
        (None, Some(Conflict { text, .. })) => tracing::error!("{text}"),
        (Some(_), None) => tracing::info!("split brain cleared: the other cluster is no longer detected"),
        (None, None) | (Some(_), Some(_)) => {}
    }
}

fn left_behind(member: NodeId) -> Conflict {
    let text = format!(
        "{HISTORY_CONFLICT}: split brain: removed member {:x} is part of a separate quorum, which happens when former \
         members come back after --force-new-cluster. Those members may have writes that this cluster lacks. This \
         member keeps serving requests, but the former members do not. No data has been deleted on either side. To \
         continue with this cluster, stop the former members, move their data directories aside, and add them as new \
         members. To continue with the former members' cluster, stop this cluster",
        member.0
    );
    Conflict { isolated: false, text }
}

/// This member stops serving, because clients have the addresses of both clusters and the operator has chosen the other
/// cluster.
fn left_by(address: &str) -> Conflict {
    let text = format!(
        "{HISTORY_CONFLICT}: split brain: the member at {address} reports that this member was removed from the \
         cluster, but this member is still part of a separate quorum. This happens when former members come back after \
         --force-new-cluster. This member has stopped serving requests. No data has been deleted on either side. To \
         continue with the other cluster, stop the members of this cluster, move their data directories aside, and add \
         them to the other cluster as new members. To continue with this cluster, stop the other cluster and wait {} \
         seconds",
        MEMORY.as_secs()
    );
    Conflict { isolated: true, text }
}

fn explain(cluster: u64, isolated: bool) -> String {
    let state = if isolated {
        "This member has stopped serving requests, because it is the only member of its cluster although \
         --initial-cluster lists others"
    } else {
        "This member keeps serving requests"
    };
    format!(
        "{HISTORY_CONFLICT}: split brain: another cluster ({cluster:x}) lists this member's address as one of its \
         members, which happens when only some members are restored. {state}. No data has been deleted on either side. \
         To continue with this cluster, stop the members of the other cluster and wait {} seconds. To continue with \
         the other cluster, move this member's data directory aside, then remove the member from that cluster and add \
         it again",
        MEMORY.as_secs()
    )
}

//! Keeps a member's connections as the membership says: to new members, to members at a new address, and no longer to
//! removed ones, which are told so when they connect.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering::Relaxed;

use kontiki_code_size::CollectTree;
use kontiki_raft::NodeId;

use crate::membership::addresses;
use crate::store::Store;

/// Updates the connections for as long as the store exists.
pub(crate) async fn follow(store: Store) {
    let parts = store.0.clone();
    let own = parts.identity.member_id;
    let mut configuration = parts.link.configuration.subscribe();
    let mut described = parts.link.members_changed.subscribe();
    let mut caught_up = parts.link.caught_up.subscribe();
    let mut told = None;
    // The newest configuration in the log counts before it is applied.
    let mut logged = parts.logged.clone();
    loop {
        let applied = configuration.borrow_and_update().clone();
        logged.take_if(|logged| *logged == applied);
        described.borrow_and_update();
        let is_replaying = !*caught_up.borrow_and_update();
        match store.member_list() {
            // After a forced recovery, the applied state still lists the former members. Dialing them would displace
            // the connections of the original member, if this one is a copy.
            _ if is_replaying && logged.as_ref().is_some_and(|logged| logged.members() == [NodeId(own)]) => {}
            // A state that is being repaired knows nothing, and a new member knows nobody. Then the connections stay as
            // they are.
            _ if parts.link.stateless.load(Relaxed) => {}
            Ok(directory) if directory.members.is_empty() => {}
            Ok(directory) => {
                let mut others = directory.others(own);
                if let Some(Ok(ahead)) = logged.as_ref().map(|logged| store.member_list_of(logged)) {
                    let ahead = ahead.others(own).into_iter().filter(|(id, _)| !directory.removed.contains(id));
                    for (id, urls) in ahead {
                        others.entry(id).or_insert(urls);
                    }
                }
                let dialed = |(id, urls): (&u64, &Vec<String>)| (NodeId(*id), addresses(urls, &parts.identity, *id));
                let peers: Vec<(NodeId, Vec<String>)> = others.iter().map(dialed).collect();
                let removed: BTreeSet<NodeId> = directory.removed.iter().map(|id| NodeId(*id)).collect_set();
                let learns = directory.members.iter().any(|member| member.id == own && member.is_learner);
                parts.link.learner.store(learns, Relaxed);
                let next = Some((peers, removed));
                if next != told {
                    let (peers, removed) = next.clone().unwrap_or_default();
                    parts.peers.set_members(peers, removed);
                    told = next;
                }
            }
            Err(error) => tracing::error!(%error, "cannot read the member list"),
        }
        tokio::select! {
            changed = configuration.changed() => if changed.is_err() { return },
            changed = caught_up.changed() => if changed.is_err() { return },
            changed = described.changed() => if changed.is_err() { return },
        }
    }
}

//! Notices that another cluster expects one of its members at this member's address, as after a restore of one member alone.
//! Its clients and load balancers have this address, too.

use std::time::Duration;

use kontiki_transport::Stranger;
use tokio::sync::watch;

use crate::status::{Conflict, HISTORY_CONFLICT};
use crate::store::Store;

/// A claim ends this long after the last dial. That is twice the longest time between two.
const MEMORY: Duration = Duration::from_secs(12);

/// Runs for as long as the store does. `has_listed_others` is true if `--initial-cluster` names more than this member.
pub(crate) async fn follow(store: Store, mut strangers: watch::Receiver<Option<Stranger>>, has_listed_others: bool) {
    let link = &store.0.link;
    strangers.mark_changed(); // one may have dialed already
    loop {
        let claim = match tokio::time::timeout(MEMORY, strangers.changed()).await {
            Ok(Ok(())) => strangers.borrow_and_update().as_ref().map(|stranger| stranger.identity.cluster_id),
            Ok(Err(_)) => return,
            Err(_) => None,
        };
        // A cluster of several members was made on purpose, and a forgotten member of its predecessor must not stop it.
        let isolated = has_listed_others && link.configuration.borrow().members().len() == 1;
        let claim = claim.map(|cluster| Conflict { isolated, text: explain(cluster, isolated) });
        match (link.set_claim(claim.clone()), claim) {
            (None, Some(Conflict { text, .. })) => tracing::error!("{text}"),
            (Some(_), None) => tracing::info!("no other cluster calls this member any more"),
            (None, None) | (Some(_), Some(_)) => {}
        }
    }
}

fn explain(cluster: u64, isolated: bool) -> String {
    let state = if isolated {
        "This member serves nothing, because it is alone although --initial-cluster names others"
    } else {
        "This member goes on"
    };
    format!(
        "{HISTORY_CONFLICT}: cluster {cluster:x} expects one of its members at this member's address, as after a restore of only \
         some members. {state}, and both keep their data. To go on with this cluster, stop the members of the other one, and \
         wait {} seconds. To go on with the other cluster, move the data directory of this member aside, remove the member \
         there and add it again",
        MEMORY.as_secs()
    )
}

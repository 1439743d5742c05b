//! Logs the default tenant's leader changes. Those of thousands of other tenants would flood the log.

use crate::store::Store;

/// Runs for as long as the store does.
pub(crate) async fn report(store: Store) {
    let mut leadership = store.leadership();
    let mut reported = None;
    loop {
        let now = *leadership.borrow_and_update();
        if now.leader != reported {
            match now.leader {
                Some(leader) => tracing::info!(leader = format!("{leader:x}"), term = now.term, "a leader was elected"),
                None => tracing::info!(term = now.term, "this member has no leader"),
            }
            reported = now.leader;
        }
        if leadership.changed().await.is_err() {
            return;
        }
    }
}

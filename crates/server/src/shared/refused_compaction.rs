//! Compacts for a Kubernetes API server that cannot, because its tenant is full.
//!
//! API servers agree on who compacts by writing the key `compact_rev_key`, and compact only after that write. A full
//! store rejects it, so the history that fills the store would stay forever.

use std::time::{Duration, Instant};

use kontiki_kv::{RequestOp, TxnRequest};
use kontiki_store::Store;
use kontiki_sync::Mutex;

const KEY: &[u8] = b"compact_rev_key";
/// Several API servers can try at almost the same moment. Their watches and paginated lists still need this much history.
const HISTORY_MIN: Duration = Duration::from_secs(5);

/// Whether this is the transaction with which an API server begins a compaction.
pub(crate) fn begins_compaction(request: &TxnRequest) -> bool {
    matches!(&request.success[..], [RequestOp::Put(put)] if put.key == KEY)
}

/// When such a transaction was last rejected for lack of space, and the tenant's revision at that time.
#[derive(Debug, Default)]
pub(crate) struct RefusedCompaction(Mutex<Option<(Instant, i64)>>);

impl RefusedCompaction {
    /// Notes an attempt, and returns the revision of the previous one. An attempt that follows too soon is ignored.
    fn advance(&self, revision: i64) -> Option<i64> {
        let mut last = self.0.lock();
        if last.is_some_and(|(time, _)| time.elapsed() < HISTORY_MIN) {
            return None;
        }
        last.replace((Instant::now(), revision)).map(|(_, previous)| previous)
    }

    /// Compacts up to the revision of the previous attempt, as the API server does. `store` acts for the API server, so
    /// this needs the same permission as its own compaction.
    pub async fn make_up(&self, store: &Store) {
        let reader = store.reader();
        let Some(previous) = self.advance(reader.revision()).filter(|previous| *previous > reader.compacted()) else {
            return;
        };
        let tenant_id = store.status().cluster_id;
        match store.compact(previous, false).await {
            Ok(_) => tracing::info!(
                revision = previous,
                tenant_id = format!("{tenant_id:x}"),
                "compacted the history for a Kubernetes API server, whose own compaction fails while the tenant is full"
            ),
            Err(error) => tracing::debug!(%error, "cannot compact the history for a Kubernetes API server"),
        }
    }
}

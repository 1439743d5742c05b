//! Compacts for a Kubernetes API server that cannot, because the store is full.
//!
//! API servers agree on who compacts by writing the key `compact_rev_key`, and compact only after that write. A full
//! store rejects it, so the history that fills the store would stay forever.

use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

use kontiki_kv::{RequestOp, TxnRequest};
use kontiki_store::Store;

const KEY: &[u8] = b"compact_rev_key";

/// Whether this is the transaction with which an API server begins a compaction.
pub(crate) fn begins_compaction(request: &TxnRequest) -> bool {
    matches!(&request.success[..], [RequestOp::Put(put)] if put.key == KEY)
}

/// The store's revision when such a transaction was last rejected for lack of space. Zero if none was.
#[derive(Debug, Default)]
pub(crate) struct RefusedCompaction(AtomicI64);

impl RefusedCompaction {
    /// Compacts up to the revision of the previous attempt, as the API server does. `store` acts for the API server, so
    /// this needs the same permission as its own compaction.
    pub async fn make_up(&self, store: &Store) {
        let reader = store.reader();
        let previous = self.0.swap(reader.revision(), Relaxed);
        if previous <= reader.compacted().max(0) {
            return;
        }
        let cluster_id = store.status().cluster_id;
        match store.compact(previous, false).await {
            Ok(_) => tracing::info!(
                revision = previous,
                cluster_id = format!("{cluster_id:x}"),
                "compacted the history for a Kubernetes API server, whose own compaction fails while the store is full"
            ),
            Err(error) => tracing::debug!(%error, "cannot compact the history for a Kubernetes API server"),
        }
    }
}

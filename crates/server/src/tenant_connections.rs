//! Limits the connections of each tenant.

use std::collections::BTreeMap;
use std::sync::Arc;

use kontiki_sync::Mutex;

/// The numbers of connections by tenant, so that one tenant cannot take all.
#[derive(Debug)]
pub(crate) struct TenantConnections {
    counts: Mutex<BTreeMap<String, usize>>,
    most: usize,
}

/// Counts a connection until it is dropped.
struct Counted(Arc<TenantConnections>, String);

impl TenantConnections {
    pub fn new(most: usize) -> TenantConnections {
        TenantConnections { counts: Mutex::default(), most }
    }

    /// Counts a connection toward an [account](crate::identity::Identifier::account). None if that has too many.
    pub fn enter(self: &Arc<TenantConnections>, account: Option<String>) -> Option<Box<dyn Send>> {
        let Some(name) = account else { return Some(Box::new(())) };
        let mut counts = self.counts.lock();
        let count = counts.entry(name.clone()).or_default();
        if *count == self.most {
            return None;
        }
        *count += 1;
        if *count == self.most {
            tracing::warn!(
                tenant = name,
                most = self.most,
                "a tenant has reached its connection limit (--tenant-max-connections); rejecting new connections"
            );
        }
        Some(Box::new(Counted(Arc::clone(self), name)))
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        let mut counts = self.0.counts.lock();
        match counts.get_mut(&self.1) {
            Some(count @ 2..) => *count -= 1,
            Some(_) | None => drop(counts.remove(&self.1)),
        }
    }
}

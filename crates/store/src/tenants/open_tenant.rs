//! A handle with which the change log follows a tenant without keeping it open.

use std::sync::{Arc, Weak};

use tokio::sync::watch;

use crate::store::{Parts, Store};
use crate::upkeep::Task;
use crate::watch::{OnError, WatchStream};

/// Is called whenever a tenant is opened, and must not wait. The task that it returns runs until the tenant is closed.
pub type Observer = Box<dyn Fn(OpenTenant) -> Task + Send + Sync>;

/// One period in which a tenant is open at this member.
#[derive(Clone, Debug)]
pub struct OpenTenant {
    /// The tenant's ID.
    pub id: u64,
    /// False if the tenant may still have to apply entries that were committed before this process started.
    pub has_caught_up: bool,
    /// True if the tenant was opened before the observer was registered, and so may have changed unobserved.
    pub is_observed_late: bool,
    pub(super) parts: Weak<Parts>,
    pub(super) closed: watch::Receiver<bool>,
}

impl OpenTenant {
    /// The store, unless it has been closed. The tenant stays open for as long as the result exists.
    #[must_use]
    pub fn store(&self) -> Option<Store> {
        let is_closed = *self.closed.borrow();
        self.parts.upgrade().filter(|_| !is_closed).map(Store::of)
    }

    /// A watch stream that lets the tenant become dormant, unlike [`Store::watch_stream`].
    #[must_use]
    pub fn watch_stream(&self) -> Option<WatchStream> {
        let store = self.store()?;
        let tenant = self.clone();
        let failed = OnError(Arc::new(move |error| {
            if let Some(store) = tenant.store() {
                store.read_failed(error);
            }
        }));
        let parts = &store.0;
        Some(parts.link.watch_stream(parts.environment.clock.clone(), parts.progress_interval, failed))
    }
}

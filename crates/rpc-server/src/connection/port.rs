//! What the connections of one listener share.

use std::sync::Arc;

use kontiki_tls::Acceptor;
use tokio::sync::watch;

use crate::counters::ConnectionCounters;
use crate::service::Service;
use crate::settings::Settings;

/// A listener's settings and its service.
pub(crate) struct Port {
    pub(crate) tls: Option<Arc<Acceptor>>,
    pub(crate) settings: Settings,
    pub(crate) service: Box<dyn Service>,
    pub(crate) counters: Arc<ConnectionCounters>,
    pub(crate) stopping: watch::Receiver<bool>,
}

impl Port {
    /// Returns when the server stops.
    pub(crate) async fn stopped(&self) {
        // An error means that the sender was dropped, so the server has stopped as well.
        drop(self.stopping.clone().wait_for(|stopping| *stopping).await);
    }
}

//! Who does what: the audit log, and the ranking of the busiest clients. Each store describes its own requests to these.

mod audit_log;
mod busiest;
mod ranking;
mod record;

use std::net::SocketAddr;
use std::sync::Arc;

pub use audit_log::{AuditLog, AuditSettings};
pub use busiest::{Busiest, TopError, TopQuery};
pub use ranking::{Ranking, Sample, Sampler};
pub use record::{Change, Entry, Kind};

/// All that is interested in a server's calls.
#[derive(Debug, Default)]
pub struct Observers {
    /// The audit log, if it is enabled.
    pub audit: Option<Arc<AuditLog>>,
    /// The samples for `/debug/top`.
    pub busiest: Sampler<Busiest>,
}

/// Who has sent a request.
#[derive(Clone, Copy, Debug, Default)]
pub struct Origin<'a> {
    /// `None` for the default tenant, and in the sharded store.
    pub tenant: Option<&'a str>,
    /// The authenticated user, or the client for which another store has forwarded the request.
    pub user: Option<&'a Arc<str>>,
    /// The common name in the connection's certificate.
    pub certificate: Option<&'a Arc<str>>,
    /// A Unix socket has none.
    pub address: Option<SocketAddr>,
}

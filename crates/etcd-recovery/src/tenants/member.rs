//! What the backups of tenants need from the member that they run in.

use std::sync::Arc;
use std::time::Duration;

use kontiki_backups::scheduler::Schedule;
use kontiki_store::tenants::Host;

/// The member in which the backups of tenants are made.
pub trait Member: Send + Sync {
    fn id(&self) -> u64;
    /// The ID of the cluster and that of its lineage, once the member knows them.
    fn cluster(&self) -> Option<(u64, u64)>;
    fn process(&self) -> &kontiki_backups::Host;
    fn schedule(&self) -> &Schedule;
    /// None until the cluster has tenants.
    fn tenants(&self) -> Option<Arc<Host>>;
    /// True if the member also makes the backups of tenants that it does not lead.
    fn by_all(&self) -> bool;
    /// The members whose backups this one must not remove.
    fn other_writers(&self) -> Vec<u64>;
    fn is_stopping(&self) -> bool;
    /// Waits for some time. Returns false, and at once, when the member stops.
    fn pause(&self, time: Duration) -> bool;
    /// Logs and counts a failure.
    fn failed(&self, what: &str, problem: &dyn std::fmt::Display);
}

//! What the backups of tenants need from the member that they run in.

use std::sync::Arc;
use std::time::Duration;

use kontiki_backups::heads::Ownership;
use kontiki_backups::scheduler::Schedule;
use kontiki_store::tenants::Host;

use crate::error::BackupError;
use crate::repository::Repository;

/// The member in which the backups of tenants are made.
pub trait Member: Send + Sync {
    fn id(&self) -> u64;
    /// The ID of the cluster and that of its lineage, once the member knows them.
    fn cluster(&self) -> Option<(u64, u64)>;
    /// The number of the branch to which this member has last written backups of the default tenant.
    fn default_branch(&self) -> Option<u32>;
    /// False while the default tenant's directories get no heads.
    fn has_default_timelines(&self) -> bool;
    /// Whether the default tenant descends from the heads of a directory.
    fn default_ownership(&self, repository: &Repository) -> Result<Ownership, BackupError>;
    /// Leaves a head there that no copy of the cluster descends from.
    fn take_default(&self, repository: &Repository) -> Result<Ownership, BackupError>;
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

//! Forced recovery from several survivors: `kontiki recover`.
//!
//! Each tenant is a Raft group of its own, so after a lost quorum no single survivor has to be ahead in all of them.
//! This module reads the data directories of the stopped survivors, and writes a new one with the newest copy of every
//! group. Each log ends with a configuration in which the recovered member is the only voter, which is the entry that
//! `--force-new-cluster` would have appended. The survivors are only read, so a recovery can always be repeated.
//!
//! | file | what it does |
//! |---|---|
//! | `member` | creates the data directory, recovers the default tenant, and completes the directory atomically |
//! | `tenants` | recovers the tenant directory, and then the tenants that it lists |
//! | `lineage` | checks that the survivors belong to one cluster |
//! | `sources` | reads the survivors' logs and state files |
//! | `merge` | chooses the log entries that follow a checkpoint |
//! | `output` | writes the new state files and logs |
//! | `extract` | makes a snapshot of a single tenant with the same parts |
//! | `whole_cluster` | restores a member with its tenants from backups, with the same parts |
//!
//! This module is internal to the program `kontiki`: its items can change in any version.

mod error;
mod extract;
mod lineage;
mod member;
mod merge;
mod output;
mod report;
mod sources;
mod tenants;
mod whole_cluster;

pub use error::RecoveryError;
pub use extract::extract_tenant;
pub use member::{RecoveryOptions, SurvivorPaths, recover};
pub use output::Output;
pub use report::{Group, GroupReport, Outcome, Report};
pub use sources::Survivor;
pub use tenants::recover_tenants;
pub use whole_cluster::{ChangeSource, NewTenant, NewTenants, TenantSource, restore_with_tenants};

//! Tenants: further stores in the same members. Each is a complete [`Store`](crate::Store) with a Raft group of its own.
//!
//! They share a second engine with its log and its threads, which starts when the cluster gets its first tenant. So the default
//! tenant runs as it does without them. `docs/internals/tenants.md` explains the design.
//!
//! | file | what it does |
//! |---|---|
//! | `tenancy` | joins all this to a real member: the founding, the threads, the connections |
//! | `host` | opens the tenants' engine, and finds a tenant for a client |
//! | `admin` | creates, changes and deletes tenants |
//! | `plan` | the transactions in the directory that do so |
//! | `copying` | waits until a restored tenant has enough replicas to be served |
//! | `fences` | ends a tenant's service in its own log, before a change takes access away |
//! | `identity` | binds certificates to tenants, and keeps them from a later tenant with the same name |
//! | `ports` | assigns ports, and keeps them when a member's range changes |
//! | `backups` | records the tokens that identify a tenant's own backups |
//! | `saved_settings` | the list of tenants in a backup |
//! | `open_tenant` | lets the change log follow a tenant without keeping it open |
//! | `restored_settings` | gives a restored tenant its former port, limits and admissions |
//! | `follower` | follows the directory, and creates and removes replicas as it says |
//! | `membership` | gives every group the members of the cluster |
//! | `former_members` | remembers the members that `--force-new-cluster` has left behind |
//! | `recovered` | writes the files of a tenant for `kontiki recover` and `backup restore --all` |
//! | `housekeeping` | the one timer of all tenants, and their budget of memory |
//! | `machine` | the state machine: a store that is open, or only the position of its last checkpoint |
//! | `slot` | what that state machine shares with its clients |
//! | `site` | what all slots share |
//! | `pool` | the queues of the threads that open files and apply long commands |
//! | `cpu` | shares the CPU between long work and the other tenants' requests |
//! | `effort` | decides which commands are long |
//! | `files` | the directory of one tenant |
//! | `usage` | what monitoring reads about each tenant |
//! | `backup_age` | how far a tenant's backups lag behind its data |
//! | `duties` | the deadlines of the tenants' background work |
//! | `retention` | removes deleted tenants after their retention period |
//! | `leaders` | spreads the leaderships over the members |
//!
//! This module is internal to the program `kontiki`: its items can change in any version.

mod admin;
mod backup_age;
mod backups;
mod copying;
mod cpu;
mod duties;
mod effort;
mod error;
mod fences;
mod files;
mod follower;
mod former_members;
mod host;
mod housekeeping;
mod identity;
mod leaders;
mod machine;
mod membership;
mod open_tenant;
mod plan;
mod pool;
mod ports;
pub(crate) mod recovered;
mod restored_settings;
mod retention;
mod saved_settings;
mod site;
mod slot;
mod tenancy;
mod unfinished;
mod usage;

pub use crate::backup_tokens::{BackupToken, BackupTokens, ClusterBranch};
pub use crate::bootstrap::has_tenants;
pub use crate::catalog::{Limits, NAME_BYTES_MAX, Record, State, lineage};
pub use crate::snapshot_file::replay_snapshot;
pub use admin::{Change, Port, Replace, Which};
pub use backup_age::{BackupAge, BackupSurvey};
pub use backups::SettingsBackup;
pub use cpu::run_yielding;
pub use duties::BackupLimits;
pub use effort::Breadth;
pub use error::{TenantError, check_name};
pub use former_members::record_former_members;
pub use host::{Figures, Host, HostOptions, HostParts, Tenant};
pub use identity::{Bound, Identities};
pub use machine::TenantMachine;
pub use membership::Roster;
pub use open_tenant::{Observer, OpenTenant};
pub use pool::Background;
pub use restored_settings::{RestoreTerms, RestoredSettings, is_snapshot_of};
pub use saved_settings::{ManualBackups, SavedSettings, SavedTenant};
pub use site::{MEMORY_BYTES_DEFAULT, MemberName, Spawn, Template};
pub use slot::Replica;
pub use tenancy::Tenants;
pub(crate) use tenancy::{Router, attach};
pub use usage::{ChangeLogAge, DiskCondition, Usage};

//! A member of a replicated etcd store, without its network API.
//!
//! [`Store::start`] opens a data directory and joins the cluster. After that, the [`Store`] is the handle for
//! everything that clients ask for:
//!
//! - [`Store::propose`] replicates a command and returns its result.
//! - [`Store::read_barrier`] makes the [`Reader`](kontiki_kv::Reader) of [`Store::reader`] linearizable.
//! - [`Store::watch_stream`] reports changes of keys.
//! - [`Store::snapshot_stream`] saves everything, and [`restore`] creates a member from it.
//!
//! Below are the engine, with one Raft group, and `kontiki-kv` as its state machine.
//!
//! # How a proposal finds its client
//!
//! Each command in the log is preceded by the ID of the member where a client waits, and by a token for this client.
//! Every member applies the command, and only that member responds. Tokens begin at a random number in each life of a
//! process, so an entry that is applied again after a restart does not answer a new client.
//!
//! An entry also contains the user who proposed it ([`Store::acting_for`]). Every member checks again, when it applies
//! the command, whether this user has the permission.
//!
//! # The directories
//!
//! A directory uses only those below it in this table. The files beside them are small definitions that several
//! directories need.
//!
//! | directory | what it does | read first |
//! |---|---|---|
//! | `recovery` | creates a member from the data directories of several survivors | `mod.rs` |
//! | `start` | opens a data directory, or joins a running cluster | `start.rs` |
//! | `tenants` | further stores in the same members, each a Raft group of a second engine | `mod.rs` |
//! | `upkeep` | tasks beside the store: compaction, connections to peers, changes of the membership | `upkeep.rs` |
//! | `store` | [`Store`], the handle: proposals and reads, then one file for each subject | `store.rs` |
//! | `machine` | the replicated state machine, called by the engine | `machine/apply.rs` |
//! | `snapshot_file` | snapshots as files | `mod.rs` |
//! | `inspect` | checks and shows the files of a stopped member | `mod.rs` |
//! | `digests` | finds out if the members' states differ | `mod.rs` |
//! | `membership` | who the members are, and what is checked before that changes | `mod.rs` |
//! | `data_dir` | the files of a data directory | `identity.rs` |
//! | `leases` | when leases end | `mod.rs` |
//! | `auth` | passwords and tokens | `mod.rs` |
//! | `watch` | gives each event to the watches that want it | `mod.rs` |
//!
//! `link.rs` contains what the handle and the state machine share: mainly the clients that wait for something.

mod auth;
mod backup_tokens;
mod backups;
mod blocking;
mod bootstrap;
mod bug;
mod calls;
mod catalog;
mod certificates;
mod current_reader;
mod data_dir;
mod digests;
mod disk_waits;
mod duties;
mod entry;
mod environment;
mod error;
mod fence;
mod inspect;
mod leases;
mod level;
mod link;
mod machine;
mod mailbox;
mod membership;
mod options;
#[cfg(feature = "planted")]
pub mod planted;
#[doc(hidden)]
pub mod recovery;
mod slow;
mod snapshot_file;
#[doc(hidden)]
pub mod standby;
mod start;
mod status;
mod store;
#[doc(hidden)]
pub mod tenants;
#[cfg(test)]
mod tests;
mod timelines;
mod upkeep;
mod watch;

pub use auth::{AuthOptions, TokenText, VERIFY_ONLY};
pub use backups::BackupFigures;
#[doc(hidden)]
pub use blocking::block_if;
#[doc(hidden)]
pub use data_dir::unused::undo_first_start;
pub use data_dir::{HistoryId, member_id, prepare_directory};
#[doc(hidden)]
pub use disk_waits::measure_disk_waits;
#[doc(hidden)]
pub use duties::BackupDuties;
pub use entry::{GROUP, decode_entry};
pub use environment::{Peers, Surroundings, Work};
pub use error::{StartError, StopReason, StoreError};
pub use inspect::{
    CheckReport, CheckStep, DumpRecord, DumpValue, Finding, InspectError, KeyFilter, LogFigures, LogFilter, Severity,
    TenantLog, check, dump_keys, dump_log, dump_tenant, tenant_logs,
};
pub use kontiki_kv::{FeatureLevel, StateReport};
pub use kontiki_transport::Listener as PeerListener;
#[doc(hidden)]
pub use level::{Feature, HOLD_FLAG};
pub use link::Applied;
pub use machine::StoreMachine;
pub use options::{
    AutoCompaction, Given, InitialMember, MembershipOptions, Options, QUOTA_BYTES_DEFAULT, RetentionError, Tuning,
    Upkeep,
};
pub use slow::SlowApplies;
pub use snapshot_file::{Adoption, adopt, check_restore_directories, read_arriving_snapshot, restore_state};
pub use snapshot_file::{RecordedChange, restore_and_replay, restore_in_place};
pub use snapshot_file::{RecordedRevision, RecordedRevisions, VerifiedSnapshot, restore_with_changes, verify_snapshot};
pub use snapshot_file::{
    RestoreOptions, Restored, SnapshotBlob, SnapshotError, SnapshotFile, SnapshotHeader, SnapshotOrigin,
    SnapshotStream, SnapshotSummary, offline_snapshot, restore,
};
#[doc(hidden)]
pub use start::open_with_policy;
pub use start::{MemberParts, Opened, StartOptions, open};
pub use status::{Conflict, HISTORY_CONFLICT, HistogramSnapshot, Leadership, PeerStatistics, Statistics, Status};
pub use store::{Caller, ChangeAuth, DowngradeAction, FEATURE_LEVEL, LeaseTimeToLive, MemberChanged, Store};
pub use watch::{
    LARGE_REVISION_EVENTS, SharedEvent, WatchBacklog, WatchBounds, WatchCreate, WatchKind, WatchResponse, WatchStream,
};

/// Compiles the example in the README.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;

//! Keeps a standby up to date with its source, and switches over to it. `docs/etcd/standby.md` describes this for
//! operators, and `docs/internals/standby.md` explains why it is safe.
//!
//! This code runs in the `kontiki standby` commands, not in a member. It keeps no state of its own: everything is in the
//! [record](kontiki_kv::standby::Record) that one of the two stores replicates, so it can be killed at any point.
//!
//! - A [`Pair`] is the two stores, each behind the trait [`Remote`], which the simulator also implements.
//! - [`follow`] sets the standby up (`attach`), `copy`s a snapshot, and replays the source's `changes`. It also
//!   `mirror`s what has no revisions, `compare`s both sides, stores `reports`, and closes a `gap` in the history.
//! - [`cutover`] raises a `fence` on the source, and promotes the standby. The follower then `guard`s the old etcd.
//! - `etcd` writes to a standby that has only etcd's API.

mod attach;
mod changes;
mod compare;
mod copy;
pub mod cutover;
mod error;
mod etcd;
mod fence;
mod follow;
mod gap;
mod guard;
mod mirror;
mod pair;
mod reads;
mod remote;
mod reports;
mod scope;

pub use error::{HookError, Side, StandbyError};
pub use etcd::is_marker;
pub use follow::{Ending, FollowOptions, follow};
pub use pair::{Notice, Pair, status_of};
pub use remote::{Activity, CallError, Changed, Head, Remote, Snapshot, SnapshotContents, Watch, Watched};
pub use reports::is_followed;

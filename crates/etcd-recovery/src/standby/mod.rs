//! Keeps a standby up to date with its source, and switches over to it. `docs/etcd/standby.md` describes this for
//! operators, and `docs/internals/standby.md` explains why it is safe.
//!
//! This code runs in the `kontiki standby` commands, not in a member. It keeps no state of its own: everything is in the
//! [record](kontiki_kv::standby::Record) that one of the two stores replicates, so it can be killed at any point.
//!
//! - A [`Pair`] is the two stores, each behind the trait [`Remote`], which the simulator also implements.
//! - [`follow`] sets the standby up (`attach`), `copy`s a snapshot, and replays the source's `changes`. It also
//!   `mirror`s what has no revisions, `compare`s both sides, stores `reports`, and closes a `gap` in the source's `history`.
//! - [`cutover`] raises a `fence` on the source, and promotes the standby. The follower then `guard`s the old etcd, or
//!   tries to `seal` a source that was out of reach.
//! - `etcd` writes to a standby that has only etcd's API.
//! - [`routing`] tells a proxy which side its clients belong to.
//! - `model` checks all this with a model checker.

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
mod history;
mod mirror;
#[cfg(test)]
mod model;
mod pair;
mod prefix_fence;
mod reads;
mod remote;
mod reports;
pub mod routing;
mod scope;
mod seal;

pub use error::{HookError, Side, StandbyError};
pub use etcd::{ForcedEtcd, is_marker, marker_for_export};
pub use follow::{Ending, FollowOptions, follow};
pub use pair::{Notice, Pair, status_of};
pub use remote::{Activity, CallError, Changed, Head, Remote, Snapshot, SnapshotContents, Watch, Watched};
pub use reports::is_followed;

//! Runs whole clusters in one thread, with faults that follow from a seed.
//!
//! The production code runs unchanged on simulated disks, networks and clocks, which are far worse than real ones:
//! disks lose, tear and damage data or are full, networks lose, duplicate and cut off, clocks drift, and processes end
//! at any moment. The same seed always gives the same run, so every failure can be repeated.
//!
//! - A [`Subject`] is a replicated state machine with its clients. [`etcd::EtcdSubject`] is Kontiki's own store;
//!   `examples/bank` shows how to test another one.
//! - A [`Plan`] describes the cluster and its faults. [`Plan::draw`] draws it from a seed. For a test by hand, begin
//!   with [`Plan::calm`] and add a [`Script`].
//! - A [`Cluster`] runs a plan, and passes what happens to [`Checker`]s. [`checkers::all`] checks the properties of
//!   Raft.
//! - [`run()`] does all this for the store, and also checks everything that its clients saw. It is the function behind
//!   `kontiki sim`. With one of its profiles it runs the sharded store instead: see [`shards`].
//!
//! Without the feature `etcd`, which is on by default, the store is missing, and the rest builds for WebAssembly, too.
//!
//! Here the leader of three members crashes, and the others elect a new one:
//!
//! ```
//! use std::time::Duration;
//!
//! use kontiki_sim::etcd::{EtcdSubject, Mix};
//! use kontiki_sim::{Cluster, Plan, Subject, checkers};
//!
//! let mut plan = Plan::calm(1, 3); // seed 1, three members
//! plan.script = "5.0 crash leader\n9.0 start-all".parse()?;
//! let clients = Mix::calm(1); // they read, write, watch, and use leases and locks
//! let mut cluster = Cluster::new(plan, EtcdSubject::new(clients), checkers::all())?;
//! let group = cluster.subject().groups()[0];
//!
//! cluster.run_until(Duration::from_secs(4))?; // virtual time
//! let first = cluster.leader(group).ok_or("no leader")?;
//! cluster.run_until(Duration::from_secs(8))?;
//! let second = cluster.leader(group).ok_or("no new leader")?;
//! assert_ne!(first, second);
//!
//! cluster.run_until(Duration::from_secs(12))?;
//! assert!(cluster.engine(first).is_some(), "the first leader is running again");
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

#[cfg(feature = "etcd")]
mod backups;
pub mod checkers;
mod clock;
mod cluster;
#[cfg(feature = "etcd")]
pub mod etcd;
mod executor;
#[cfg(feature = "etcd")]
mod health;
#[cfg(feature = "etcd")]
mod lesson;
#[cfg(feature = "etcd")]
mod level_records;
#[cfg(feature = "etcd")]
mod many;
pub mod marks;
pub mod mistakes;
#[cfg(feature = "etcd")]
mod object_store;
mod observation;
#[cfg(feature = "etcd")]
mod order;
#[cfg(feature = "planted")]
mod planted;
mod quality;
mod quorum;
mod random;
pub mod registers;
#[cfg(feature = "etcd")]
mod run;
mod script;
#[cfg(feature = "etcd")]
pub mod shards;
#[cfg(feature = "etcd")]
mod shrink;
mod subject;
mod swarm;
#[cfg(feature = "etcd")]
pub mod tenants;
#[cfg(feature = "etcd")]
mod threads;
mod trace;
#[cfg(feature = "etcd")]
mod variety;

pub use clock::MemberClock;
pub use cluster::{Cluster, Counts, FrameView, LinkView, MemberView};
pub use executor::{Executor, Scope, Sleep, Spawner, Task};
#[cfg(feature = "etcd")]
pub use lesson::{Lesson, LessonError};
pub use observation::{Checker, CoreView, End, LogEntry, Observation, Violation};
#[cfg(feature = "etcd")]
pub use order::{Failure, Order, OrderError, Report, Summary};
#[cfg(feature = "planted")]
pub use planted::{PLANTED, Planted};
pub use quality::{Pace, Quality};
pub use random::incarnation;
#[cfg(feature = "etcd")]
pub use run::{check, fresh_seed, run, script};
pub use script::{
    Action, ClockFault, DiskFault, Line as ScriptLine, MemberOrder, Problem, RotPlace, Script, ScriptError, Shape,
    Strike, StrikeKind, SyncFate, Target,
};
#[cfg(feature = "etcd")]
pub use shrink::shrink;
pub use subject::{Birth, Process, StartFailure, Subject};
pub use swarm::{Family, GroupsProfile, Plan, Profile, UnknownProfile};
pub use trace::{Fingerprint, Journal, Line, Trace};
#[cfg(feature = "etcd")]
pub use variety::VariedSeeds;
#[cfg(feature = "etcd")]
#[doc(hidden)]
pub use {etcd::health::try_etcd_health, shards::health::try_sharded_health};

/// Runs the example in the README as a test.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;

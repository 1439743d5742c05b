//! The etcd store in the simulator: its members, its clients, and the history of what they saw.

pub mod checks;
mod client;
mod clients;
mod committed;
mod content;
mod directory;
pub(crate) mod front;
pub(crate) mod health;
mod history;
mod matching;
mod model;
mod probe;
pub mod recovery;
pub mod releases;
mod replay;
mod requests;
pub mod standby;
pub(crate) mod subject;
mod subscription;
mod witness;
mod words;
mod workload;

pub use content::{Content, Past};
pub use history::{Answer, Applied, Call, History, Recorder, Reign, Request, Told, WatchSession};
pub use matching::Matching;
pub use model::{Found, Model, Moment, contains};
pub use probe::Probe;
pub use replay::{Replay, Step};
pub use subject::EtcdSubject;
pub(crate) use subject::LEASE_ERROR;
pub(crate) use witness::EtcdWitness;
pub use workload::Mix;

/// The name of the profile that adds storage faults, follow-up events and reads at deposed leaders to the default one.
pub const FOLLOW_UPS: &str = "follow-ups";
/// A description of that profile in one line.
pub const ABOUT_FOLLOW_UPS: &str =
    "the default faults and more disk errors, often followed by a restart or a power cut";

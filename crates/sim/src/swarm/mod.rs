//! Plans: the properties of a simulated cluster, and its faults.
//!
//! A plan is drawn from a seed and a profile. The seed decides the size of the cluster, all settings, and which
//! families of faults occur, how often and when. So faults that hide each other in one run occur separately in another.

mod draw;
mod faults;
mod groups;
mod profile;
#[cfg(feature = "etcd")]
mod recovery;
#[cfg(feature = "etcd")]
mod shards;
mod storage;

use std::time::Duration;

use kontiki_engine::Settings;

use crate::quality::{Pace, Quality};
use crate::script::Script;

pub(crate) use draw::Dice;
pub use groups::GroupsProfile;
pub use profile::{Family, Profile, UnknownProfile};

/// Everything about a run except its subject.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The seed, from which all random numbers follow.
    pub seed: u64,
    /// Number of initial members.
    pub founders: u64,
    /// Number of members that may be added.
    pub spares: u64,
    /// The settings of all engines.
    pub settings: Settings,
    /// The options of all logs. The salt is different for each process.
    pub log: kontiki_log::Options,
    /// The quality of links without faults.
    pub network: Quality,
    /// The speed of disks without faults.
    pub disk: Pace,
    /// The members whose data may be damaged or lost. The others must have copies of everything.
    pub damageable: Vec<u64>,
    /// How long faults occur.
    pub duration: Duration,
    /// The faults.
    pub script: Script,
    /// True if the lines of the trace are kept.
    pub keep_trace: bool,
}

impl Plan {
    /// A plan without faults.
    #[must_use]
    pub fn calm(seed: u64, founders: u64) -> Plan {
        Plan {
            seed,
            founders,
            spares: 0,
            settings: Settings::default(),
            log: kontiki_log::Options {
                segment_bytes: 256 << 10,
                cache_bytes: 1 << 20,
                ..kontiki_log::Options::default()
            },
            network: Quality::default(),
            disk: Pace::default(),
            damageable: Vec::new(),
            duration: Duration::from_secs(60),
            script: Script::default(),
            keep_trace: false,
        }
    }
}

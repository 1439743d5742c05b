//! Streams of random numbers, one for each purpose, all from the seed of a run.

use kontiki_raft::{Incarnation, NodeId};
use kontiki_world::Random;

/// The stream for a purpose, and for one of several numbered uses.
pub(crate) fn stream(seed: u64, purpose: u64, number: u64) -> Random {
    let mut random = Random::new(seed ^ purpose.wrapping_mul(0xa076_1d64_78bd_642f));
    let mixed = random.next_u64() ^ number.wrapping_mul(0xe703_7ed1_a0b4_28db);
    Random::new(Random::new(mixed).next_u64())
}

/// The identity of a member's disk in the run of a seed. The first disk has the number 0.
#[must_use]
pub fn incarnation(seed: u64, member: NodeId, disk: u64) -> Incarnation {
    Incarnation(stream(seed, purpose::INCARNATION, member.0 << 32 | disk).next_u64())
}

/// The purposes of streams.
pub(crate) mod purpose {
    pub const NETWORK: u64 = 1;
    pub const DISK: u64 = 2;
    pub const LIFE: u64 = 3;
    pub const CLUSTER: u64 = 4;
    pub const PLAN: u64 = 5;
    pub const SCRIPT: u64 = 6;
    pub const INCARNATION: u64 = 7;
    #[cfg(feature = "etcd")]
    pub const CLIENTS: u64 = 8;
    pub const FOLLOW_UPS: u64 = 9;
    pub const STORAGE_FAULTS: u64 = 10;
    #[cfg(feature = "etcd")]
    pub const STALE_ACTORS: u64 = 11;
    pub const WORKERS: u64 = 12;
    #[cfg(feature = "etcd")]
    pub const RELEASES: u64 = 13;
}

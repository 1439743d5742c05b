//! What the seed decides about a run, apart from the faults of the two clusters.

use std::time::Duration;

use crate::random::{purpose, stream};
use crate::swarm::Dice;

/// The keys of the customer that a standby with `--prefix` takes over.
pub const PREFIX: &str = "app/";

#[derive(Clone, Copy, Debug)]
pub struct Scenario {
    /// The first source offers only etcd's API to the commands.
    pub begins_at_etcd: bool,
    /// The standby takes over only [`PREFIX`].
    pub has_prefix: bool,
    pub has_authentication: bool,
    /// After each unforced promotion, the former source becomes the standby.
    pub has_way_back: bool,
    /// The operator may force a promotion.
    pub may_force: bool,
    /// False only in the test that shows that the checks can fail.
    pub fences: bool,
    /// `--ignore-clients`. Without it, `--switch` disconnects the clients from an etcd.
    pub ignores_clients: bool,
    pub compare_interval: Option<Duration>,
    /// While there are faults, one in this many requests of a command has one.
    pub request_faults_one_in: u64,
    /// The limits that the stores report to the commands. Small ones lead to many batches and pages.
    pub request_bytes_max: u64,
    pub page_items_max: usize,
    pub etcd_watch_window: i64,
    /// The longest pause between two requests of a client.
    pub client_pause_max_ms: u64,
    /// One in this many requests of a client is a compaction.
    pub compactions_one_in: u64,
}

impl Scenario {
    pub fn draw(seed: u64) -> Scenario {
        let mut random = stream(seed, purpose::CLIENTS, 0);
        let mut dice = Dice(&mut random);
        let has_prefix = dice.percent(25);
        Scenario {
            begins_at_etcd: dice.percent(50),
            has_prefix,
            has_authentication: has_prefix || dice.percent(30),
            has_way_back: !has_prefix && dice.percent(65),
            may_force: dice.percent(20),
            fences: true,
            ignores_clients: dice.percent(50),
            compare_interval: dice.percent(70).then(|| dice.millis(1_000, 20_000)),
            request_faults_one_in: dice.any_size(20, 500),
            request_bytes_max: dice.any_size(2 << 10, 32 << 10),
            page_items_max: dice.any_size(2, 64) as usize,
            etcd_watch_window: dice.any_size(3, 100).cast_signed(),
            client_pause_max_ms: dice.any_size(300, 2_000),
            compactions_one_in: dice.any_size(30, 500),
        }
    }

    /// True if the cluster with this index offers only etcd's API.
    pub fn is_etcd(&self, side: usize) -> bool {
        self.begins_at_etcd && side == 0
    }

    /// An etcd as the standby needs its source's whole history, and a follower that renews its leases in time.
    pub fn returns_to_etcd(&self) -> bool {
        self.begins_at_etcd && self.has_way_back
    }
}

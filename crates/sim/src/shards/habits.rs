//! What a seed decides beyond its plan: the settings of the stores, the habits of the clients, and which store is lost.

use std::time::Duration;

use kontiki_shards::{Labels, Level, Settings, Space, StoreId, Thresholds};

use crate::random::{purpose, stream};
use crate::swarm::{Dice, Plan};

/// The ID of the cluster, unless the habits have another.
pub const CLUSTER: u64 = 7;

/// The habits of the stores and the clients of a run.
#[derive(Clone, Copy, Debug)]
pub struct Habits {
    pub seed: u64,
    /// The ID of the cluster.
    pub cluster: u64,
    pub stores: u64,
    pub settings: Settings,
    pub thresholds: Thresholds,
    /// The only store whose disk may be damaged or lost.
    pub victim: Option<StoreId>,
    /// When that store goes down for good, if it does so without damage.
    pub dies_at: Option<Duration>,
    /// How often a bit flips in the tables of that store, apart from the faults of the script.
    pub rots_every: Option<Duration>,
    /// How often the power of a store fails just after it has removed a file of tables.
    pub cuts_every: Option<Duration>,
    /// When the last store asks to join.
    pub last_joins_at: Duration,
    /// The set of the raw keys.
    pub space: Space,
    /// The longest pause of a client between two pieces of work.
    pub pause: Duration,
    /// The longest pause of the operator.
    pub operator_pause: Duration,
    /// How long the locks of a client that has died stay in the way.
    pub lock_ttl: Duration,
    /// The least time between a client and a store, and the most that is added.
    pub delay: (Duration, Duration),
    /// One in this many calls of clients has a mishap; none if this is zero.
    pub mishaps: u64,
    /// One in this many writes of transactions arrives again later; none if this is zero.
    pub copies: u64,
    /// Whether the operator also splits at raw keys that are not encoded.
    pub plain_bounds: bool,
    /// Whether the stores are in three zones.
    pub has_zones: bool,
}

impl Habits {
    /// Ranges are so small and so impatient that half a minute has dozens of splits, merges and moves.
    pub fn draw(plan: &Plan) -> Habits {
        let mut random = stream(plan.seed, purpose::CLIENTS, 0);
        let mut dice = Dice(&mut random);
        let settings = Settings {
            range_bytes: dice.any_size(3 << 10, 32 << 10),
            range_load: if dice.percent(30) { dice.between(30, 200) } else { 0 },
            merge_after: dice.millis(1_000, 15_000),
            dead_after: dice.millis(4_000, 16_000),
            memory_bytes: dice.any_size(4 << 10, 128 << 10),
            cache_bytes: dice.any_size(64 << 10, 4 << 20) as usize,
            report_interval: Duration::from_millis(dice.between(300, 1_000)),
            request_timeout: Duration::from_millis(dice.between(1_000, 3_000)),
            engine: plan.settings,
            ..Settings::default()
        };
        let (from, to) = (Plan::FOUNDING.as_millis() as u64, plan.duration.as_millis() as u64);
        let mut sometime = |percent| dice.percent(percent).then(|| Duration::from_millis(dice.between(from, to)));
        let (dies_at, last_joins_at) = (sometime(25), sometime(30).unwrap_or_default());
        Habits {
            seed: plan.seed,
            cluster: CLUSTER,
            stores: plan.founders,
            settings,
            victim: plan.damageable.first().copied().map(StoreId),
            dies_at,
            last_joins_at,
            space: if dice.percent(50) { Space::Plain } else { Space::Encoded },
            pause: dice.millis(200, 800),
            operator_pause: dice.millis(400, 3_000),
            lock_ttl: dice.millis(100, 3_000),
            delay: (Duration::from_micros(50), Duration::from_micros(dice.any_size(100, 10_000))),
            mishaps: if dice.percent(80) { dice.any_size(40, 640) } else { 0 },
            copies: if dice.percent(80) { dice.any_size(3, 24) } else { 0 },
            plain_bounds: dice.percent(40),
            rots_every: dice.percent(40).then(|| dice.millis(300, 6_000)),
            cuts_every: dice.percent(30).then(|| dice.millis(3_000, 10_000)),
            has_zones: dice.percent(40),
            thresholds: draw_thresholds(&mut dice),
        }
    }

    /// Where a store is.
    pub fn labels(&self, store: StoreId) -> Labels {
        let mut labels = Labels::default();
        for (level, places) in [(Level::Zone, 3), (Level::Rack, 4)].into_iter().filter(|_| self.has_zones) {
            labels.set(level, &(store.0 % places).to_string()).expect("a number is a label");
        }
        labels
    }

    /// Stores with these settings, and nothing that goes wrong.
    pub fn calm(plan: &Plan, settings: Settings) -> Habits {
        Habits {
            settings,
            victim: None,
            dies_at: None,
            cuts_every: None,
            last_joins_at: Duration::ZERO,
            delay: (Duration::from_micros(100), Duration::ZERO),
            mishaps: 0,
            copies: 0,
            has_zones: false,
            thresholds: Thresholds::SHIPPED,
            ..Habits::draw(plan)
        }
    }
}

/// Half of the seeds reach every threshold, a quarter use the shipped values, and the rest draw each value in between.
fn draw_thresholds(dice: &mut Dice<'_>) -> Thresholds {
    let (small, shipped) = (Thresholds::SMALL, Thresholds::SHIPPED);
    if dice.percent(50) {
        return small;
    }
    if dice.percent(50) {
        return shipped;
    }
    let mut between = |low: usize, high: usize| dice.any_size(low as u64, high as u64) as usize;
    Thresholds {
        leaf_rows: between(small.leaf_rows, shipped.leaf_rows),
        cleared_rows: between(small.cleared_rows, shipped.cleared_rows),
        snapshot_buffer_bytes: between(small.snapshot_buffer_bytes, shipped.snapshot_buffer_bytes),
        destroyed_keys: between(small.destroyed_keys as usize, shipped.destroyed_keys as usize) as u32,
        scanned_locks: between(small.scanned_locks as usize, shipped.scanned_locks as usize) as u32,
        discontinuities: between(small.discontinuities, shipped.discontinuities),
        commit_index_bytes: between(small.commit_index_bytes, shipped.commit_index_bytes),
        feed_response_bytes: between(small.feed_response_bytes, shipped.feed_response_bytes),
        backup_block_bytes: between(small.backup_block_bytes, shipped.backup_block_bytes),
        backup_buffer_bytes: between(small.backup_buffer_bytes, shipped.backup_buffer_bytes),
        change_log_buffer_bytes: between(small.change_log_buffer_bytes, shipped.change_log_buffer_bytes),
        restore_value_bytes: between(small.restore_value_bytes, shipped.restore_value_bytes),
    }
}

//! Draws the plan of a seed: the size of the cluster and all settings, each from the whole range in which it must work.

use std::time::Duration;

use kontiki_engine::Settings;
use kontiki_log::Options;
use kontiki_raft::Settings as RaftSettings;
use kontiki_world::Random;

use super::{GroupsProfile, Plan, Profile, faults, storage};
use crate::quality::{Pace, Quality};
use crate::random::{purpose, stream};
use crate::script::Script;

/// Draws random numbers from ranges.
pub(crate) struct Dice<'a>(pub &'a mut Random);

impl Dice<'_> {
    /// A number from `least` to `most`, all with the same probability.
    pub fn between(&mut self, least: u64, most: u64) -> u64 {
        least + self.0.below(most - least + 1)
    }

    /// A number from `least` to `most`, all orders of magnitude with about the same probability.
    pub fn any_size(&mut self, least: u64, most: u64) -> u64 {
        let magnitudes = u64::from((most / least.max(1)).max(1).ilog2()) + 1;
        let low = least.max(1) << self.0.below(magnitudes);
        self.between(low.min(most), (2 * low - 1).min(most))
    }

    pub fn millis(&mut self, least: u64, most: u64) -> Duration {
        Duration::from_millis(self.any_size(least, most))
    }

    /// True with this probability in percent.
    pub fn percent(&mut self, percent: u64) -> bool {
        self.0.below(100) < percent
    }

    /// A random element.
    pub fn pick<T: Copy>(&mut self, from: &[T]) -> Option<T> {
        from.get(self.0.below(from.len() as u64) as usize).copied()
    }
}

impl Plan {
    /// The plan of a seed. In one version of the simulator, the same seed and profile always give the same plan.
    #[must_use]
    pub fn draw(seed: u64, profile: Profile) -> Plan {
        let mut random = stream(seed, purpose::PLAN, profile as u64);
        let mut dice = Dice(&mut random);
        // With fewer than three members, no data may be damaged or lost.
        let sizes: &[u64] =
            if profile == Profile::Crashes { &[1, 1, 2, 3, 3, 3, 4, 5, 5, 7] } else { &[3, 3, 3, 3, 4, 5, 5, 5, 6, 7] };
        let mut plan = Plan::without_faults(seed, sizes, &mut dice);
        let rest = dice.between(0, 99);
        if profile == Profile::Storm || rest < 15 {
            raise_limits(&mut plan);
        } else if rest < 35 {
            apply_slowly(&mut plan, &mut dice);
        }
        plan.script = faults::script(&plan, profile);
        plan
    }

    /// Adds faults in directory operations, in the files of the state and during recovery, which the profiles seldom hit. They
    /// follow from the seed, and leave the other lines of the script as they are.
    #[must_use]
    pub fn with_storage_faults(mut self) -> Plan {
        storage::add_faults(&mut self, storage::ANY_STATE);
        self
    }

    /// The plan of a seed for a cluster with many groups.
    #[must_use]
    pub fn draw_for_groups(seed: u64, profile: GroupsProfile) -> Plan {
        let mut random = stream(seed, purpose::PLAN, Profile::ALL.len() as u64);
        let mut dice = Dice(&mut random);
        let mut plan = Plan::without_faults(seed, if profile.faults { &[3, 3, 3, 4, 5] } else { &[3] }, &mut dice);
        share_among_groups(&mut plan, &mut dice);
        plan.script = faults::script_of(&plan, profile.families(), false, None); // groups with a lease do not sleep
        plan
    }

    /// The same for a cluster with tenants. It has one spare member, and changes its members itself.
    #[cfg(feature = "etcd")]
    pub(crate) fn draw_for_tenants(seed: u64) -> Plan {
        use crate::script::Action;
        let plan = Plan::draw_for_groups(seed, GroupsProfile { faults: true, groups: None });
        let mut plan = Plan { spares: 1, ..plan };
        let families = GroupsProfile { faults: true, groups: None }.families().iter().copied();
        let families =
            families.filter(|(family, _)| !matches!(family, super::Family::Membership | super::Family::OldFormat));
        plan.script = faults::script_of(&plan, &families.collect::<Vec<_>>(), false, None);
        plan.script.lines.retain(|line| !matches!(line.action, Action::Members(_)));
        plan.with_storage_faults()
    }

    pub(super) fn without_faults(seed: u64, sizes: &[u64], dice: &mut Dice<'_>) -> Plan {
        let founders = dice.pick(sizes).unwrap_or(3);
        let spares = if dice.percent(50) { dice.between(1, 2) } else { 0 };
        Plan {
            seed,
            founders,
            spares,
            settings: settings(dice),
            log: log_options(dice),
            network: network(dice),
            disk: disk(dice),
            damageable: minority(dice, founders),
            duration: Duration::from_secs(dice.any_size(30, 300)),
            script: Script::default(),
            keep_trace: false,
        }
    }
}

/// Raises the limits, so that clients can write as much as real ones: always in the storm profile, and otherwise in some
/// plans. A member that was away for long then needs a hundred megabytes. With small limits and slow disks that would
/// take minutes, and the log would be compacted in the meantime, so that the member would need snapshots again and again.
fn raise_limits(plan: &mut Plan) {
    let raft = &mut plan.settings.raft;
    raft.append_bytes_max = raft.append_bytes_max.max(64 << 10);
    raft.inflight_messages_max = raft.inflight_messages_max.max(16);
    raft.inflight_bytes_max = raft.inflight_bytes_max.max(raft.append_bytes_max * raft.inflight_messages_max as u64);
    plan.settings.apply_bytes_max = plan.settings.apply_bytes_max.max(64 << 10);
    plan.settings.follower_bytes_max = 128 << 20;
    plan.settings.snapshot_bytes_per_second = 0;
    plan.settings.snapshot_chunk_bytes = 256 << 10;
    plan.settings.snapshot_window = 8;
    let (least, more) = &mut plan.disk.background_us;
    (*least, *more) = ((*least).min(1_000), (*more).min(8_000));
}

/// Settings for a process with many groups. All of them share one log and one thread for checkpoints, so these must not be
/// much slower than real ones, and timeouts must not be shorter than the time in which all groups have had a turn.
fn share_among_groups(plan: &mut Plan, dice: &mut Dice<'_>) {
    let heartbeat = dice.between(5, 15) as u32;
    plan.duration = Duration::from_secs(dice.between(30, 90));
    plan.settings.tick = Duration::from_millis(dice.between(10, 20));
    plan.settings.raft.heartbeat_interval_ticks = heartbeat;
    plan.settings.raft.election_timeout_ticks = heartbeat * dice.between(5, 10) as u32;
    plan.settings.checkpoint_bytes = plan.settings.checkpoint_bytes.max(16 << 10);
    plan.settings.unsaved_bytes_max = plan.settings.checkpoint_bytes * 4;
    plan.disk = Pace { log_us: (20, dice.any_size(20, 2_000) as u32), background_us: (20, 200) };
    plan.log.segment_bytes = plan.log.segment_bytes.max(64 << 10);
}

/// Lets members apply entries long after they have received them, because they often wait for checkpoints. The log keeps
/// nothing in memory, so they read these entries from the disk. Meanwhile a new leader may replace what follows them.
fn apply_slowly(plan: &mut Plan, dice: &mut Dice<'_>) {
    plan.settings.checkpoint_bytes = dice.between(2 << 10, 6 << 10);
    plan.settings.unsaved_bytes_max = plan.settings.checkpoint_bytes * 2;
    plan.settings.apply_bytes_max = dice.any_size(256, 4 << 10);
    plan.log.cache_bytes = 0;
    plan.disk.background_us = (dice.between(20_000, 60_000) as u32, dice.between(60_000, 240_000) as u32);
}

/// The members whose data may be damaged. The others are a majority and have copies of everything.
fn minority(dice: &mut Dice<'_>, founders: u64) -> Vec<u64> {
    let mut all: Vec<u64> = (1..=founders).collect();
    let mut chosen = Vec::new();
    for _ in 0..(founders - 1) / 2 {
        chosen.push(all.swap_remove(dice.0.below(all.len() as u64) as usize));
    }
    chosen.sort_unstable();
    chosen
}

fn settings(dice: &mut Dice<'_>) -> Settings {
    let election = dice.between(20, 120);
    let inflight = dice.any_size(1, 64);
    let append = if dice.percent(25) { dice.between(64, 512) } else { dice.any_size(512, 1 << 20) };
    let checkpoint = dice.any_size(2 << 10, 4 << 20);
    Settings {
        tick: Duration::from_millis(if dice.percent(70) { 10 } else { dice.between(5, 40) }),
        raft: RaftSettings {
            election_timeout_ticks: election as u32,
            heartbeat_interval_ticks: (election / dice.between(5, 12)).max(1) as u32,
            pre_vote: dice.percent(80),
            check_quorum: dice.percent(85),
            tell_commit_at_once: dice.percent(50),
            append_bytes_max: append,
            inflight_messages_max: inflight as usize,
            inflight_bytes_max: append * dice.between(1, inflight),
            uncommitted_bytes_max: dice.any_size(64 << 10, 64 << 20),
        },
        checkpoint_bytes: checkpoint,
        unsaved_bytes_max: checkpoint * dice.between(2, 4),
        checkpoint_quiet: dice.millis(100, 5_000),
        checkpoint_age: dice.millis(1_000, 30_000),
        trailing_entries: dice.any_size(1, 4_000),
        trailing_bytes: dice.any_size(256, 1 << 20),
        follower_bytes_max: dice.any_size(64 << 10, 8 << 20),
        apply_bytes_max: dice.any_size(256, 1 << 20),
        // Not smaller, because a member that is far behind would need hundreds of parts, and each costs a round trip
        // and a write.
        snapshot_chunk_bytes: dice.any_size(4 << 10, 64 << 10).max(16 << 10) as usize,
        snapshot_window: dice.between(1, 8),
        snapshot_bytes_per_second: if dice.percent(50) { 0 } else { dice.any_size(2 << 20, 64 << 20) },
        snapshot_timeout: dice.millis(2_000, 10_000),
        parked_bytes_max: dice.any_size(16 << 10, 16 << 20),
        parked_patience: dice.millis(1_000, 7_000),
        read_retry: dice.millis(100, 500),
        repair_retry: dice.millis(100, 500),
        repair_bytes_max: dice.any_size(512, 1 << 20),
        scrub_bytes: dice.any_size(4 << 10, 1 << 20),
        scrub_cpu_permille: dice.any_size(10, 500) as u32,
        scrub_round: dice.millis(5_000, 300_000),
    }
}

fn log_options(dice: &mut Dice<'_>) -> Options {
    Options {
        segment_bytes: dice.any_size(4 << 10, 1 << 20).next_multiple_of(4_096),
        cache_bytes: dice.any_size(1 << 10, 4 << 20),
        spare_segments: dice.between(0, 2) as usize,
        salt: None,
        reserve: dice.percent(85),
    }
}

fn network(dice: &mut Dice<'_>) -> Quality {
    let delay_us = dice.any_size(20, 20_000) as u32;
    Quality { delay_us, jitter_us: dice.any_size(20, 20_000) as u32, ..Quality::default() }
}

fn disk(dice: &mut Dice<'_>) -> Pace {
    let mut range = |least, most| (dice.any_size(least, most) as u32, dice.any_size(least, 2 * most) as u32);
    Pace { log_us: range(20, 4_000), background_us: range(100, 60_000) }
}

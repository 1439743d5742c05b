//! Plans for sharded clusters.

use std::time::Duration;

use super::draw::Dice;
use super::{Family, Plan, Profile, faults, storage};
use crate::quality::{Pace, Quality};
use crate::random::{purpose, stream};
use crate::script::{Action, ClockFault, Target};

impl Plan {
    /// A sharded cluster begins with one store. It has this long without faults to give everything three replicas.
    pub(crate) const FOUNDING: Duration = Duration::from_secs(12);

    /// The plan of a seed for a sharded cluster.
    pub(crate) fn draw_for_shards(seed: u64) -> Plan {
        let mut random = stream(seed, purpose::PLAN, Profile::ALL.len() as u64 + 1);
        let mut dice = Dice(&mut random);
        let mut plan = Plan::without_faults(seed, &[4, 4, 5, 5, 6], &mut dice);
        plan.spares = 0;
        // Any two stores may have replicas of the same range, and they would be its majority.
        plan.damageable = vec![dice.between(1, plan.founders)];
        plan.duration = Duration::from_secs(dice.between(20, 45));
        plan.settings.tick = Duration::from_millis(20);
        let raft = &mut plan.settings.raft;
        raft.heartbeat_interval_ticks = dice.between(4, 10) as u32;
        raft.election_timeout_ticks = raft.heartbeat_interval_ticks * dice.between(5, 7) as u32;
        (raft.pre_vote, raft.check_quorum, raft.tell_commit_at_once) = (true, true, true);
        raft.inflight_bytes_max = raft.inflight_bytes_max.max(4 << 10);
        raft.inflight_messages_max = raft.inflight_messages_max.max(4);
        // A transaction needs many round trips, one after the other.
        let (delay_us, jitter_us) = (dice.any_size(20, 4_000) as u32, dice.any_size(20, 4_000) as u32);
        plan.network = Quality { delay_us, jitter_us, ..Quality::default() };
        let (log_us, background_us) = (dice.any_size(20, 4_000) as u32, dice.any_size(200, 60_000) as u32);
        plan.disk = Pace { log_us: (20, log_us), background_us: (100, background_us) };
        plan.log.segment_bytes = plan.log.segment_bytes.max(16 << 10);

        // Placement changes the members of groups itself, and there is no older format.
        let is_wanted = |(family, _): &(Family, u64)| !matches!(family, Family::Membership | Family::OldFormat);
        let families: Vec<_> = Profile::Default.families().filter(is_wanted).collect();
        plan.script = faults::script_of(&plan, &families, false, None);
        plan.script.lines.retain(|line| !matches!(line.action, Action::Members(_)));
        storage::add_faults(&mut plan, storage::TABLES);
        // Timestamps follow the wall clock of placement's leader, and no two machines have quite the same.
        let skew_ms = if dice.percent(60) { dice.any_size(10, 20_000) } else { 0 };
        for member in (1..=plan.founders).filter(|_| skew_ms > 0) {
            let ahead = dice.between(0, 2 * skew_ms).cast_signed() - skew_ms.cast_signed();
            plan.script.add(faults::QUIET, Action::Clock(Target::Member(member), ClockFault::Wall(ahead)));
        }
        plan.script.sort();
        let shift = Plan::FOUNDING - faults::QUIET;
        plan.script.lines.iter_mut().for_each(|line| line.at += shift);
        plan.duration += shift;
        plan
    }

    /// The same for disaster recovery. There are machines to replace lost stores, and only disasters destroy disks.
    pub(crate) fn draw_for_shard_recovery(seed: u64) -> Plan {
        let mut random = stream(seed, purpose::PLAN, Profile::ALL.len() as u64 + 100);
        let duration = Duration::from_secs(Dice(&mut random).between(25, 60));
        let mut plan = Plan { founders: 8, damageable: Vec::new(), duration, ..Plan::draw_for_shards(seed) };
        plan.draw_faults_beside_disasters();
        let shift = Plan::FOUNDING - faults::QUIET;
        plan.script.lines.iter_mut().for_each(|line| line.at += shift);
        plan.duration += shift;
        plan
    }
}
